//! Who does what: the bytes, the throttle time and the refusals of each client in each topic, as this node sees them.
//!
//! | Module | Content |
//! |---|---|
//! | `table` | the bounded table, by principal, client id, address and topic |
//! | `handles` | how a connection adds bytes to its rows without the table's lock |
//! | `meter` | totals, and rates of the last seconds |
//! | `partition_rates` | how fast each partition is written |
//! | `refusal` | the causes for which a client is refused |
//! | `streaks` | which refusals are lasting |
//! | `warning` | lasting refusals in words, with their remedies |

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_protocol::declared::ottla_usage::OttlaUsageResponse;

use self::partition_rates::PartitionRates;
use self::refusal::Refusal;
use self::streaks::{Lasting, Streaks};
use self::table::Table;
use crate::clock::Clock;
use crate::lock::lock;
use crate::partition::topic::Topic;
use crate::quota::QuotaKind;
use crate::request::RequestContext;

pub(crate) mod handles;
mod meter;
mod partition_rates;
pub(crate) mod refusal;
mod streaks;
mod table;
mod warning;

/// Maximum length of a name or a reason that is kept, bytes. The name of a topic always fits.
const MAX_TEXT: usize = 250;

/// The beginning of a text that a client may have chosen.
fn cut(text: &str) -> &str {
    if text.len() <= MAX_TEXT {
        return text;
    }
    &text[..text.floor_char_boundary(MAX_TEXT)]
}

/// A client, whatever connections it has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Client {
    /// The name of its principal. After a failed login it is the name that the client has claimed, or empty.
    pub(crate) user: Box<str>,
    /// `client.id`; empty if not set.
    pub(crate) id: Box<str>,
    pub(crate) address: IpAddr,
}

impl Client {
    pub(crate) fn new(user: &str, id: &str, address: IpAddr) -> Self {
        Self {
            user: cut(user).into(),
            id: cut(id).into(),
            address: address.to_canonical(),
        }
    }

    fn of(context: &RequestContext<'_>) -> Self {
        let connection = context.connection;
        let id = context.client_id.as_deref().unwrap_or_default();
        Self::new(connection.user(), id, connection.peer_addr.ip())
    }
}

/// The usage of all clients of this node. What other nodes ask for themselves is left out.
#[derive(Debug)]
pub(crate) struct ClientUsage {
    clock: Arc<dyn Clock>,
    table: Mutex<Table>,
    streaks: Mutex<Streaks>,
    partitions: Mutex<PartitionRates>,
}

impl ClientUsage {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            table: Mutex::new(Table::new(clock.monotonic())),
            streaks: Mutex::default(),
            partitions: Mutex::new(PartitionRates::new(clock.monotonic())),
            clock,
        }
    }

    /// Note that the client of a request is muted for `time`. Quotas are not by topic, so a quota of bytes counts for
    /// the topic that the connection has used last.
    pub(crate) fn throttled(&self, context: &RequestContext<'_>, kind: QuotaKind, time: Duration) {
        let is_of_bytes = matches!(kind, QuotaKind::Produce | QuotaKind::Fetch);
        let topic = handles::last_topic().filter(|_| is_of_bytes);
        let (client, now) = (Client::of(context), self.clock.monotonic());
        let topic = topic.as_deref().unwrap_or_default();
        lock(&self.table).throttled(client, topic, kind, time, now);
    }

    /// Note that a request, or a part of it, is refused.
    pub(crate) fn refused(&self, context: &RequestContext<'_>, refusal: &Refusal<'_>) {
        if !context.throttle.is_of_node() && !context.throttle.is_of_denied_node() {
            self.refused_client(Client::of(context), refusal);
        }
    }

    /// As [`Self::refused`], if there is no request that names the client.
    pub(crate) fn refused_client(&self, client: Client, refusal: &Refusal<'_>) {
        let now = self.clock.monotonic();
        lock(&self.streaks).add(&client, refusal, now);
        lock(&self.table).refused(client, refusal, now);
    }

    /// Begin the next period of the rates, and forget what is old or settled. `written` are the topics that may have got
    /// records in the last period. `exists` tells whether a topic does.
    pub(crate) fn sample(&self, written: &[Arc<Topic>], exists: &dyn Fn(&str) -> bool) {
        let now = self.clock.monotonic();
        lock(&self.table).sample(now);
        lock(&self.streaks).forget_ended(now, exists);
        lock(&self.partitions).sample(written, now);
    }

    /// The rows with this topic's name, or all rows. With `served`, also the rates of its partitions.
    pub(crate) fn report(&self, topic: Option<&str>, served: Option<&Topic>) -> OttlaUsageResponse {
        let now = self.clock.monotonic();
        let mut report = lock(&self.table).report(topic, now);
        if let Some(served) = served {
            report.partitions = lock(&self.partitions).report(served, now);
        }
        report
    }

    /// The refusals that are lasting, the most frequent first.
    pub(crate) fn lasting(&self, exists: &dyn Fn(&str) -> bool) -> Vec<Lasting> {
        let (now, mut streaks) = (self.clock.monotonic(), lock(&self.streaks));
        streaks.forget_ended(now, exists);
        streaks.lasting(now)
    }
}
