//! The row of a group in the report of its coordinator.

use ottla_coordinator::group::sample::GroupView;
use ottla_protocol::declared::ottla_status::GroupStatus;
use ottla_protocol::group_type::GroupType;

/// A share group does not. The leaders of its partitions have its progress.
pub(crate) fn commits_offsets(protocol: &str) -> bool {
    GroupType::parse(protocol) != GroupType::Share
}

/// The row of a group in a list. `lags` has one for each of its committed offsets.
pub fn summary(view: &GroupView, lags: impl Iterator<Item = Option<i64>>) -> GroupStatus {
    let mut group = GroupStatus {
        id: view.id.to_string(),
        protocol: view.protocol.to_owned(),
        state: view.state.clone(),
        member_count: to_i64(view.members),
        is_lag_complete: commits_offsets(view.protocol),
        lacks_offsets: commits_offsets(view.protocol) && view.offsets.is_empty(),
        ..GroupStatus::default()
    };
    for lag in lags {
        group.lag = group.lag.saturating_add(lag.unwrap_or(0));
        group.is_lag_complete &= lag.is_some();
    }
    group
}

/// A count or a size as reports have it.
pub fn to_i64(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
