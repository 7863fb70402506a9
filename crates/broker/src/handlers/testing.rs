//! Calls handlers in tests, on a broker with an in-memory disk and without a controller.

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::api::encode_response;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::{Decodable, Request};
use ottla_storage::fs::Fs;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::log_dir::LogDir;

use super::outcomes::Outcomes;
use super::{Handler, Response};
use crate::broker::first_batches::FirstBatches;
use crate::broker::producer_limit::ProducerLimit;
use crate::broker::{Broker, BrokerParts, Role};
use crate::client_usage::ClientUsage;
use crate::clock::{Clock, ManualClock};
use crate::coordinator::group::coordinator::GroupCoordinator;
use crate::coordinator::group::lag::Leaders;
use crate::coordinator::share;
use crate::coordinator::share::coordinator::ShareCoordinator;
use crate::coordinator::transaction::coordinator::{
    Dependencies, TransactionCoordinator, transaction_config,
};
use crate::metadata::cache::MetadataCache;
use crate::metadata::delta::MetadataDelta;
use crate::metadata::image::MetadataImage;
use crate::metadata::metadata_publisher::MetadataPublisher;
use crate::metadata::service::MetadataService;
use crate::metadata::testing::service;
use crate::mirror::{self, Mirrors};
use crate::partition::fetch_session::cache::FetchSessionCache;
use crate::partition::manager::PartitionManager;
use crate::quota::{ClientQuotas, Throttle};
use crate::request::thread_time::ThreadTime;
use crate::request::{ConnectionContext, RequestContext, Waited};
use crate::security::Authorizer;
use crate::share::share_partition_manager::{self, SharePartitionManager};
use crate::shutdown::Shutdown;
use crate::telemetry::Telemetry;

/// The broker's time.
pub(super) const NOW: Timestamp = Timestamp(77);

/// Metadata that consists of this image.
pub(crate) fn fixed(image: MetadataImage) -> MetadataService {
    MetadataService {
        cache: Arc::new(MetadataCache::new(Arc::new(image))),
        ..service(&[])
    }
}

/// A broker with this metadata. Partitions of topics that are created later have no logs.
pub(super) fn broker(metadata: MetadataService) -> Broker {
    broker_with(metadata, Arc::new(ManualClock::new(NOW)))
}

/// As [`broker`], with this clock.
pub(crate) fn broker_with(metadata: MetadataService, clock: Arc<dyn Clock>) -> Broker {
    let config = Arc::clone(&metadata.config);
    let telemetry = Arc::new(Telemetry::new(&config, Arc::clone(&clock)));
    let shutdown = Shutdown::new();
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
    let image = MetadataImage::default();
    let partitions = PartitionManager::open(
        Arc::clone(&config),
        Arc::clone(&clock),
        Arc::clone(&telemetry),
        fs,
        vec![dir],
        vec![],
        &image,
    );
    let partitions = Arc::new(partitions.unwrap());
    let mut delta = MetadataDelta::new(Arc::default());
    for record in metadata.image().to_records() {
        delta.replay(&record).unwrap();
    }
    partitions.publish(&delta, &Arc::default());
    let groups = Arc::new(GroupCoordinator::new(
        &config,
        usize::MAX,
        &image,
        Arc::clone(&partitions),
        Arc::clone(&clock),
        shutdown.clone(),
    ));
    let transactions = TransactionCoordinator::new(
        Dependencies {
            config: Arc::new(transaction_config(&config.transactions)),
            max_content: usize::MAX,
            write_timeout: std::time::Duration::from_secs(30),
            metadata: Arc::clone(&metadata.cache),
            producer_ids: Arc::clone(&metadata.producer_ids),
            partitions: Arc::clone(&partitions),
            groups: Arc::clone(&groups),
            clock: Arc::clone(&clock),
            shutdown: shutdown.clone(),
            others: None,
        },
        &config,
    );
    let shares = ShareCoordinator::new(share::coordinator::Dependencies {
        max_content: usize::MAX,
        metadata: metadata.clone(),
        partitions: Arc::clone(&partitions),
        clock: Arc::clone(&clock),
        shutdown: shutdown.clone(),
        brokers: None,
    });
    let share_partitions = Arc::new(SharePartitionManager::new(
        &config,
        share_partition_manager::Dependencies {
            coordinator: Arc::clone(&shares),
            metadata: metadata.clone(),
            partitions: Arc::clone(&partitions),
            clock: Arc::clone(&clock),
            shutdown: shutdown.clone(),
            telemetry: Arc::clone(&telemetry),
            brokers: None,
        },
    ));
    let leaders = Leaders::new(
        metadata.clone(),
        Arc::clone(&partitions),
        Arc::clone(&clock),
        None,
    );
    let leaders = Arc::new(leaders);
    let mirrors = Mirrors::new(mirror::Dependencies {
        metadata: metadata.clone(),
        partitions: Arc::clone(&partitions),
        groups: Arc::clone(&groups),
        leaders: Arc::clone(&leaders),
        shares: Arc::clone(&shares),
        share_partitions: Arc::clone(&share_partitions),
        others: None,
        clock: Arc::clone(&clock),
        shutdown: shutdown.clone(),
    });
    let first_batches = Arc::new(FirstBatches::new(&metadata, &metadata.image()));
    let authorizer = Authorizer::new(&config.security, Arc::clone(&metadata.cache));
    Broker {
        controller_versions: Default::default(),
        transactional_clients: Default::default(),
        role: Role::Broker(BrokerParts {
            producer_limit: Box::new(ProducerLimit::new(&config)),
            schemas: Default::default(),
            fetch_sessions: Arc::new(FetchSessionCache::new(&config.network)),
            partitions,
            groups,
            leaders,
            mirrors,
            shares,
            share_partitions,
            transactions,
            first_batches,
            left_groups: Default::default(),
            committed_from_outside: Default::default(),
            intact_offsets: Default::default(),
            controlled_shutdown: Default::default(),
            reply_handles: Default::default(),
        }),
        quotas: Arc::new(ClientQuotas::new(&config.quotas, Arc::clone(&clock))),
        usage: Arc::new(ClientUsage::new(Arc::clone(&clock))),
        config,
        clock,
        telemetry,
        shutdown,
        metadata,
        authorizer: Arc::new(authorizer),
    }
}

/// A connection to `local` through this listener.
pub(super) fn connection(listener: &str, local: &str) -> ConnectionContext {
    let peer = "192.0.2.9:5000".parse().unwrap();
    ConnectionContext::new(listener.into(), local.parse().unwrap(), peer)
}

/// The context of a request to this API.
pub(super) fn context<'a>(
    connection: &'a ConnectionContext,
    api: &'static str,
) -> RequestContext<'a> {
    RequestContext {
        fetched_by: Default::default(),
        connection,
        api,
        client_id: None,
        correlation_id: 1,
        size: 0,
        waited: Waited::default(),
        thread_time: ThreadTime::default(),
        throttle: Throttle::default(),
    }
}

/// See [`super::Api::list_errors`].
pub(super) fn list_errors<R: Request>(
    version: i16,
    mut bytes: Bytes,
    errors: &mut Outcomes<'_>,
    list: fn(&R::Response, &mut Outcomes<'_>),
) -> Option<String>
where
    R::Response: Debug,
{
    let response = R::Response::decode(&mut bytes, version).ok()?;
    list(&response, errors);
    Some(format!("{response:?}"))
}

/// The response of API `H` to a request in this version, which can encode it.
pub(super) async fn call<H: Handler<Request: Clone>>(
    broker: &Broker,
    version: i16,
    request: &H::Request,
) -> Response<H> {
    let connection = connection("PLAINTEXT", "192.0.2.1:9092");
    call_on::<H>(broker, &connection, version, request).await
}

/// As [`call`], over this connection.
pub(super) async fn call_on<H: Handler<Request: Clone>>(
    broker: &Broker,
    connection: &ConnectionContext,
    version: i16,
    request: &H::Request,
) -> Response<H> {
    let context = context(connection, H::NAME);
    let response = H::handle(broker, &context, version, request.clone()).await;
    if let Err(error) = encode_response(H::Request::KEY, version, 1, &response) {
        panic!("{} v{version}: {error}", H::NAME);
    }
    response
}
