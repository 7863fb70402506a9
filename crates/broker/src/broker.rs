//! The state that a running broker's connections and handlers share.

use std::fmt;
use std::sync::Arc;

use ottla_protocol::ids::Timestamp;

use self::producer_limit::ProducerLimit;
use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::coordinator::group::coordinator::GroupCoordinator;
use crate::coordinator::share::coordinator::ShareCoordinator;
use crate::coordinator::transaction::coordinator::TransactionCoordinator;
use crate::metadata::controller_client::{ControllerClient, Requester};
use crate::metadata::controller_server::ControllerServer;
use crate::metadata::service::MetadataService;
use crate::partition::fetch_session::cache::FetchSessionCache;
use crate::partition::manager::PartitionManager;
use crate::quota::ClientQuotas;
use crate::request::repeats_by_peer::RepeatsByPeer;
use crate::request::{ConnectionContext, RequestContext};
use crate::security::{Authorizer, Decision, Operation, Resource, ResourceType};
use crate::share::share_partition_manager::SharePartitionManager;
use crate::shutdown::Shutdown;
use crate::telemetry::Telemetry;

pub(crate) mod producer_limit;

/// The logger of authorization decisions, as in Apache Kafka.
const AUDIT_LOG: &str = "kafka.authorizer.logger";

/// Rate-limits log lines about denied operations.
static DENIALS: RepeatsByPeer = RepeatsByPeer::new();

/// The shared state.
pub struct Broker {
    pub(crate) config: Arc<BrokerConfig>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) shutdown: Shutdown,
    pub(crate) metadata: MetadataService,
    pub(crate) controller_server: Option<Arc<ControllerServer>>,
    pub(crate) partitions: Arc<PartitionManager>,
    pub(crate) fetch_sessions: Arc<FetchSessionCache>,
    pub(crate) producer_limit: ProducerLimit,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) shares: Arc<ShareCoordinator>,
    pub(crate) share_partitions: Arc<SharePartitionManager>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) quotas: Arc<ClientQuotas>,
    pub(crate) authorizer: Arc<Authorizer>,
}

impl Broker {
    /// The configuration the broker was started with.
    pub fn config(&self) -> &Arc<BrokerConfig> {
        &self.config
    }

    /// The current wall clock time.
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// The clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Metrics and health checks.
    pub fn telemetry(&self) -> &Arc<Telemetry> {
        &self.telemetry
    }

    /// The shutdown signal.
    pub fn shutdown(&self) -> &Shutdown {
        &self.shutdown
    }

    /// The cluster metadata, and the client for changing it.
    pub fn metadata(&self) -> &MetadataService {
        &self.metadata
    }

    /// The client of the controller for requests that a client has sent.
    pub fn controller(&self, context: &RequestContext<'_>) -> ControllerClient {
        let connection = context.connection;
        let client = self.metadata.controller.on_behalf_of(Requester {
            user: connection.user().to_owned(),
            is_token_authenticated: connection.principal.is_token_authenticated(),
            address: connection.peer_addr.ip().to_canonical(),
            client_id: context.client_id.clone(),
        });
        client.reporting_to(connection.forwarded.clone())
    }

    /// The active controller, if this node controls other brokers.
    pub fn controller_server(&self) -> Option<&Arc<ControllerServer>> {
        self.controller_server.as_ref()
    }

    /// Whether a connection is one of a controller listener.
    pub fn is_to_controller(&self, connection: &ConnectionContext) -> bool {
        let server = self.controller_server();
        server.is_some_and(|server| server.endpoint(&connection.listener).is_some())
    }

    /// The partitions this broker leads.
    pub fn partitions(&self) -> &Arc<PartitionManager> {
        &self.partitions
    }

    /// The fetch sessions of consumers and followers.
    pub fn fetch_sessions(&self) -> &FetchSessionCache {
        &self.fetch_sessions
    }

    /// The coordinator of consumer groups.
    pub fn groups(&self) -> &GroupCoordinator {
        &self.groups
    }

    /// The coordinator that stores the progress of share groups.
    pub fn shares(&self) -> &Arc<ShareCoordinator> {
        &self.shares
    }

    /// The partitions of this broker that share groups read.
    pub fn share_partitions(&self) -> &Arc<SharePartitionManager> {
        &self.share_partitions
    }

    /// The coordinator of transactions.
    pub fn transactions(&self) -> &TransactionCoordinator {
        &self.transactions
    }

    /// The quotas of clients.
    pub fn quotas(&self) -> &Arc<ClientQuotas> {
        &self.quotas
    }

    /// Whether an authorizer is configured.
    pub fn has_authorizer(&self) -> bool {
        self.authorizer.is_configured()
    }

    /// Whether the client of a request may perform `operation` on `resource`. A denial is logged.
    pub fn authorize(
        &self,
        context: &RequestContext<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let subject = context.connection.subject();
        let Some(decision) = self.authorizer.decide(subject, operation, resource) else {
            return true;
        };
        if !decision.is_allowed() {
            self.log_denial(context, &decision);
        } else {
            log_grant(context, &decision);
        }
        decision.is_allowed()
    }

    /// Like [`Self::authorize`], for a resource that the client did not name itself: a denial only removes it from the
    /// response, and is not logged (`logIfDenied` is false).
    pub fn authorize_quietly(
        &self,
        context: &RequestContext<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let subject = context.connection.subject();
        let decision = self.authorizer.decide(subject, operation, resource);
        decision.is_none_or(|decision| {
            if decision.is_allowed() {
                log_grant(context, &decision);
            }
            decision.is_allowed()
        })
    }

    /// Whether the client may perform `operation` on at least one resource of this type.
    pub fn authorize_by_resource_type(
        &self,
        context: &RequestContext<'_>,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        let subject = context.connection.subject();
        self.authorizer
            .authorize_by_resource_type(subject, operation, resource_type)
    }

    /// Logs a denial, unless the client's address had one of the same kind within the last second.
    fn log_denial(&self, context: &RequestContext<'_>, decision: &Decision<'_>) {
        let lines = DENIALS.of_cause(context.connection.peer_addr.ip(), decision.kind());
        if let Some(suppressed) = lines.pass(self.now()) {
            let message = decision.audit_message(context.api);
            tracing::info!(target: AUDIT_LOG, suppressed, "{message}");
        }
    }
}

fn log_grant(context: &RequestContext<'_>, decision: &Decision<'_>) {
    if tracing::enabled!(target: AUDIT_LOG, tracing::Level::DEBUG) {
        let message = decision.audit_message(context.api);
        tracing::debug!(target: AUDIT_LOG, "{message}");
    }
}

impl fmt::Debug for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Broker")
            .field("cluster_id", &self.metadata.cluster_id)
            .finish_non_exhaustive()
    }
}
