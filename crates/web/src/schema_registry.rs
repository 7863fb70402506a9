//! The schema registry. `crates/schema` decides every request; this module has the listener and the topic `_schemas`.
//!
//! The registry has no leader. Each broker reads the topic into its own state (`reader`), and decides a change on that
//! state. The leader of the partition appends the change only if nothing else was written in between. Otherwise the broker
//! reads on and decides again (`service`). So no two schemas get one id.

mod access;
mod changes;
mod id_checkpoint;
mod listener;
mod reader;
mod refusals;
mod service;

use std::sync::Arc;

pub use listener::BoundRegistry;
use ottla_client::Brokers;
use ottla_client::schema_decoder::SchemaSource;
use ottla_node::broker::Broker;
use ottla_runtime::computation::spawn;
use ottla_security::sasl::oauthbearer::SigningKeys;
use ottla_security::tls::SslContexts;
use reader::SchemaLog;
use service::Service;

/// Serve the registry until the broker stops. Returns its schemas for the status page.
pub fn start(
    bound: BoundRegistry,
    broker: &Arc<Broker>,
    others: Option<Arc<Brokers>>,
    certificates: &SslContexts,
    keys: &SigningKeys,
) -> Arc<dyn SchemaSource> {
    let log = SchemaLog::start(broker, others.clone());
    broker.parts().schemas.get_or_init(|| Arc::clone(&log) as _);
    let service = Service::new(broker, others, Arc::clone(&log));
    spawn::task(bound.serve(service, certificates, keys));
    log
}
