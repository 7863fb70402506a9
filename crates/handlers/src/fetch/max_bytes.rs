//! How many bytes a fetch returns: the least of the request's `max_bytes`, `fetch.max.bytes` and the client's quota.
//! `read_partition` applies the limit of each partition, and returns a first batch that is larger than the limits.

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_partition::quota::QuotaKind;
use ottla_protocol::api::EncodeError;
use ottla_protocol::fetch_frame;

use super::fetched::Fetched;

/// First version whose header has tagged fields.
const FLEXIBLE_FROM: i16 = 12;

/// The most record bytes that a response to a client may have if it wants `max_bytes`, except for a single larger batch
/// (KIP-74).
pub(crate) fn response_limit(broker: &Broker, context: &RequestContext<'_>, max_bytes: i32) -> u32 {
    follower_limit(
        broker,
        max_bytes.min(max_bytes_within_quota(broker, context)),
    )
}

/// As [`response_limit`], for a broker, which has no client quota.
pub(super) fn follower_limit(broker: &Broker, max_bytes: i32) -> u32 {
    let max_bytes = max_bytes.min(broker.config().network.fetch_max_bytes);
    u32::try_from(max_bytes).unwrap_or(0)
}

/// The most bytes that the client's quota ever allows at once (`ClientQuotaManager.getMaxValueInQuotaWindow`).
fn max_bytes_within_quota(broker: &Broker, context: &RequestContext<'_>) -> i32 {
    let quotas = broker.quotas();
    let limit = context.limit(quotas, QuotaKind::Fetch);
    limit.map_or(i32::MAX, |limit| quotas.most_at_once(&limit) as i32)
}

impl Fetched {
    /// Apply the client's quotas. A throttled client receives a response without partitions, and the withheld records do
    /// not count against its quota (`KafkaApis.handleFetchRequest`). A single batch can be larger than the quota ever
    /// allows at once. Such a response is sent if the client was within its quota before; otherwise the client could never
    /// read the batch.
    pub(super) fn apply_quotas(
        &mut self,
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
    ) -> Result<(), EncodeError> {
        let quotas = broker.quotas();
        let throttle_ms = context.throttle_time_ms(quotas);
        let limit = context.limit(quotas, QuotaKind::Fetch);
        let Some(limit) = limit else {
            self.throttle(throttle_ms);
            return Ok(());
        };
        let (bytes, now_ms) = (self.size(version)? as f64, quotas.now_ms());
        let ms = quotas.record(&limit, bytes, now_ms);
        context.throttle.raise(QuotaKind::Fetch, ms);
        if context.throttle.ms() == 0 {
            return Ok(());
        }
        quotas.unrecord(&limit, bytes, now_ms);
        let is_within = throttle_ms == 0 && quotas.record(&limit, 0.0, now_ms) == 0;
        if is_within && bytes > quotas.most_at_once(&limit) {
            quotas.record(&limit, bytes, now_ms);
            self.response.throttle_time_ms = context.throttle.ms();
            return Ok(());
        }
        self.throttle(context.throttle.ms());
        Ok(())
    }

    /// Size of the response without its header, as counted by quotas (`FetchResponse.sizeOf`).
    fn size(&self, version: i16) -> Result<u64, EncodeError> {
        let lens: Vec<u32> = self.records.iter().map(|records| records.len).collect();
        let frame = fetch_frame::encode(0, version, &self.response, &lens)?;
        let header = match version {
            ..FLEXIBLE_FROM => 4,
            _ => 5,
        };
        Ok(frame.len() - header)
    }
}
