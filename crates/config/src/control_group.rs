//! Finds the limit on the memory of this process in its control groups, of version 1 or 2.
//!
//! The limits of all groups above its own apply as well. A container sees only a part of the tree: its mount begins at one
//! of these groups.

use std::path::{Path, PathBuf};

/// Version 1 writes a number near 2^63 for "no limit".
const UNLIMITED: u64 = 1 << 62;

/// A limit on the memory of a group.
pub(super) struct Limit {
    pub(super) bytes: u64,
    /// The file that has the bytes which the group uses, including its part of the page cache.
    pub(super) usage_file: PathBuf,
}

/// The lowest limit in bytes, if there is one. `read` returns the text of a file.
pub(super) fn memory_limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    memory_limits(read).iter().map(|limit| limit.bytes).min()
}

/// All limits that apply to this process.
pub(super) fn memory_limits(read: &dyn Fn(&Path) -> Option<String>) -> Vec<Limit> {
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    let mut limits = Vec::new();
    for mount in mounts.lines().filter_map(Mount::parse) {
        let Some(own) = mount.dir_of_own_group(&groups) else {
            continue;
        };
        // Above `memory.high` a process is not killed, but nearly stopped.
        let (files, usage) = if mount.is_version_1 {
            (&["memory.limit_in_bytes"][..], "memory.usage_in_bytes")
        } else {
            (&["memory.max", "memory.high"][..], "memory.current")
        };
        let limit = |dir: &Path, text: &str| {
            let bytes = text.trim().parse().ok()?;
            (1..UNLIMITED).contains(&bytes).then(|| Limit {
                bytes,
                usage_file: dir.join(usage),
            })
        };
        for dir in own.ancestors().filter(|dir| dir.starts_with(&mount.dir)) {
            limits.extend((files.iter()).filter_map(|file| limit(dir, &read(&dir.join(file))?)));
        }
        if mount.is_version_1 {
            // This includes the groups that the mount does not show.
            let figures = read(&own.join("memory.stat")).unwrap_or_default();
            let mut lines = figures.lines();
            let text = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
            limits.extend(text.and_then(|text| limit(&own, text)));
        }
    }
    limits
}

/// A mount of control groups that may limit memory.
struct Mount {
    is_version_1: bool,
    /// The group at which it begins.
    root: PathBuf,
    dir: PathBuf,
}

impl Mount {
    /// From a line of `mountinfo`.
    fn parse(line: &str) -> Option<Self> {
        let (place, source) = line.split_once(" - ")?;
        let mut source = source.split(' ');
        let is_version_1 = match source.next()? {
            "cgroup" if has_memory(source.nth(1)?) => true,
            "cgroup2" => false,
            _ => return None,
        };
        let mut paths = place.split(' ').skip(3).map(unescaped);
        Some(Self {
            is_version_1,
            root: paths.next()?,
            dir: paths.next()?,
        })
    }

    /// `groups` is the content of `/proc/self/cgroup`. `None` if the mount does not show the group of this process.
    fn dir_of_own_group(&self, groups: &str) -> Option<PathBuf> {
        let own = groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_of_mount = match self.is_version_1 {
                true => has_memory(controllers),
                false => controllers.is_empty(),
            };
            is_of_mount.then_some(path)
        })?;
        let below = Path::new(own).strip_prefix(&self.root).ok()?;
        (!below.starts_with("..")).then(|| self.dir.join(below))
    }
}

fn has_memory(list: &str) -> bool {
    list.split(',').any(|item| item == "memory")
}

/// In `mountinfo`, white space and backslashes are written as octal numbers.
fn unescaped(path: &str) -> PathBuf {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\134", "\\")];
    let replace = |path: String, (escape, plain)| path.replace::<&str>(escape, plain);
    escapes.into_iter().fold(path.to_owned(), replace).into()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let own = [
            ("/proc/self/cgroup", groups),
            ("/proc/self/mountinfo", mounts),
        ];
        memory_limit(&|path| {
            let mut all = own.iter().chain(files);
            let found = all.find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| format!("{text}\n"))
        })
    }

    #[test]
    fn in_version_2_the_lowest_limit_of_a_group_and_those_above_it_counts() {
        let mount = "30 20 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw";
        let names = ["/cg/a/b/c", "/cg/a/b", "/cg/a", "/cg"];
        for seed in seeds(50) {
            let mut random = Random(seed);
            let mut files = vec![
                ("/cg/a/other/memory.max".to_owned(), "1".to_owned()),
                ("/memory.max".to_owned(), "1".to_owned()),
            ];
            let mut limits = Vec::new();
            for name in names {
                for file in ["memory.max", "memory.high"] {
                    let bytes = random.chance(20).then(|| 2 + random.below_i64(1000) as u64);
                    let text = bytes.map_or("max".to_owned(), |bytes| bytes.to_string());
                    files.push((format!("{name}/{file}"), text));
                    limits.extend(bytes);
                }
            }
            let files: Vec<_> = files.iter().map(|(a, b)| (&**a, &**b)).collect();
            let found = limit("0::/a/b/c", mount, &files);
            assert_eq!(found, limits.into_iter().min(), "seed {seed}");
        }
    }

    #[test]
    fn a_container_with_version_1_sees_its_own_group_at_the_top() {
        let groups = "5:cpu:/other\n4:memory:/pods/a\\x2d b\n0::/";
        let mounts = "1 0 0:1 / / rw - overlay overlay rw\n\
                      2 1 0:2 /other /cg/cpu ro - cgroup cgroup rw,cpu\n\
                      3 1 0:3 /pods/a\\134x2d\\040b /cg/memory ro - cgroup cgroup rw,memory\n\
                      4 1 0:4 / /cg/unified ro - cgroup2 cgroup2 rw";
        let (own, stat) = ("/cg/memory/memory.limit_in_bytes", "/cg/memory/memory.stat");
        let none = "9223372036854771712";
        assert_eq!(limit(groups, mounts, &[(own, "300")]), Some(300));
        assert_eq!(limit(groups, mounts, &[(own, none)]), None);
        let of_pod = (stat, "rss 5\nhierarchical_memory_limit 200");
        assert_eq!(limit(groups, mounts, &[(own, none), of_pod]), Some(200));
    }

    #[test]
    fn the_limits_of_other_groups_and_unknown_texts_are_no_limit() {
        let files = [("/cg/memory.max", "300"), ("/cg/../a/memory.max", "300")];
        let mount = "1 0 0:1 / /cg rw - cgroup2 cgroup2 rw";
        assert_eq!(limit("0::/", mount, &files), Some(300));
        assert_eq!(limit("0::/../a", mount, &files), None);
        assert_eq!(limit("0::/a", &mount.replace(" / ", " /b "), &files), None);
        for end in 0..mount.len() - " cgroup2 rw".len() {
            assert_eq!(limit("0::/", &mount[..end], &files), None);
        }
        assert_eq!(memory_limit(&|_| None), None);
    }
}
