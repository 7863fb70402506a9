//! Tells whether the page cache can still grow without evicting anything.
//!
//! That takes memory which is really free, on the machine and below each limit of the process's control groups. Linux's
//! "available" memory is no measure of it, because it includes the page cache.

use std::path::Path;

use super::control_group;

/// Memory is scarce if less than an eighth of it is free, unless that is still this many bytes.
const ALWAYS_ENOUGH: u64 = 2 << 30;

/// False also if the system does not tell. `read` returns the text of a file.
pub fn is_scarce(read: &dyn Fn(&Path) -> Option<String>) -> bool {
    let of_groups = control_group::memory_limits(read);
    let of_groups = of_groups.iter().filter_map(|limit| {
        let used = read(&limit.usage_file)?.trim().parse().ok()?;
        Some((limit.bytes.saturating_sub(used), limit.bytes))
    });
    let mut all = machine_memory(read).into_iter().chain(of_groups);
    all.any(|(free, total)| free < ALWAYS_ENOUGH.min(total / 8))
}

/// Free and total bytes.
pub(super) fn machine_memory(read: &dyn Fn(&Path) -> Option<String>) -> Option<(u64, u64)> {
    let text = read(Path::new("/proc/meminfo"))?;
    let bytes = |name: &str| {
        let value = text.lines().find_map(|line| line.strip_prefix(name))?;
        let kib: u64 = value.trim().strip_suffix(" kB")?.parse().ok()?;
        kib.checked_mul(1024)
    };
    bytes("MemFree:").zip(bytes("MemTotal:"))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    const GIB: u64 = 1 << 30;

    fn is_scarce_with(files: &[(String, String)]) -> bool {
        is_scarce(&|path| {
            let found = files.iter().find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| format!("{text}\n"))
        })
    }

    fn machine(free: u64, total: u64) -> (String, String) {
        let free = free / 1024;
        let total = total / 1024;
        let text = format!("MemTotal:  {total} kB\nMemFree:   {free} kB\nMemAvailable: {total} kB");
        ("/proc/meminfo".into(), text)
    }

    #[test]
    fn a_machine_needs_an_eighth_of_its_memory_or_two_gib() {
        assert!(!is_scarce_with(&[machine(GIB, 8 * GIB)]));
        assert!(is_scarce_with(&[machine(GIB - 1024, 8 * GIB)]));
        assert!(!is_scarce_with(&[machine(2 * GIB, 256 * GIB)]));
        assert!(is_scarce_with(&[machine(GIB, 256 * GIB)]));
        assert!(!is_scarce_with(&[]));
        assert!(!is_scarce_with(&[(
            "/proc/meminfo".into(),
            "MemFree: x".into()
        )]));
    }

    #[test]
    fn any_control_group_that_is_nearly_full_makes_memory_scarce() {
        let versions = [
            ("0::/a/b", "cgroup2 none rw", "max", "current"),
            ("0::/a/b", "cgroup2 none rw", "high", "current"),
            (
                "4:memory:/a/b",
                "cgroup none rw,memory",
                "limit_in_bytes",
                "usage_in_bytes",
            ),
        ];
        for seed in seeds(200) {
            let mut random = Random(seed);
            let (groups, source, limit_file, usage_file) = random.one_of(&versions);
            let mut files = vec![
                machine(60 * GIB, 64 * GIB),
                ("/proc/self/cgroup".into(), groups.into()),
                (
                    "/proc/self/mountinfo".into(),
                    format!("1 0 0:1 / /cg rw - {source}"),
                ),
            ];
            let mut is_any_full = false;
            for dir in ["/cg/a/b", "/cg/a", "/cg"] {
                let limit = (1 + random.below(8)) * GIB;
                let percent = random.below(110);
                let used = limit / 100 * percent;
                files.push((format!("{dir}/memory.{usage_file}"), used.to_string()));
                if random.chance(60) {
                    files.push((format!("{dir}/memory.{limit_file}"), limit.to_string()));
                    is_any_full |= percent >= 88;
                }
            }
            assert_eq!(is_scarce_with(&files), is_any_full, "seed {seed}");
        }
    }
}
