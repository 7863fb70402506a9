//! Chooses the leader of a partition without one by the logs of its replicas.
//!
//! The metadata say which replicas had all committed records: those in the ISR, or else the eligible leader replicas. That
//! holds only as long as their disks do. A disk can be replaced, or set back to an older image, and the followers of such a
//! leader would truncate their good logs. So the brokers report what they really have, and these rules apply:
//!
//! | The replicas that the metadata trust | Leader |
//! |---|---|
//! | one is back with its log | that one, or any replica whose log is shown to supersede it |
//! | those that are back have crashed while their disks could be late | the same, once enough replicas are back as *witnesses* |
//! | all are away | none, unless unclean elections are allowed and a replica is back that no reassignment is adding |
//! | all have lost records, or there are none | the longest log, once the last leader is back; if that has lost records too, once all replicas are |
//!
//! A record can be committed when only a majority of the disks has it. One of these is among the witnesses, if they are more
//! than a minority. A replica that has lost its log is no witness. `tests/model` checks these rules.
//!
//! An election waits a little for replicas that are on their way, unless a trusted one has run all the time.

use std::time::Duration;

use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::declared::ottla_presence::{
    INCOMPLETE, OttlaReplicaLog, RESTARTED, UNINTERRUPTED, UNSYNCED,
};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::liveness::Report;

/// How long an election waits for a broker that runs, but is still opening its logs.
const WAIT_FOR_STARTING: Duration = Duration::from_secs(20);
/// How long an election after a restart waits for a broker that does not run. Brokers are often started together.
const WAIT_FOR_ABSENT: Duration = Duration::from_millis(1500);

/// A replica of the partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) broker: BrokerId,
    /// The metadata say that it has all committed records.
    pub(super) is_trusted: bool,
    /// It was the leader before there was none.
    pub(super) has_led_last: bool,
    /// A running reassignment adds it.
    pub(super) is_being_added: bool,
    pub(super) is_registered: bool,
    /// A process of its broker is connected to the controller.
    pub(super) is_running: bool,
    /// Its broker is neither fenced nor shutting down.
    pub(super) is_active: bool,
    pub(super) is_in_online_directory: bool,
    pub(super) log: LogKnowledge<'a>,
    /// [`deleted_below`] of all replicas.
    pub(super) deleted_below: Offset,
}

/// What the controller knows of the log of a replica.
#[derive(Clone, Copy, Debug)]
pub(super) enum LogKnowledge<'a> {
    Reported(&'a Report),
    /// Its broker has not reported it in this leader epoch.
    Awaited,
    /// Its broker does not report logs, as those of Apache Kafka.
    Unknown,
}

/// The result of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) leader: BrokerId,
    /// It may lack committed records.
    pub(super) is_unclean: bool,
}

impl Candidate<'_> {
    fn report(&self) -> Option<&Report> {
        match self.log {
            LogKnowledge::Reported(report) => Some(report),
            LogKnowledge::Awaited | LogKnowledge::Unknown => None,
        }
    }

    fn has_history(&self, history: i8) -> bool {
        self.report().is_some_and(|it| it.log.history == history)
    }

    fn has_lost_records(&self) -> bool {
        self.has_history(INCOMPLETE)
    }

    /// Whether it has all committed records, as far as anybody knows.
    fn has_all_records(&self) -> bool {
        self.is_trusted && !self.has_lost_records() && !self.has_history(UNSYNCED)
    }

    /// Whether its log shows all that was on its disk.
    fn is_witness(&self) -> bool {
        self.report().is_some() && !self.has_lost_records()
    }

    /// Whether it can lead, and all that will be known of its log is known.
    fn is_ready(&self) -> bool {
        let is_known = match self.log {
            LogKnowledge::Reported(report) => {
                [UNINTERRUPTED, RESTARTED, INCOMPLETE, UNSYNCED].contains(&report.log.history)
            }
            LogKnowledge::Awaited => false,
            LogKnowledge::Unknown => true,
        };
        is_known && self.is_active && self.is_in_online_directory
    }

    /// Later epochs rank higher, then more records. Below these logs come those that end before deleted records, then the
    /// unknown ones, then the empty ones.
    fn rank(&self) -> (u8, Option<LeaderEpoch>, Offset, bool) {
        match self.report().map(|report| &report.log) {
            Some(log) => {
                let class = match log.end_offset {
                    end if end <= Offset(0) => 0,
                    end if end < self.deleted_below => 2,
                    _ => 3,
                };
                let epoch = last_epoch(log).filter(|_| class > 0);
                (class, epoch, log.end_offset, !self.has_lost_records())
            }
            None => (1, None, Offset(0), true),
        }
    }

    /// Whether it stays eligible beside the new `leader`: nothing shows that it lacks a record.
    pub(super) fn stays_eligible(&self, leader: &Self) -> bool {
        let is_shorter = self.report().is_some() && self.rank() < leader.rank();
        self.is_trusted && self.broker != leader.broker && !self.has_lost_records() && !is_shorter
    }
}

/// The highest end of a log whose records are all deleted. No record tells its leader epoch, by which it could be compared.
/// But only committed records are deleted, so a log that ends earlier would hand out their offsets again.
pub(super) fn deleted_below<'a>(reports: impl Iterator<Item = &'a Report>) -> Offset {
    let is_emptied =
        |log: &&OttlaReplicaLog| (log.epochs.iter()).all(|it| it.start_offset >= log.end_offset);
    let emptied = reports.map(|it| &it.log).filter(is_emptied);
    let ends = emptied.map(|log| log.end_offset);
    ends.max().unwrap_or(Offset(0))
}

/// How many witnesses include one with any committed record on its disk. The logs that a reassignment has added look like
/// those of witnesses, so it needs all replicas.
pub(super) fn needed_witnesses(partition: &PartitionRegistration) -> usize {
    let replicas = partition.replicas.len();
    if partition.is_reassigning() {
        replicas
    } else {
        replicas - replicas / 2
    }
}

/// The new leader, or `None` if the partition has to wait. `candidates` are in the order of preference.
pub(super) fn choose(
    candidates: &[Candidate<'_>],
    needed_witnesses: usize,
    allows_unclean: bool,
    now: Duration,
) -> Option<Choice> {
    let ready = || candidates.iter().filter(|it| it.is_ready());
    let is_trusted = |it: &Candidate<'_>| it.is_trusted && !it.has_lost_records();
    let are_all_back = (candidates.iter()).all(|it| it.is_ready() || !it.is_registered);
    if let Some(trusted) = best(ready().filter(|it| is_trusted(it))) {
        let is_unclean = !ready().any(Candidate::has_all_records)
            && ready().filter(|it| it.is_witness()).count() < needed_witnesses;
        if is_unclean && !are_all_back && !allows_unclean {
            return None;
        }
        let leader = match trusted.report() {
            Some(_) if trusted.has_history(UNINTERRUPTED) => trusted,
            Some(_) if must_wait(trusted, candidates, now) => return None,
            Some(own) => best(ready().filter(|other| {
                let is_better = |its: &Report| supersedes(&its.log, &own.log);
                other.broker == trusted.broker
                    || other.rank() > trusted.rank() && other.report().is_some_and(is_better)
            }))?,
            None => trusted,
        };
        let leader = leader.broker;
        return Some(Choice { leader, is_unclean });
    }
    let longest = best(ready())?;
    let last_leader = (candidates.iter())
        .find(|it| it.has_led_last && !it.has_lost_records() && !it.has_history(UNSYNCED));
    let is_last_resort =
        !candidates.iter().any(is_trusted) && last_leader.map_or(are_all_back, Candidate::is_ready);
    // Availability is no reason to make all other replicas give up everything, and a move is none to lose what its source has.
    let is_blank = |it: &Candidate<'_>| it.has_lost_records() && it.rank().0 == 0;
    let has_substitute = ready().any(|it| !is_blank(it) && !it.is_being_added);
    let is_allowed = allows_unclean && (has_substitute || are_all_back);
    let (leader, is_unclean) = (longest.broker, true);
    ((is_last_resort || is_allowed) && !must_wait(longest, candidates, now))
        .then_some(Choice { leader, is_unclean })
}

/// The leader for an operator who has asked for an unclean election: the best of those that can lead now.
pub(super) fn choose_on_request(candidates: &[Candidate<'_>]) -> Option<Choice> {
    let available = || (candidates.iter()).filter(|it| it.is_active && it.is_in_online_directory);
    let trusted = best(available().filter(|it| it.has_all_records()));
    let (leader, is_unclean) = (trusted.or(best(available()))?.broker, trusted.is_none());
    Some(Choice { leader, is_unclean })
}

/// The first of those with the highest rank.
fn best<'a, 'b>(among: impl Iterator<Item = &'a Candidate<'b>>) -> Option<&'a Candidate<'b>> {
    among.reduce(|best, next| match next.rank() > best.rank() {
        true => next,
        false => best,
    })
}

/// Whether a replica that may be better than `chosen` can be expected soon.
fn must_wait(chosen: &Candidate<'_>, candidates: &[Candidate<'_>], now: Duration) -> bool {
    let Some(report) = chosen.report() else {
        return false;
    };
    let waited = now.saturating_sub(report.since);
    let is_expected = |other: &Candidate<'_>| match (other.log, other.is_running) {
        (LogKnowledge::Unknown, _) => false,
        (LogKnowledge::Reported(_), _) if other.is_active => false,
        (_, true) => waited < WAIT_FOR_STARTING,
        (_, false) => waited < WAIT_FOR_ABSENT && !chosen.has_history(UNINTERRUPTED),
    };
    candidates.iter().any(is_expected)
}

fn last_epoch(log: &OttlaReplicaLog) -> Option<LeaderEpoch> {
    log.epochs.last().map(|last| last.epoch)
}

/// Whether `log` is a leader at least as safe as `other`: it has all records of that one, or it proves that one to be old.
///
/// A later epoch alone is not enough. Its leader may have failed before anybody followed it, and the records that it lacks
/// may have been committed afterwards.
fn supersedes(log: &OttlaReplicaLog, other: &OttlaReplicaLog) -> bool {
    let Some(last) = last_epoch(other).filter(|_| other.end_offset > Offset(0)) else {
        return log.end_offset >= other.end_offset;
    };
    let later = log.epochs.iter().find(|it| it.epoch > last);
    // The same epoch at the same offset means the same records up to there.
    let common_end = later.map_or(log.end_offset, |it| it.start_offset);
    let may_have_epoch = log.epochs.iter().any(|it| it.epoch == last)
        || log.epochs.first().is_some_and(|it| it.epoch > last);
    let has_later_commit = later.is_some_and(|it| it.start_offset < log.high_watermark);
    (may_have_epoch && common_end >= other.end_offset) || has_later_commit
}

#[cfg(test)]
mod tests {
    use ottla_protocol::declared::ottla_presence::OttlaEpochStart;

    use super::*;

    fn log(epochs: &[(i32, i64)], end: i64, committed: i64) -> OttlaReplicaLog {
        let entry = |(epoch, start): &(i32, i64)| OttlaEpochStart {
            epoch: LeaderEpoch(*epoch),
            start_offset: Offset(*start),
        };
        OttlaReplicaLog {
            epochs: epochs.iter().map(entry).collect(),
            end_offset: Offset(end),
            high_watermark: Offset(committed),
            ..Default::default()
        }
    }

    #[test]
    fn a_log_supersedes_one_that_it_contains_or_proves_to_be_old() {
        let trusted = log(&[(0, 0), (1, 4)], 10, 0);
        for (other, expected, why) in [
            (log(&[(0, 0), (1, 4)], 12, 0), true, "the same, and more"),
            (
                log(&[(1, 4), (3, 10)], 15, 0),
                true,
                "a later epoch after it",
            ),
            (log(&[(5, 90)], 95, 0), true, "it begins after it"),
            (
                log(&[(1, 4), (2, 7)], 9, 8),
                true,
                "a commit in a later epoch",
            ),
            (
                log(&[(1, 4), (2, 7)], 20, 7),
                false,
                "a leader that nobody followed",
            ),
            (
                log(&[(0, 0), (2, 12)], 20, 0),
                false,
                "other records at its offsets",
            ),
            (log(&[(0, 0), (1, 4)], 9, 9), false, "shorter"),
            (log(&[], 0, 0), false, "empty"),
        ] {
            assert_eq!(supersedes(&other, &trusted), expected, "{why}");
        }
        assert!(supersedes(&trusted, &log(&[], 0, 0)));
    }
}
