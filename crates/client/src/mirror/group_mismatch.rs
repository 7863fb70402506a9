//! Whether a group would go on here where it has stopped at the source. `status` and `promote` share this rule.

use std::fmt;

use super::source_group::GroupOffsets;

/// A group's offsets in the mirrors, and in their topics at the source.
pub struct BothSides<'a> {
    pub here: &'a GroupOffsets,
    pub there: &'a GroupOffsets,
    pub has_members_here: bool,
    /// Whether it matches `ottla.mirror.NAME.groups`.
    pub is_selected: bool,
}

/// Why an offset is not that of the source. The worst cause comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// It is ahead here, and copies never move back.
    Ahead,
    /// A copied offset has outlived the one at the source.
    Deleted,
    /// It is ahead, and has members here. Nothing tells whether they have read the records in between.
    MovedEarly,
    NotSelected,
    MembersHere,
    /// The next copy repairs this, once the mirror has the records.
    Behind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub cause: Cause,
    partition: (String, i32),
    here: Option<i64>,
    there: Option<i64>,
}

impl BothSides<'_> {
    /// The worst mismatch. `end` gives the end of a partition at the source, beyond which no offset is copied.
    pub fn mismatch(&self, end: &dyn Fn(&(String, i32)) -> Option<i64>) -> Option<Mismatch> {
        let found = self
            .there
            .keys()
            .chain(self.here.keys())
            .filter_map(|partition| {
                let (local, remote) = (self.here.get(partition), self.there.get(partition));
                let (here, there) = (local.map(|it| it.offset), remote.map(|it| it.offset));
                let reachable = there.map(|offset| offset.min(end(partition).unwrap_or(offset)));
                let cause = match (local, there) {
                    _ if here < reachable && !self.is_selected => Cause::NotSelected,
                    _ if here < reachable && self.has_members_here => Cause::MembersHere,
                    _ if here < reachable => Cause::Behind,
                    (_, Some(_)) if here > there && self.has_members_here => Cause::MovedEarly,
                    _ if self.has_members_here => return None,
                    (Some(local), None) if !local.has_epoch && self.is_selected => Cause::Deleted,
                    (_, Some(_)) if here > there => Cause::Ahead,
                    _ => return None,
                };
                Some((cause, partition, here, there))
            });
        found.min().map(|(cause, partition, here, there)| Mismatch {
            cause,
            partition: partition.clone(),
            here,
            there,
        })
    }
}

impl Mismatch {
    pub fn skips(&self) -> bool {
        self.cause == Cause::Ahead
    }
}

/// Follows the name of the group.
impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = match (self.here, self.there) {
            _ if self.cause == Cause::MovedEarly => "may have skipped records",
            (Some(here), Some(there)) if here > there => "would skip records",
            (Some(_), Some(_)) => "would repeat records",
            _ => "may skip or repeat records",
        };
        let shown = |offset: Option<i64>| {
            offset.map_or("no offset".to_owned(), |it| format!("offset {it}"))
        };
        let why = match self.cause {
            Cause::Ahead => "Reset it in one of the clusters",
            Cause::Deleted => "Deletions are not copied, so delete it here too",
            Cause::MovedEarly => "That is harmless if its members here have read them",
            Cause::NotSelected => "It does not match the brokers' expression for groups",
            Cause::MembersHere => "It has members here, so its offsets are not copied",
            Cause::Behind => "Its offsets, or the records before them, are not copied yet",
        };
        let (topic, index) = &self.partition;
        write!(
            f,
            "{effect}: in {topic}-{index} it has {} here, and {} at the source. {why}",
            shown(self.here),
            shown(self.there)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::source_group::Committed;

    fn offsets(offset: Option<i64>, has_epoch: bool) -> GroupOffsets {
        let committed = offset.map(|offset| Committed {
            offset,
            metadata: String::new(),
            has_epoch,
        });
        committed
            .map(|it| (("t".to_owned(), 0), it))
            .into_iter()
            .collect()
    }

    #[test]
    fn each_way_to_skip_or_repeat_is_found() {
        for (here, there, other, expected) in [
            (Some(5), Some(5), "", None),
            (Some(10), Some(500), "", None),
            (Some(7), Some(5), "", Some(Cause::Ahead)),
            (Some(7), Some(5), "epoch", Some(Cause::Ahead)),
            (Some(7), Some(5), "members", Some(Cause::MovedEarly)),
            (Some(3), Some(5), "", Some(Cause::Behind)),
            (None, Some(0), "", Some(Cause::Behind)),
            (Some(3), Some(5), "members", Some(Cause::MembersHere)),
            (None, Some(5), "unselected", Some(Cause::NotSelected)),
            (Some(5), Some(5), "unselected", None),
            (Some(5), None, "", Some(Cause::Deleted)),
            (Some(5), None, "epoch", None),
        ] {
            let sides = BothSides {
                here: &offsets(here, other == "epoch"),
                there: &offsets(there, true),
                has_members_here: other == "members",
                is_selected: other != "unselected",
            };
            let found = sides.mismatch(&|_| Some(10));
            assert_eq!(
                found.map(|it| it.cause),
                expected,
                "{here:?} {there:?} {other}"
            );
        }
    }
}
