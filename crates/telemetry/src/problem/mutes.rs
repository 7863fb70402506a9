//! The warnings and notes that an operator has muted for a while. They stay in the list, with [`Severity::Muted`].
//!
//! The config [`MUTES`] has an entry `KIND:UNTIL:SUBJECT` for each mute. `UNTIL` is in ms since 1970. A `SUBJECT` that ends in
//! `*` stands for all names that begin like it.

use std::fmt;

use ottla_config::key_name;
use ottla_protocol::ids::Timestamp;

use super::{Kind, Problem, Severity};

/// The dynamic config that has the mutes.
pub const MUTES: &str = key_name!("ottla.status.mutes");

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mute {
    /// The name of a kind, which may be one of a later release.
    pub kind: String,
    pub until: Timestamp,
    pub subject: String,
}

impl Mute {
    pub fn covers(&self, problem: &Problem) -> bool {
        let name = || problem.subject.parts().1;
        self.kind == problem.kind.name()
            && Mutes::can_mute(problem.kind)
            && problem.severity != Severity::Problem
            && self
                .subject
                .strip_suffix('*')
                .map_or_else(|| name() == self.subject, |start| name().starts_with(start))
    }
}

/// The mutes that have not expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mutes(pub Vec<Mute>);

impl Mutes {
    /// Reads a value of [`MUTES`]. A malformed entry mutes nothing.
    pub fn parse(value: &str, now: Timestamp) -> Self {
        let all = value.split(',').filter_map(|entry| {
            let (kind, rest) = entry.trim().split_once(':')?;
            let (until, subject) = rest.split_once(':')?;
            Some(Mute {
                kind: kind.to_owned(),
                until: Timestamp(until.parse().ok()?),
                subject: subject.to_owned(),
            })
        });
        Self(all.filter(|it| it.until > now).collect())
    }

    /// The exit code of `ottla cluster status` tells whether a node may be restarted, so a problem cannot be muted.
    pub fn can_mute(kind: Kind) -> bool {
        matches!(kind.severity(), Severity::Warning | Severity::Note)
    }

    pub(super) fn cover(&self, problem: &Problem) -> bool {
        self.0.iter().any(|it| it.covers(problem))
    }

    /// Mute a problem if it is covered.
    pub fn apply(&self, problem: &mut Problem) {
        if self.cover(problem) {
            problem.severity = Severity::Muted;
            problem.is_urgent = false;
        }
    }
}

/// As a value of [`MUTES`].
impl fmt::Display for Mutes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self
            .0
            .iter()
            .map(|it| format!("{}:{}:{}", it.kind, it.until.0, it.subject));
        formatter.write_str(&Vec::from_iter(entries).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mute_covers_its_kind_and_its_subjects_until_it_expires() {
        let value = "group_stuck:10:etl-*,group_behind:20:a:b";
        let covers = |now, kind, group| {
            Mutes::parse(value, Timestamp(now)).cover(&Problem::for_group(kind, group, ""))
        };
        assert!(covers(9, Kind::GroupStuck, "etl-1") && covers(19, Kind::GroupBehind, "a:b"));
        assert!(!covers(10, Kind::GroupStuck, "etl-1") && !covers(9, Kind::GroupBehind, "etl-1"));
        assert!(!covers(9, Kind::GroupStuck, "billing") && !covers(9, Kind::GroupBehind, "a:bc"));
        assert_eq!(
            Mutes::parse(&format!("{value},junk"), Timestamp(0)).to_string(),
            value
        );
    }

    #[test]
    fn a_problem_is_never_muted() {
        let mutes = Mutes::parse("disk_full:9:*,cut_off:9:*", Timestamp(0));
        let of = |kind| Problem::for_group(kind, "g", "");
        assert!(mutes.cover(&of(Kind::CutOff)) && !mutes.cover(&of(Kind::DiskFull)));
        assert!(!mutes.cover(&of(Kind::CutOff).with_severity(Severity::Problem)));
    }
}
