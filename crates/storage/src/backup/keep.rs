//! Decides which backups `--keep` removes, in a directory and in a store alike.
//!
//! Only backups of the same [`Incarnation`] as the new one are removed. The backups of an empty broker on a new disk must
//! not push out those of the lost disk, nor must those of a restored node push out the newer ones from before the restore.

use std::io;

use super::files::is_backup;
use super::finished::{age_order, split_name};
use super::incarnation::Incarnation;

/// A backup in the place to which the new one was written.
pub trait Candidate {
    /// Its name there.
    fn name(&self) -> &str;
    /// The incarnation of which it is a backup; `None` if that cannot be read.
    fn incarnation(&self) -> Option<Incarnation>;
    /// Whether it has all its files.
    fn is_complete(&self) -> bool;
    /// Whether it is a symbolic link, or a broker runs on it.
    ///
    /// # Errors
    /// That cannot be found out.
    fn is_pinned(&self) -> io::Result<bool> {
        Ok(false)
    }
}

/// The backups among `all` that go, the oldest first, so that `new` and the newest complete ones remain, `keep` together.
/// Backups that are renamed, pinned or of another incarnation stay, and do not count. `new` stays whatever its name is,
/// because the clock may have been set back.
///
/// # Errors
/// It cannot be found out whether a backup is pinned.
pub fn outdated<'a, C: Candidate>(new: &C, all: &'a [C], keep: usize) -> io::Result<Vec<&'a C>> {
    let Some(own) = new.incarnation() else {
        return Ok(Vec::new());
    };
    let is_older = |one: &&C| has_own_name(one.name()) && one.name() != new.name();
    let mut others: Vec<&C> = all.iter().filter(is_older).collect();
    others.sort_unstable_by(|one, other| age_order(other.name()).cmp(&age_order(one.name())));
    let (mut kept, mut old) = (1, Vec::new());
    for backup in others {
        let is_own = (backup.incarnation()).is_some_and(|other| own.is_same(&other));
        if !is_own || backup.is_pinned()? {
            continue;
        }
        if kept >= keep {
            old.push(backup);
        } else if backup.is_complete() {
            kept += 1;
        }
    }
    old.reverse();
    Ok(old)
}

/// Whether a backup still has the name that it was given: its time, and perhaps a number within that second.
fn has_own_name(name: &str) -> bool {
    let (_, rest) = split_name(name);
    let is_number =
        |text: &str| (text.parse::<u8>()).is_ok_and(|n| n >= 2 && n.to_string() == text);
    is_backup(name) && (rest.is_empty() || rest.strip_prefix('-').is_some_and(is_number))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::BrokerId;
    use ottla_protocol::testing::{Random, seeds};
    use uuid::Uuid;

    use super::*;
    use crate::log_dir::meta_properties::MetaProperties;

    #[derive(Clone, Debug, PartialEq)]
    struct Fake {
        name: String,
        disk: Option<u128>,
        is_restored: bool,
        is_complete: bool,
        is_pinned: bool,
    }

    impl Candidate for Fake {
        fn name(&self) -> &str {
            &self.name
        }

        fn incarnation(&self) -> Option<Incarnation> {
            let meta = MetaProperties {
                cluster_id: "fixed".into(),
                node_id: BrokerId(1),
                directory_id: self.disk.map(|disk| Uuid::from_u128(disk << 64)),
            };
            let read = |name: &str| {
                Ok(match name {
                    "meta.properties" => Some(meta.format().into_bytes()),
                    _ => self.is_restored.then(|| b"id".to_vec()),
                })
            };
            Incarnation::read(&read).ok()
        }

        fn is_complete(&self) -> bool {
            self.is_complete
        }

        fn is_pinned(&self) -> io::Result<bool> {
            Ok(self.is_pinned)
        }
    }

    #[test]
    fn only_surplus_backups_of_the_same_incarnation_go() {
        let mut removed = 0;
        for seed in seeds(300) {
            let random = &mut Random(seed);
            let mut draw = |second| Fake {
                name: format!(
                    "{}2026-01-01T00-00-{second:02}Z{}",
                    random.one_of(&["", "", "", "audit-"]),
                    random.one_of(&["", "", "", "-2", "-audit", "-007", "-1"])
                ),
                disk: random.one_of(&[Some(1), Some(1), Some(1), Some(2), None]),
                is_restored: random.chance(20),
                is_complete: random.chance(80),
                is_pinned: random.chance(10),
            };
            let all: Vec<Fake> = (0..30).map(&mut draw).collect();
            // It need not be the last one by its name.
            let (new, keep) = (&all[random.index(30)], 1 + random.index(4));
            let old = outdated(new, &all, keep).unwrap();
            let may_go = |one: &&Fake| {
                *one != new
                    && new.disk.is_some()
                    && (one.disk, one.is_restored) == (new.disk, new.is_restored)
                    && !one.is_pinned
                    && one.name.starts_with('2')
                    && (one.name.ends_with('Z') || one.name.ends_with("Z-2"))
            };
            let own: Vec<&Fake> = all.iter().filter(may_go).collect();
            assert_eq!(old, own[..old.len()], "seed {seed}");
            let complete = |some: &[&Fake]| some.iter().filter(|one| one.is_complete).count();
            assert_eq!(
                complete(&own[old.len()..]),
                complete(&own).min(keep - 1),
                "seed {seed}"
            );
            removed += old.len();
        }
        assert!(removed > 0);
    }
}
