//! Checks the schema ids of a batch for a topic that asks for it (`config/schema_validation.rs`).
//!
//! The ids are looked at during the one walk over the records that every batch has. An id that this broker does not know
//! may just have been registered on another one. So the registry catches up before a batch is refused.

use std::sync::OnceLock;
use std::time::Duration;

use ottla_client::schema_decoder::Side;
use ottla_config::schema_validation::SchemaValidation;
use ottla_node::broker::Broker;
use ottla_node::broker::known_schemas::KnownSchemas;
use ottla_protocol::ResponseError;
use ottla_protocol::record::{BatchRules, Record, ValidBatch};
use ottla_schema::wire::SchemaId;
use ottla_schema::{State, wire};
use ottla_telemetry::topic::RejectedBatch;
use tokio::time::timeout;

use super::failure::Failure;

/// How long a request waits for the registry to catch up.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(5);
/// Most refused records that an answer names.
const MAX_RECORD_ERRORS: usize = 1000;
/// Most ids of keys, and of values, that a batch remembers as admitted.
const REMEMBERED: usize = 16;

/// The registry's state for the batches that a request has for one topic.
pub(super) struct Schemas<'a> {
    registry: Option<&'a dyn KnownSchemas>,
    /// Set once it has caught up, or has failed to.
    current: OnceLock<Result<State, String>>,
}

impl<'a> Schemas<'a> {
    pub(super) fn for_broker(broker: &'a Broker) -> Self {
        Self {
            registry: broker.parts().schemas.get().map(|it| &**it),
            current: OnceLock::new(),
        }
    }

    /// Returns false if that was done before, so that another check would have the same result.
    pub(super) async fn catch_up(&self) -> bool {
        let Some(registry) = self.registry.filter(|_| self.current.get().is_none()) else {
            return false;
        };
        let current = timeout(CATCH_UP_LIMIT, registry.current()).await;
        let current = current.unwrap_or_else(|_| Err("it does not answer".to_owned()));
        self.current.set(current).is_ok()
    }

    /// The check of one batch.
    pub(super) fn check(&'a self, topic: &'a str, validation: SchemaValidation) -> SchemaCheck<'a> {
        let state = match self.current.get() {
            Some(Ok(state)) => state.clone(),
            _ => self.registry.map(KnownSchemas::known).unwrap_or_default(),
        };
        SchemaCheck {
            schemas: self,
            state,
            topic,
            validation,
            admitted: Default::default(),
            has_fault: false,
        }
    }
}

pub(super) struct SchemaCheck<'a> {
    schemas: &'a Schemas<'a>,
    state: State,
    topic: &'a str,
    validation: SchemaValidation,
    /// For keys and for values, ids that have passed, each with the bytes after it that have mattered.
    admitted: [Vec<(SchemaId, Vec<u8>)>; 2],
    has_fault: bool,
}

/// What is wrong with a record.
enum Fault {
    NoId(Side),
    /// The registry may not have caught up.
    Unregistered(String),
}

impl SchemaCheck<'_> {
    /// A record may be visited twice.
    #[inline]
    pub(super) fn visit(&mut self, record: &Record<'_>) {
        self.has_fault = self.has_fault || self.fault(record).is_some();
    }

    #[inline]
    fn fault(&mut self, record: &Record<'_>) -> Option<Fault> {
        for side in Side::BOTH {
            // Null has no schema.
            let Some((strategy, bytes)) = self.validation[side as usize].zip(side.bytes_in(record))
            else {
                continue;
            };
            let Some((id, rest)) = wire::id_of(bytes, side.header_of(record)) else {
                return Some(Fault::NoId(side));
            };
            let admitted = &mut self.admitted[side as usize];
            if admitted
                .iter()
                .any(|(known, start)| *known == id && (start.is_empty() || rest.starts_with(start)))
            {
                continue;
            }
            match self
                .state
                .admit(id, rest, self.topic, side.name(), strategy)
            {
                Ok(len) if admitted.len() < REMEMBERED => admitted.push((id, rest[..len].to_vec())),
                Ok(_) => {}
                Err(reason) => return Some(Fault::Unregistered(reason)),
            }
        }
        None
    }

    /// The verdict on a batch whose records have been visited.
    pub(super) fn verdict(
        mut self,
        batch: &ValidBatch,
        rules: &BatchRules,
    ) -> Result<(), Box<Failure>> {
        if !self.has_fault {
            return Ok(());
        }
        let mut errors = Vec::new();
        let mut is_unregistered = false;
        let mut index = 0;
        // The batch has just been read without an error.
        let mut records = batch.records(rules.max_decompressed_bytes).ok();
        while let Some(Ok(Some(record))) = records
            .as_mut()
            .filter(|_| errors.len() < MAX_RECORD_ERRORS)
            .map(|it| it.next())
        {
            match self.fault(&record) {
                Some(Fault::NoId(side)) => errors.push((
                    index,
                    format!(
                        "the {} has no schema id, which this topic requires",
                        side.name()
                    ),
                )),
                Some(Fault::Unregistered(reason)) => {
                    errors.push((index, reason));
                    is_unregistered = true;
                }
                None => {}
            }
            index += 1;
        }
        let failure = match (self.schemas.registry, self.schemas.current.get()) {
            (None, _) => Failure { is_of_broker: true, ..Failure::with_message(
                ResponseError::PolicyViolation,
                "the topic checks schemas, but this broker has no ottla.schema.registry.listener"
                    .to_owned(),
            ) },
            (_, Some(Err(reason))) if is_unregistered => Failure::with_message(
                ResponseError::NotEnoughReplicas,
                format!("Try again: the schema registry cannot catch up: {reason}"),
            ),
            _ => {
                let first = errors
                    .first()
                    .map(|(_, reason)| reason.clone())
                    .unwrap_or_default();
                Failure {
                    record_errors: errors,
                    refusal: Some((RejectedBatch::Schema, 1)),
                    may_be_new_schema: is_unregistered,
                    ..Failure::with_message(ResponseError::InvalidRecord, first)
                }
            }
        };
        Err(Box::new(failure))
    }
}
