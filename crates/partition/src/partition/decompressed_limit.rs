//! Limit on the decompressed size of a batch (`ottla.max.decompressed.message.bytes`).
//!
//! Checking a batch takes memory for its largest record and time for all of them, and 64 KiB can decompress to
//! gigabytes. Apache Kafka has no such limit by default. The default here grows with the compressed size, so that it
//! stops decompression bombs and not ordinary data.

use ottla_protocol::record::Validation;

use crate::config::{BrokerConfig, OttlaSettings};

/// Every batch may decompress to at least this size.
const BYTES: usize = 100 << 20;
/// Every batch may decompress to at least this many times its size. Text typically compresses to a tenth.
const RATIO: usize = 64;

/// The configured limit; `None` for the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecompressedLimit(Option<usize>);

impl DecompressedLimit {
    /// Read the limit from the configuration.
    pub fn new(settings: &OttlaSettings) -> Self {
        let bytes = settings.ottla_max_decompressed_message_bytes;
        Self(bytes.and_then(|bytes| usize::try_from(bytes).ok()))
    }

    /// The limit for a batch of `size` bytes sent by a producer.
    pub fn of_sent(self, size: usize) -> usize {
        self.0
            .unwrap_or_else(|| size.saturating_mul(RATIO).max(BYTES))
    }

    /// The limit for a stored batch. Unlimited by default, because Apache Kafka may have written the batch.
    pub fn of_stored(self) -> usize {
        self.0.unwrap_or(usize::MAX)
    }

    /// The limit for a stored batch of a producer. If a listener stores batches without decompressing them, the limit
    /// that they would have met there applies now.
    pub fn of_produced(config: &BrokerConfig) -> usize {
        let limit = Self::new(&config.ottla);
        let mut listeners = config.listeners.for_clients();
        match listeners.any(|one| config.produce_validation(&one.name) == Validation::Header) {
            true => limit
                .of_sent(usize::try_from(config.topic_defaults().max_message_bytes).unwrap_or(0)),
            false => limit.of_stored(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_may_grow_with_its_size_unless_a_limit_is_set() {
        const MIB: usize = 1 << 20;
        let limit = |overrides: &[(&str, &str)]| {
            let config = BrokerConfig::with_overrides(overrides.iter().copied());
            DecompressedLimit::new(&config.unwrap().ottla)
        };
        let unset = limit(&[]);
        assert_eq!(unset.of_sent(100), 100 * MIB);
        assert_eq!(unset.of_sent(MIB), 100 * MIB);
        assert_eq!(unset.of_sent(10 * MIB), 640 * MIB);
        let set = limit(&[("ottla.max.decompressed.message.bytes", "2000")]);
        assert_eq!((set.of_sent(10 * MIB), set.of_stored()), (2000, 2000));
    }

    #[test]
    fn batches_that_were_stored_unread_are_limited_later() {
        let limit = |key, value| {
            let config = BrokerConfig::with_overrides([(key, value)]).ok()?;
            Some(DecompressedLimit::of_produced(&config))
        };
        let key = "listener.name.plaintext.ottla.produce.validation";
        assert_eq!(limit(key, "records"), Some(usize::MAX));
        assert_eq!(limit(key, "header"), Some(BYTES));
        assert_eq!(limit(key, "none"), None);
        let misspelt = "listener.name.plaintxet.ottla.produce.validation";
        assert_eq!(limit(misspelt, "records"), None);
    }
}
