//! The configs of a topic that concern the tier, and what follows from them: which segments are copied, which leave the
//! local disk, and which records have expired.

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::{LeaderEpochs, Retention, SegmentMeta};

use crate::catalog::{RemoteSegments, Span};

/// The configs of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// `remote.storage.enable`
    pub is_tiered: bool,
    /// `remote.log.copy.disable`
    pub is_copy_disabled: bool,
    /// `remote.log.delete.on.disable`
    pub deletes_on_disable: bool,
    /// `retention.ms` and `retention.bytes`, for both tiers together.
    pub retention: Retention,
    /// `local.retention.ms` and `local.retention.bytes`, with -2 resolved.
    pub local_retention: Retention,
    /// `remote.copy.lag.ms`, with -1 resolved.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`, with -1 resolved.
    pub copy_lag_bytes: i64,
}

impl Policy {
    /// Whether the first of these local segments has waited long enough for its copy (KIP-1241). The others are the rest
    /// of the log.
    pub(crate) fn is_due_for_copy(&self, segments: &[SegmentMeta], now: Timestamp) -> bool {
        let Some((first, later)) = segments.split_first() else {
            return false;
        };
        let (ms, bytes) = (self.copy_lag_ms, self.copy_lag_bytes);
        let age = now.0.saturating_sub(first.max_timestamp.0);
        let newer = || later.iter().map(|segment| segment.size).sum::<u64>();
        ms == 0
            || bytes == 0
            || ms < 0 && bytes < 0
            || ms > 0 && (age < 0 || age >= ms)
            || bytes > 0 && newer() >= bytes.unsigned_abs()
    }

    /// How many of the first local segments are beyond the local retention. If the active one is among them, it has to be
    /// rolled.
    pub(crate) fn beyond_local_retention(&self, segments: &[SegmentMeta], now: Timestamp) -> usize {
        let Retention { ms, bytes } = self.local_retention;
        let mut rest: u64 = segments.iter().map(|segment| segment.size).sum();
        let is_beyond = |segment: &&SegmentMeta| {
            rest -= segment.size;
            let is_old = ms >= 0 && now.0.saturating_sub(segment.max_timestamp.0) > ms;
            let is_empty = segment.size == 0 && rest > 0;
            is_old || is_empty || u64::try_from(bytes).is_ok_and(|bytes| rest >= bytes)
        };
        segments.iter().take_while(is_beyond).count()
    }
}

/// How far the records that are only in the tier have expired.
#[derive(Clone, Debug)]
pub(crate) struct RemoteExpiry {
    /// Everything below this offset has.
    pub start: Offset,
    /// The span in which the retention ends, with the limits for its segment alone. `None` if all spans have expired.
    pub partly: Option<(Span, Retention)>,
}

/// Apply `retention` to the whole segments with the offsets from `start` to `local_start`. The local segments have
/// `local_bytes`. As in a local log, the records before the start in the first segment count towards the size.
pub(crate) fn remote_expiry(
    retention: &Retention,
    (segments, history): (&RemoteSegments, &LeaderEpochs),
    (start, local_start): (Offset, Offset),
    local_bytes: u64,
    now: Timestamp,
) -> RemoteExpiry {
    let spans = || (segments.spans(history, start)).take_while(|span| span.from < local_start);
    let bytes_until = |span: &Span, until: Offset| match span.from == start {
        true => span.segment.bytes_between(span.segment.start, until),
        false => span.segment.bytes_between(span.from, until),
    };
    let size = |span: &Span| bytes_until(span, span.until.min(local_start));
    let limit = u64::try_from(retention.bytes).unwrap_or(u64::MAX);
    // The running total spares most partitions the walk.
    let mut excess = match segments.bytes().saturating_add(local_bytes) > limit {
        true => (spans().map(|span| size(&span)).sum::<u64>() + local_bytes).saturating_sub(limit),
        false => 0,
    };
    let mut expiry = RemoteExpiry {
        start,
        partly: None,
    };
    for span in spans() {
        let age = now.0.saturating_sub(span.segment.max_timestamp.0);
        let is_old = retention.ms >= 0 && age > retention.ms;
        if !is_old && (excess == 0 || excess < size(&span)) {
            let bytes = match excess {
                0 => -1,
                _ => (bytes_until(&span, span.segment.end) - excess) as i64,
            };
            expiry.partly = Some((
                span,
                Retention {
                    bytes,
                    ..*retention
                },
            ));
            break;
        }
        excess = excess.saturating_sub(size(&span));
        expiry.start = span.until.min(local_start);
    }
    expiry
}
