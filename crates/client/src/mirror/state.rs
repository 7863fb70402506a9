//! The state and the lag of a mirror's partitions, as brokers report them.

use ottla_protocol::declared::ottla_mirror::MirrorPartition;

/// The states of a partition, from the best to the worst.
pub const COPYING: i8 = 0;
pub const STARTING: i8 = 1;
pub const WAITING: i8 = 2;
pub const STOPPED: i8 = 3;

pub fn state_name(state: i8) -> &'static str {
    match state {
        COPYING => "copying",
        STARTING => "starting",
        WAITING => "waiting",
        _ => "stopped",
    }
}

pub fn unconfigured(broker: i32, source: &str) -> String {
    format!("broker {broker} does not have the key ottla.mirror.{source}.config")
}

/// How far some partitions are behind their source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The offsets that are known to be missing.
    pub records: i64,
    /// The longest known time.
    pub ms: i64,
    /// Whether the source's end is unknown for some of them.
    pub is_partial: bool,
}

impl Lag {
    pub fn from_partitions<'a>(partitions: impl IntoIterator<Item = &'a MirrorPartition>) -> Self {
        partitions
            .into_iter()
            .fold(Self::default(), |sum, it| Self {
                records: sum
                    .records
                    .saturating_add(it.source_end.saturating_sub(it.end).max(0)),
                ms: sum.ms.max(it.lag_ms),
                is_partial: sum.is_partial || it.source_end < 0,
            })
    }
}
