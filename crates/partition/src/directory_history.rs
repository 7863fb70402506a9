//! Compares the data directories of this start with those that the node has had.
//!
//! There are two sources: the file `ottla.directories` in each directory, and the directories that the metadata name for the
//! replicas of this broker. The second one also works if no directory has the file.
//!
//! | A directory is | If |
//! |---|---|
//! | missing | a file or the metadata name it, and it is not open |
//! | a stand-in | it is at the path of a missing one. It may be a new disk, or the empty mount point of the old one |
//! | returned | it has been used before, but not in the last start of another directory |
//!
//! A file never gets a directory that came and went while its own directory was away. That shows which logs are outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use ottla_storage::log_dir::known_dirs::KnownDir;
use uuid::Uuid;

/// A data directory of this start.
#[derive(Clone, Debug)]
pub(super) struct OpenDir {
    pub(super) id: Uuid,
    pub(super) path: PathBuf,
    /// A broker has run on it.
    pub(super) is_used: bool,
    /// The content of its file.
    pub(super) known: Option<Vec<KnownDir>>,
}

impl OpenDir {
    fn entry(&self, id: Uuid) -> Option<&KnownDir> {
        self.known.iter().flatten().find(|it| it.id == id)
    }

    /// Whether it has a file, and that does not name the other directory.
    fn has_missed(&self, other: Uuid) -> bool {
        self.known.is_some() && self.entry(other).is_none()
    }
}

/// What has happened to the data directories. Open ones are named by their index.
#[derive(Debug, Default)]
pub(super) struct DirectoryHistory {
    open: Vec<OpenDir>,
    /// With the paths at which they were, which may be empty.
    missing: BTreeMap<Uuid, PathBuf>,
    /// Those that were missing at an earlier start, and are no longer waited for.
    settled: BTreeSet<Uuid>,
}

impl DirectoryHistory {
    /// `named` are the directories in which the metadata have replicas of this broker.
    pub(super) fn new(mut open: Vec<OpenDir>, named: &BTreeSet<Uuid>) -> Self {
        let entries = open.iter().flat_map(|dir| dir.known.iter().flatten());
        let entries: Vec<KnownDir> = entries.cloned().collect();
        for dir in open.iter_mut().filter(|dir| dir.known.is_none()) {
            // It was away when the first files were written.
            if entries.iter().any(|it| it.id == dir.id && it.is_missing) {
                dir.known = Some(Vec::new());
            }
        }
        let (settled, current): (Vec<_>, Vec<_>) = entries.into_iter().partition(is_settled);
        let mut missing = BTreeMap::from_iter(current.into_iter().map(|it| (it.id, it.path)));
        missing.retain(|id, _| open.iter().all(|dir| dir.id != *id));
        // The metadata have no paths. If just one directory is new, it has taken the place of the others.
        let new = open
            .iter()
            .filter(|dir| !dir.is_used && dir.known.is_none());
        let path = match new.collect::<Vec<_>>()[..] {
            [only] => only.path.clone(),
            _ => PathBuf::new(),
        };
        for id in named {
            if open.iter().all(|dir| dir.id != *id) {
                missing.entry(*id).or_insert_with(|| path.clone());
            }
        }
        let settled = settled.into_iter().map(|it| it.id);
        let settled =
            settled.filter(|id| !missing.contains_key(id) && open.iter().all(|it| it.id != *id));
        let settled = settled.collect();
        Self {
            open,
            missing,
            settled,
        }
    }

    /// The ids and the last paths of the missing directories.
    pub(super) fn missing(&self) -> &BTreeMap<Uuid, PathBuf> {
        &self.missing
    }

    /// The stand-ins. There are none if all directories have been replaced.
    pub(super) fn stand_ins(&self) -> Vec<usize> {
        let stands_in = |at: &usize| {
            let dir = &self.open[*at];
            (self.missing.iter()).any(|(id, path)| *path == dir.path && !dir.has_missed(*id))
        };
        let stand_ins = Vec::from_iter((0..self.open.len()).filter(stands_in));
        if stand_ins.len() == self.open.len() {
            return Vec::new();
        }
        stand_ins
    }

    /// Whether a missing directory was a stand-in, and the disk that it stood in for is back at its path.
    pub(super) fn is_any_covered(&self) -> bool {
        self.missing.iter().any(|(id, path)| {
            (self.open.iter()).any(|dir| dir.path == *path && dir.has_missed(*id))
        })
    }

    /// Whether the current log of a replica may be in a missing directory. The metadata have it in `named`, and the start
    /// has found a log in `found`. Somebody may have copied that one from the missing directory, so it counts unless its
    /// directory was away while the missing one was in use.
    pub(super) fn may_be_missing(&self, named: Option<Uuid>, found: Option<usize>) -> bool {
        let Some(found) = found else {
            return !self.missing.is_empty();
        };
        named.is_some_and(|id| self.missing.contains_key(&id) && self.open[found].has_missed(id))
    }

    /// Whether the log in `dir` was replaced by the one in `other` while `dir` was away. The metadata have the replica in
    /// `named`.
    pub(super) fn is_replaced(&self, dir: usize, other: usize, named: Option<Uuid>) -> bool {
        let other = self.open.get(other).filter(|it| named == Some(it.id));
        other.is_some_and(|other| was_away(&self.open[dir], other))
    }

    /// Whether a directory is missing or has returned.
    pub(super) fn has_changed(&self) -> bool {
        let has_returned = |dir| self.open.iter().any(|other| was_away(dir, other));
        !self.missing.is_empty() || self.open.iter().any(has_returned)
    }

    /// The next content of the file in `dir`, or `None` if it stays as it is. A missing directory is settled unless it
    /// `is_needed`.
    pub(super) fn next_file(
        &self,
        dir: usize,
        is_needed: impl Fn(Uuid) -> bool,
    ) -> Option<Vec<KnownDir>> {
        let dir = self.open.get(dir)?;
        let entry = |id: Uuid, path: &PathBuf, is_missing| KnownDir {
            id,
            path: path.clone(),
            is_missing,
        };
        let open = self.open.iter().map(|it| entry(it.id, &it.path, false));
        let no_path = PathBuf::new();
        let missing = self
            .missing
            .iter()
            .map(|(id, path)| (*id, if is_needed(*id) { path } else { &no_path }));
        let absent = missing.chain(self.settled.iter().map(|id| (*id, &no_path)));
        let absent = absent.filter(|(id, _)| !dir.has_missed(*id));
        let next = open.chain(absent.map(|(id, path)| entry(id, path, true)));
        Some(next.collect()).filter(|next| dir.known.as_ref() != Some(next))
    }
}

/// A directory for which nothing waits any more stays in the files without its path, so that its return is noticed.
fn is_settled(entry: &KnownDir) -> bool {
    entry.is_missing && entry.path.as_os_str().is_empty()
}

/// Whether `dir` had been used before, and was not there at the last start of `other`.
fn was_away(dir: &OpenDir, other: &OpenDir) -> bool {
    let is_absent = other.entry(dir.id).is_none_or(|it| it.is_missing);
    let has_noted_a_start = other.entry(other.id).is_some();
    dir.known.is_some() && has_noted_a_start && is_absent
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files on the disks of a node. The disk 23 is the third that was mounted as `/2`.
    #[derive(Default)]
    struct Disks(BTreeMap<u128, Vec<KnownDir>>);

    fn id(disk: u128) -> Uuid {
        Uuid::from_u128(disk)
    }

    impl Disks {
        fn start(&mut self, disks: &[u128], named: &[u128]) -> DirectoryHistory {
            let open = disks.iter().map(|disk| OpenDir {
                id: id(*disk),
                path: format!("/{}", disk / 10).into(),
                is_used: self.0.contains_key(disk) || named.contains(disk),
                known: self.0.get(disk).cloned(),
            });
            let named = BTreeSet::from_iter(named.iter().copied().map(id));
            let history = DirectoryHistory::new(open.collect(), &named);
            for (at, disk) in disks.iter().enumerate() {
                let next = history.next_file(at, |it| named.contains(&it));
                self.0.extend(next.map(|file| (*disk, file)));
            }
            history
        }
    }

    #[test]
    fn added_disks_change_nothing() {
        let mut disks = Disks::default();
        for now in [&[11][..], &[11, 21], &[31, 21, 11]] {
            let history = disks.start(now, &[11]);
            assert!(!history.has_changed() && !history.may_be_missing(None, None));
        }
    }

    #[test]
    fn a_disk_is_missing_until_no_replica_is_left_on_it() {
        for has_files in [true, false] {
            let mut disks = Disks::default();
            if has_files {
                disks.start(&[11, 21], &[]);
            }
            for _ in 0..2 {
                let history = disks.start(&[11, 22], &[11, 21]);
                assert_eq!(history.missing(), &[(id(21), "/2".into())].into());
                assert_eq!(history.stand_ins(), [1]);
                assert!(history.may_be_missing(None, None));
                for rescued_to in [0, 1] {
                    assert!(!history.may_be_missing(Some(id(21)), Some(rescued_to)));
                }
            }
            disks.start(&[11, 22], &[11, 22]);
            assert!(!disks.start(&[11, 22], &[11, 22]).has_changed());
        }
    }

    #[test]
    fn the_logs_of_a_returned_disk_are_outdated_if_others_have_taken_their_place() {
        for has_files in [true, false] {
            let mut disks = Disks::default();
            if has_files {
                disks.start(&[11, 21], &[]);
            }
            disks.start(&[11, 22], &[11, 21]);
            for _ in 0..2 {
                disks.start(&[11, 22], &[11, 22]);
            }
            let history = disks.start(&[11, 21], &[11, 21, 22]);
            assert!(history.is_any_covered() && history.stand_ins().is_empty());
            assert!(history.is_replaced(1, 0, Some(id(11))));
            assert!(!history.is_replaced(0, 1, Some(id(21))));
            assert!(!history.may_be_missing(Some(id(21)), Some(1)));
            assert!(history.may_be_missing(Some(id(22)), Some(1)));
            let history = disks.start(&[11, 21], &[11, 21, 22]);
            assert!(history.may_be_missing(Some(id(22)), Some(1)));
            assert!(!history.is_replaced(1, 0, Some(id(11))), "a copy by hand");
        }
    }
}
