//! The records of `__transaction_state`, byte for byte as Apache Kafka's transaction coordinator writes them
//! (`TransactionLogKey`, `TransactionLogValue`).
//!
//! Version 1 of the value is flexible (KIP-915); Kafka writes it from `transaction.version` 1 on. Tagged fields of
//! later releases are ignored.

use ottla_protocol::schema::{DecodeError, EncodeError, Message, MessageSchema, messages};

use super::state::TransactionState;
use crate::record::{
    CoordinatorRecord, EncodedRecord, RecordType, decode_key, decode_value, encode_key,
    encode_value, record_type,
};

messages! {
    /// Key: the transactional id.
    TransactionLogKey {
        /// Transactional id.
        transactional_id: String [0+],
    }

    /// The state of a transactional id.
    TransactionLogValue {
        /// Current producer id.
        producer_id: i64 [0+],
        /// Producer id before the last change; -1 if there was none.
        previous_producer_id: i64 [1+, ignorable] tag 0 = -1,
        /// Producer id to use once the transaction is complete; -1 if it does not change.
        next_producer_id: i64 [1+, ignorable] tag 1 = -1,
        /// Producer epoch.
        producer_epoch: i16 [0+],
        /// Transaction timeout, ms.
        transaction_timeout_ms: i32 [0+],
        /// Id of the [`TransactionState`].
        transaction_status: i8 [0+],
        /// Partitions of the transaction; null if there is no transaction.
        transaction_partitions: Option<Vec<TransactionPartitions>> [0+],
        /// When the record was written, ms since the Unix epoch.
        transaction_last_update_timestamp_ms: i64 [0+],
        /// When the transaction started, ms since the Unix epoch; -1 if there is none.
        transaction_start_timestamp_ms: i64 [0+],
        /// 2 if the client bumps its epoch with every transaction (KIP-890), otherwise 0.
        client_transaction_version: i16 [1+, ignorable] tag 2 = 0,
        /// Epoch for `next_producer_id`, or -1; used by two-phase commit (KIP-939).
        next_producer_epoch: i16 [1+] tag 3 = -1,
        /// The epoch before the last bump, by which a retried InitProducerId is recognized (KAFKA-20357). Ottla 0.3.0
        /// stored it with a tag that Kafka has not confirmed, so it is read but never written.
        last_producer_epoch: i16 [1+, ignorable] tag 4 = -1,
    }

    /// Partitions of one topic.
    TransactionPartitions {
        /// Topic name.
        topic: String [0+],
        /// Partition indexes.
        partition_ids: Vec<i32> [0+],
    }
}

/// The only record type.
pub static SCHEMA: RecordType = RecordType {
    key: TransactionLogKey::FIELDS,
    value: MessageSchema {
        api_key: 0,
        name: TransactionLogValue::NAME,
        low: 0,
        high: 1,
        flexible_from: 1,
        fields: TransactionLogValue::FIELDS,
    },
};

/// A record of `__transaction_state`; a null value is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionRecord {
    /// The transactional id.
    pub key: TransactionLogKey,
    /// Its state; `None` deletes the transactional id.
    pub value: Option<TransactionLogValue>,
    /// Version for encoding the value, 0 or 1.
    pub version: i16,
}

impl CoordinatorRecord for TransactionRecord {
    fn encode(&self) -> Result<EncodedRecord, EncodeError> {
        let value = self.value.clone().map(|value| TransactionLogValue {
            last_producer_epoch: -1,
            ..value
        });
        Ok(EncodedRecord {
            key: encode_key(&SCHEMA, &self.key)?,
            value: value
                .map(|value| encode_value(&SCHEMA, self.version, &value))
                .transpose()?,
        })
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        let api_key = record_type(key)?;
        if api_key != SCHEMA.value.api_key {
            return Err(DecodeError::UnknownType { api_key });
        }
        let key = decode_key(key)?;
        let Some(bytes) = value else {
            return Ok(Self {
                key,
                value: None,
                version: SCHEMA.value.high,
            });
        };
        let (value, version): (TransactionLogValue, i16) = decode_value(&SCHEMA, bytes)?;
        let status = value.transaction_status;
        match TransactionState::from_id(status) {
            None => Err(DecodeError::InvalidValue {
                field: "transaction_status",
                value: status.into(),
            }),
            Some(_) => Ok(Self {
                key,
                value: Some(value),
                version,
            }),
        }
    }
}
