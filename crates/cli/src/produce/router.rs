//! Passes the records of `ottla produce` to the producer. One that has a key but no partition yet goes where the topic has
//! that key.
//!
//! The topic is read only when a record needs it. That record and all later ones are held until then, to keep their order.

use std::fmt::Display;

use ottla_client::Client;
use ottla_client::producer::{Producer, ProducerRecord};
use ottla_protocol::ids::Timestamp;

use super::key_layout::{KeyLayout, StrayKeys, Unsure};
use super::{Stop, inspection};

pub(super) struct Router<'a> {
    pub(super) producer: Producer<'a>,
    client: &'a Client,
    topic: &'a str,
    layout: Option<KeyLayout>,
    strays: Option<StrayKeys>,
    held: Vec<HeldRecord>,
}

/// Where a record goes.
enum Route {
    /// To the partition that it has, or to any.
    Unchanged,
    To(usize),
    ToEach(Vec<usize>),
    /// The topic has to be read first.
    Unknown,
}

struct HeldRecord {
    partition: Option<i32>,
    timestamp: Timestamp,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl HeldRecord {
    fn from_record(record: &ProducerRecord<'_>) -> Self {
        let headers = record.headers.iter();
        let headers = headers.map(|(key, value)| (key.to_vec(), value.map(<[u8]>::to_vec)));
        Self {
            partition: record.partition,
            timestamp: record.timestamp,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers.collect(),
        }
    }

    fn lend<T>(&self, user: impl FnOnce(&ProducerRecord<'_>) -> T) -> T {
        let headers = self.headers.iter();
        let headers = headers.map(|(key, value)| (key.as_slice(), value.as_deref()));
        user(&ProducerRecord {
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &Vec::from_iter(headers),
        })
    }
}

impl<'a> Router<'a> {
    pub(super) fn new(producer: Producer<'a>, client: &'a Client, topic: &'a str) -> Self {
        Self {
            producer,
            client,
            topic,
            layout: None,
            strays: None,
            held: Vec::new(),
        }
    }

    /// Append a record, or hold it until [`Self::release`].
    pub(super) fn append(&mut self, record: &ProducerRecord<'_>) -> Result<(), Stop> {
        let route = if self.held.is_empty() {
            self.route(record).map_err(|it| self.refusal(&it))?
        } else {
            Route::Unknown
        };
        self.follow(&route, record)
    }

    /// Read the topic as far as the held records need it, and append them: all, or none if one has no certain partition.
    pub(super) async fn release(&mut self) -> Result<(), Stop> {
        let held = std::mem::take(&mut self.held);
        let mut routes = Vec::new();
        while let Some(record) = held.get(routes.len()) {
            match record.lend(|it| self.route(it)) {
                Ok(Route::Unknown) => self.inspect().await?,
                Ok(route) => routes.push(route),
                Err(unsure) => return Err(self.refusal(&unsure)),
            }
        }
        let mut routed = held.iter().zip(&routes);
        routed.try_for_each(|(record, route)| record.lend(|it| self.follow(route, it)))
    }

    /// Learn the next thing about the topic.
    async fn inspect(&mut self) -> Result<(), Stop> {
        let count = self.producer.partition_count();
        let outcome = match self.layout {
            None => (inspection::sample(self.client, self.topic, count).await)
                .map(|layout| self.layout = Some(layout)),
            Some(layout) => (inspection::search(self.client, self.topic, layout).await)
                .map(|strays| self.strays = Some(strays)),
        };
        outcome.map_err(|error| self.refusal(&error))
    }

    fn route(&self, record: &ProducerRecord<'_>) -> Result<Route, Unsure> {
        let has_choice = record.partition.is_none() && self.producer.partition_count() > 1;
        let Some(key) = record.key.filter(|_| has_choice) else {
            return Ok(Route::Unchanged);
        };
        match (record.value, self.layout, &self.strays) {
            (Some(_), Some(layout), _) => layout.partition(key).map(Route::To),
            (None, _, Some(strays)) => strays.partitions(key).map(Route::ToEach),
            _ => Ok(Route::Unknown),
        }
    }

    fn follow(&mut self, route: &Route, record: &ProducerRecord<'_>) -> Result<(), Stop> {
        let partitions = match route {
            Route::Unchanged => return Ok(self.producer.append(record)?),
            Route::To(partition) => std::slice::from_ref(partition),
            Route::ToEach(partitions) => partitions,
            Route::Unknown => {
                self.held.push(HeldRecord::from_record(record));
                return Ok(());
            }
        };
        for partition in partitions {
            self.producer.append(&ProducerRecord {
                partition: i32::try_from(*partition).ok(),
                ..*record
            })?;
        }
        Ok(())
    }

    fn refusal(&self, reason: &dyn Display) -> Stop {
        Stop::Input(format!(
            "cannot tell in which partition topic {} has a key: {reason}. Pass --partitioner murmur2 (Java) or crc32 \
             (librdkafka), or --partition",
            self.topic
        ))
    }
}
