//! Record batches of magic 2 (KIP-98): the unit in which records are sent and stored. Logs may also contain
//! messages of the two older formats; see [`stored`].

pub mod batch;
pub mod builder;
pub mod control;
mod invalid_batch;
pub mod legacy_record;
mod prefix;
#[expect(clippy::module_inception, reason = "Kafka calls both of them record")]
pub mod record;
pub mod stored;
mod stored_records;
mod valid_batch;
pub mod validate;

pub use batch::BatchHeader;
pub use builder::BatchBuilder;
pub use control::{ControlType, EndTxnMarker};
pub use invalid_batch::InvalidBatch;
pub use legacy_record::{LegacyBatch, LegacyRecord};
pub use record::{Headers, Record, RecordError, RecordReader};
pub use stored_records::StoredRecords;
pub use valid_batch::ValidBatch;
pub use validate::{BatchRules, TimestampType, TopicCodec, Validation};
