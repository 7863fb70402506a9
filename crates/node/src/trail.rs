//! The audit trail: stores this node's events in the topic `__ottla_events`, and follows those of the other nodes.
//!
//! Whoever records an event only adds it to a bounded queue, so only a clean stop and a reset of offsets wait for the topic,
//! and only briefly.
//!
//! | Module | Content |
//! |---|---|
//! | `writer` | creates the topic, and empties the queue into it |
//! | `stored` | what the leader of a partition does: append, read the latest events, search |
//! | `controllers` | fetches the events of the nodes that are only controllers |

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Brokers, ClientConfig};
use ottla_config::topic_name::EVENTS_TOPIC;
use ottla_protocol::declared::ottla_trail::OttlaTrailRequest;
use ottla_runtime::computation::spawn;
use ottla_telemetry::events::WriteError;
use ottla_telemetry::events::outbox::{ACTIVITY, CHANGES};
use tokio::time::{sleep, timeout};

use self::writer::Writer;
use crate::broker::Broker;

pub mod controllers;
pub mod stored;
mod writer;

/// The time between two reads of the latest events, and for one read.
const FOLLOW_PERIOD: Duration = Duration::from_secs(1);
const READ_LIMIT: Duration = Duration::from_secs(5);

/// How long a response may wait for its event.
const STORE_LIMIT: Duration = Duration::from_secs(1);

/// The part of a broker that stores events.
pub struct Trail(Arc<Writer>);

impl Trail {
    /// Runs until the broker shuts down. In a cluster, `others` and `to_controllers` reach the other nodes.
    pub fn start(
        broker: &Arc<Broker>,
        others: Option<Arc<Brokers>>,
        to_controllers: Option<ClientConfig>,
    ) -> Self {
        let events = Arc::clone(&broker.telemetry.events);
        let check = move || match events.write_error() {
            Some(error @ WriteError::Failed(_)) => Err(error.to_string()),
            _ => Ok(()),
        };
        broker.telemetry.health.add_warning("events", check);
        let writer = Arc::new(Writer::new(Arc::clone(broker), others));
        let running = Arc::clone(&writer);
        spawn::task(async move {
            let broker = &running.broker;
            let followed = [CHANGES, ACTIVITY].map(|partition| follow(&running, partition));
            let collected = async {
                if let Some(client) = &to_controllers {
                    controllers::collect(broker, client).await;
                }
            };
            tokio::select! {
                biased;
                () = broker.shutdown.requested() => {}
                _ = async { tokio::join!(running.run(), join_all(followed), collected) } => {}
            }
        });
        Self(writer)
    }

    /// Store the events that wait. Gives up within seconds, and then does nothing when it is called again.
    pub async fn flush(&self) {
        self.0.flush().await;
    }
}

/// Wait until the events that were recorded for `partition` so far are stored, unless the topic does not work.
pub async fn wait_until_stored(broker: &Broker, partition: usize) {
    let events = &broker.telemetry.events;
    let is_written =
        broker.config.ottla.ottla_events_topic_enable && events.write_error().is_none();
    if is_written && broker.has_topic(EVENTS_TOPIC) {
        let _left_in_the_queue = timeout(STORE_LIMIT, events.until_stored(partition)).await;
    }
}

/// Keep the latest events of a partition among the recent ones, which the status page and the diagnosis use.
async fn follow(writer: &Writer, partition: usize) {
    let mut cursor = None;
    loop {
        let request = OttlaTrailRequest {
            partition: partition as i32,
            append: Vec::new(),
            cursor: cursor.clone(),
        };
        if let Ok(Ok(response)) = timeout(READ_LIMIT, writer.ask_leader(request)).await {
            writer.broker.telemetry.events.remember(response.events);
            cursor = response.cursor;
        }
        sleep(FOLLOW_PERIOD).await;
    }
}
