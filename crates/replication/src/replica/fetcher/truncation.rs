//! Where a follower truncates its log: at the point where its leader epochs diverge from the leader's (KIP-101,
//! KIP-279), or when its end is outside the leader's log.

use ottla_partition::follower::Truncation;
use ottla_protocol::ids::{LeaderEpoch, Offset};

use super::LeaderLog;

/// Where to truncate a log if the leader's log has nothing of the epochs after `leader.0`, which ends there at offset
/// `leader.1` (`AbstractFetcherThread.getOffsetTruncationState`). `own` is the largest epoch of this log that is not above
/// it, with its end.
pub(super) fn truncation_offset(
    leader: (LeaderEpoch, Offset),
    own: Option<(LeaderEpoch, Offset)>,
    own_end: Offset,
) -> Offset {
    let to = match own {
        Some((epoch, end)) if epoch == leader.0 => end.min(leader.1),
        // This log has nothing of the leader's epoch. The next fetch asks for the one before it.
        Some((_, end)) => end,
        None => leader.1,
    };
    to.min(own_end)
}

/// How to continue if the end of a log is not in the leader's (`AbstractFetcherThread.fetchOffsetAndTruncate`).
pub(super) fn truncation_out_of_range(leader: LeaderLog, own_end: Offset) -> Option<Truncation> {
    if leader.end < own_end {
        Some(Truncation::To(leader.end))
    } else if leader.start > own_end {
        Some(Truncation::Fully(leader.start))
    } else {
        // The leader's log has grown in the meantime.
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_truncated_to_the_last_common_point() {
        let at = |epoch, end| (LeaderEpoch(epoch), Offset(end));
        let table = [
            (at(3, 50), Some(at(3, 40)), 60, 40),
            (at(3, 30), Some(at(3, 40)), 60, 30),
            (at(3, 30), Some(at(2, 20)), 60, 20),
            (at(3, 30), Some(at(2, 45)), 60, 45),
            (at(3, 70), None, 60, 60),
            (at(3, 30), None, 60, 30),
        ];
        for (leader, own, end, expected) in table {
            let found = truncation_offset(leader, own, Offset(end));
            assert_eq!(found, Offset(expected), "{leader:?} {own:?}");
        }
    }

    #[test]
    fn a_log_outside_of_the_leaders_is_cut_or_begins_again() {
        for (start, end, own_end, expected) in [
            (10, 50, 60, Some(Truncation::To(Offset(50)))),
            (10, 50, 5, Some(Truncation::Fully(Offset(10)))),
            (10, 50, 20, None),
            (10, 50, 50, None),
        ] {
            let (start, end) = (Offset(start), Offset(end));
            let found = truncation_out_of_range(LeaderLog { start, end }, Offset(own_end));
            assert_eq!(found, expected);
        }
    }
}
