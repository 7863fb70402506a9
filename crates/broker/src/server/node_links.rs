//! Connects the clients of a node for other nodes with the rest of it. Their failures become problems, and new
//! certificates are tried on them before they are used.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use ottla_client::ClientConfig;
use ottla_config::{BrokerConfig, Endpoint};
use ottla_metadata::cache::MetadataCache;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_security::tls::{ClientTls, OtherNodes, SslContexts};
use ottla_security::{Authorizer, Principal};
use ottla_telemetry::problem::node_refusals::{Link, Node};
use tokio::runtime::Handle;

use super::opening::Opening;

/// Maximum number of nodes at which new certificates are tried at the same time.
const TRIED_AT_ONCE: usize = 16;

/// Whom a client connects to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Brokers,
    Controllers,
}

/// The nodes on one listener.
#[derive(Clone)]
struct Addresses {
    config: Arc<BrokerConfig>,
    metadata: Arc<MetadataCache>,
    target: Target,
    listener: String,
}

struct Trial {
    addresses: Addresses,
    client: ClientConfig,
    authorizer: Authorizer,
    shutdown: Shutdown,
}

impl Opening<'_> {
    /// From now on the failures of `client` are reported, and `certificates` renews its stores.
    pub(super) fn link(
        &self,
        client: &ClientConfig,
        target: Target,
        metadata: &Arc<MetadataCache>,
        certificates: &SslContexts,
    ) {
        let listener = match target {
            Target::Brokers => self.config.inter_broker_listener(),
            Target::Controllers => self.config.controller_listener(),
        };
        let addresses = Addresses {
            config: Arc::clone(self.config),
            metadata: Arc::clone(metadata),
            target,
            listener: listener.map(|it| it.name).unwrap_or_default(),
        };
        let trial = Trial {
            addresses: addresses.clone(),
            client: client.clone(),
            authorizer: Authorizer::new(&self.config.security, Arc::clone(metadata)),
            shutdown: self.shutdown.clone(),
        };
        client.renew_with(certificates, Arc::new(trial));
        let refusals = Arc::clone(&self.telemetry.node_refusals);
        let clock = Arc::clone(self.clock);
        let failures = Arc::clone(&self.telemetry.own_failures);
        client.record_failures(self.config.node_id(), failures, Arc::clone(&clock));
        client.watch(move |endpoint, error| {
            let link = addresses.link_to(endpoint);
            match error.and_then(|error| error.obstacle()) {
                Some((obstacle, reason)) => {
                    refusals.note(link, obstacle, &reason, clock.monotonic())
                }
                None => refusals.clear(&link),
            }
        });
    }
}

impl Addresses {
    /// By node id. Brokers that are fenced are left out.
    fn known(&self) -> BTreeMap<i32, Endpoint> {
        let image = self.metadata.image();
        let endpoint = |host: &str, port| Endpoint {
            host: host.to_owned(),
            port,
        };
        if self.target == Target::Brokers {
            let running = image.cluster.brokers().filter(|it| !it.record().fenced);
            let listeners = running.filter_map(|it| Some((it.id(), it.listener(&self.listener)?)));
            return (listeners.map(|(id, at)| (id.0, endpoint(&at.host, at.port)))).collect();
        }
        let registered = image.cluster.controllers().filter_map(|it| {
            let at = it.end_points.iter().find(|at| *at.name == *self.listener)?;
            Some((it.controller_id, endpoint(&at.host, at.port)))
        });
        let voters = self.config.static_voters().into_iter();
        let voters = voters.map(|(id, at)| (id.0, at));
        voters.chain(registered).collect()
    }

    fn link_to(&self, endpoint: &Endpoint) -> Link {
        let voters = self.config.static_voters().into_iter();
        let mut all = voters.map(|(id, at)| (id.0, at)).chain(self.known());
        let id = all.find_map(|(id, at)| (at == *endpoint).then_some(id));
        Link {
            caller: Node::Id(self.config.node_id().0),
            called: id.map_or_else(|| Node::At(endpoint.to_string()), Node::Id),
            listener: self.listener.clone(),
            is_to_controller: self.target == Target::Controllers,
            is_outgoing: true,
        }
    }
}

impl OtherNodes for Trial {
    fn try_out(&self, new: Arc<ClientTls>, is_server: bool) -> Result<bool, String> {
        let mut others = self.addresses.known();
        others.remove(&self.addresses.config.node_id().0);
        let others = Vec::from_iter(others);
        let is_controller = self.addresses.target == Target::Controllers;
        let role = if is_controller {
            "controller"
        } else {
            "broker"
        };
        let try_at = async |(id, endpoint): &(i32, Endpoint)| {
            let tried = (self.client).try_stores(&new, endpoint, is_controller, is_server);
            tried.await.map_err(|it| format!("{role} {id} {it}"))
        };
        let try_all = async {
            let mut is_accepted = false;
            for some in others.chunks(TRIED_AT_ONCE) {
                for verdict in join_all(some.iter().map(try_at)).await {
                    is_accepted |= verdict?;
                }
            }
            Ok(is_accepted)
        };
        spawn::block_on(&Handle::current(), async {
            tokio::select! {
                biased;
                () = self.shutdown.requested() => Ok(false),
                verdict = try_all => verdict,
            }
        })
    }

    fn has_unasked_callers(&self) -> bool {
        let asked = self.addresses.known();
        let image = self.addresses.metadata.image();
        let mut brokers = image.cluster.brokers();
        !self.addresses.config.is_broker() && brokers.any(|it| !asked.contains_key(&it.id().0))
    }

    fn may_act_as_node(&self, principal: &Principal) -> bool {
        self.authorizer.may_act_as_node(principal)
    }
}
