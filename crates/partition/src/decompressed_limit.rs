//! Limit on the decompressed size of a batch (`ottla.max.decompressed.message.bytes`).
//!
//! Checking a batch takes memory for its largest record and time for all of them, and 64 KiB can decompress to
//! gigabytes. Apache Kafka has no such limit by default. The default here grows with the compressed size, so that it
//! stops decompression bombs and not ordinary data.
//!
//! A node with little memory accepts smaller records (`ottla.decompression.memory.bytes`), and checks large batches one at a time.

use std::sync::Mutex;

use bytes::Bytes;
use ottla_config::{BrokerConfig, OttlaSettings};
use ottla_protocol::record::{BatchRules, InvalidBatch, ValidBatch, Validation};
use ottla_storage::lock::lock;

/// Every batch may decompress to at least this size.
const BYTES: usize = 100 << 20;
/// Every batch may decompress to at least this many times its size. Text typically compresses to a tenth.
const RATIO: usize = 64;

/// The default of `max.decompressed.message.bytes`.
pub(super) const ANY_RECORD: usize = 2_147_483_639;

/// Held while a batch is checked that may take more than a quarter of the memory for decompression.
static LARGE_BATCH: Mutex<()> = Mutex::new(());

/// The configured limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecompressedLimit {
    /// `None` for the default.
    bytes: Option<usize>,
    memory: Option<usize>,
}

impl DecompressedLimit {
    /// Read the limit from the configuration.
    pub fn new(settings: &OttlaSettings) -> Self {
        let bytes = settings.ottla_max_decompressed_message_bytes;
        Self {
            bytes: bytes.and_then(|bytes| usize::try_from(bytes).ok()),
            memory: None,
        }
    }

    /// The same for the batches that producers send to this node.
    pub(super) fn for_producers(config: &BrokerConfig) -> Self {
        Self {
            memory: config
                .ottla
                .ottla_decompression_memory_bytes
                .map(|bytes| bytes as usize),
            ..Self::new(&config.ottla)
        }
    }

    /// The limit for a batch of `size` bytes sent by a producer.
    pub(crate) fn for_sent(self, size: usize) -> usize {
        self.bytes
            .unwrap_or_else(|| size.saturating_mul(RATIO).max(BYTES))
    }

    /// The limit for a record, given the topic's limits for a record and for a batch. What the operator has set wins.
    pub(super) fn for_record(self, record: usize, batch: usize) -> usize {
        match (self.memory, self.bytes, record) {
            (Some(memory), None, ANY_RECORD) => memory.max(batch),
            _ => record,
        }
    }

    /// [`ValidBatch::check_with`]. A batch that turns out to be large is checked again, when it is its turn.
    ///
    /// # Errors
    /// Those of the check with `rules`.
    #[inline]
    pub fn check(
        self,
        validation: Validation,
        records: Bytes,
        rules: &BatchRules,
    ) -> Result<ValidBatch, InvalidBatch> {
        self.run_check(records, rules, |records, rules| {
            ValidBatch::check_with(validation, records, rules)
        })
    }

    /// The same with another `check`.
    #[inline]
    pub fn run_check(
        self,
        records: Bytes,
        rules: &BatchRules,
        mut check: impl FnMut(Bytes, &BatchRules) -> Result<ValidBatch, InvalidBatch>,
    ) -> Result<ValidBatch, InvalidBatch> {
        let Some(memory) = self.memory else {
            return check(records, rules);
        };
        let small = BatchRules {
            max_record_bytes: rules.max_record_bytes.min(memory / 4),
            // A block of Snappy and the window of Zstandard can be as large as all records together.
            max_decompressed_bytes: rules.max_decompressed_bytes.min(memory),
            ..*rules
        };
        // The decoder for Snappy reports a block that is too large as any other fault, so all faults get a second look.
        check(records.clone(), &small).or_else(|_| {
            let _turn = lock(&LARGE_BATCH);
            check(records, rules)
        })
    }

    /// The limit for a stored batch. Unlimited by default, because Apache Kafka may have written the batch.
    pub fn for_stored(self) -> usize {
        self.bytes.unwrap_or(usize::MAX)
    }

    /// The limit for a stored batch of a producer. If a listener stores batches without decompressing them, the limit
    /// that they would have met there applies now.
    pub fn for_produced(config: &BrokerConfig) -> usize {
        let limit = Self::new(&config.ottla);
        let mut listeners = config.listeners.for_clients();
        match listeners.any(|one| config.produce_validation(&one.name) == Validation::Header) {
            true => limit
                .for_sent(usize::try_from(config.topic_defaults().max_message_bytes).unwrap_or(0)),
            false => limit.for_stored(),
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
        assert_eq!(unset.for_sent(100), 100 * MIB);
        assert_eq!(unset.for_sent(MIB), 100 * MIB);
        assert_eq!(unset.for_sent(10 * MIB), 640 * MIB);
        let set = limit(&[("ottla.max.decompressed.message.bytes", "2000")]);
        assert_eq!((set.for_sent(10 * MIB), set.for_stored()), (2000, 2000));
    }

    #[test]
    fn batches_that_were_stored_unread_are_limited_later() {
        let limit = |key, value| {
            let config = BrokerConfig::with_overrides([(key, value)]).ok()?;
            Some(DecompressedLimit::for_produced(&config))
        };
        let key = "listener.name.plaintext.ottla.produce.validation";
        assert_eq!(limit(key, "records"), Some(usize::MAX));
        assert_eq!(limit(key, "header"), Some(BYTES));
        assert_eq!(limit(key, "none"), None);
        let misspelt = "listener.name.plaintxet.ottla.produce.validation";
        assert_eq!(limit(misspelt, "records"), None);
    }
}
