//! A broker's part in healing, while that is turned on: it reports to the active controller, and lists the problems that
//! the controller answers with.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Brokers, ClientError};
use ottla_config::healing::HealingSettings;
use ottla_metadata::image::{BrokerRegistration, MetadataImage};
use ottla_protocol::declared::ottla_disks::OttlaDisksRequest;
use ottla_replication::cluster::DiskReporter;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::{Kind, Problem, Problems, Subject};
use ottla_telemetry::{Collect, Page};
use tokio::time::{sleep, timeout};

use crate::broker::Broker;

/// The time between two reports.
const PERIOD: Duration = Duration::from_secs(2);
/// How long a fenced broker may take to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// What the controller has answered last.
#[derive(Default)]
struct Answered(Mutex<Vec<Problem>>);

impl Collect for Answered {
    fn collect(&self, _: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        for problem in lock(&self.0).iter() {
            found.add(problem.clone());
        }
    }
}

/// The job ends when the shutdown of the broker is requested.
pub fn start(broker: &Arc<Broker>, others: Arc<Brokers>, mut reporter: DiskReporter) {
    let answered = Arc::new(Answered::default());
    broker.telemetry().add(Arc::clone(&answered) as _);
    let (broker, busy) = (Arc::clone(broker), broker.shutdown().busy());
    spawn::task(async move {
        let work = async {
            loop {
                let problems = exchange(&broker, &others, &mut reporter).await;
                *lock(&answered.0) = problems;
                sleep(PERIOD).await;
            }
        };
        tokio::select! {
            () = broker.shutdown().requested() => {}
            () = work => {}
        }
        drop((broker, others, busy));
    });
}

/// Sends one report, if healing is on, and returns the problems to list.
async fn exchange(broker: &Broker, others: &Brokers, reporter: &mut DiskReporter) -> Vec<Problem> {
    let image = broker.metadata().cache.image();
    if !HealingSettings::from_layers(&image.configs.layers(broker.config(), &())).is_on() {
        return Vec::new();
    }
    let mut report = OttlaDisksRequest {
        broker_id: broker.metadata().node_id(),
        broker_epoch: broker.metadata().broker_epoch.get(),
        ..OttlaDisksRequest::default()
    };
    let fenced = image.cluster.brokers().filter(|it| it.record().fenced);
    let tries = fenced.map(async |it| (it.id(), answers(others, &image, it).await));
    for (id, has_answered) in join_all(tries).await {
        if has_answered {
            report.reached.push(id);
        } else {
            report.unreached.push(id);
        }
    }
    let partitions = Arc::clone(broker.partitions());
    let disks = spawn::blocking(move || partitions.disk_report());
    report.disks = disks.await.unwrap_or_default();
    match reporter.send(&report).await {
        Ok(response) => response.problems.into_iter().map(Problem::from).collect(),
        Err(ClientError::Unsupported { .. }) => vec![not_offered()],
        // Other problems say that no controller answers.
        Err(_) => Vec::new(),
    }
}

/// Whether the process of a fenced broker answers. One that refuses the certificate or the login does.
async fn answers(others: &Brokers, image: &MetadataImage, fenced: &BrokerRegistration) -> bool {
    let has_its_address = |other: &BrokerRegistration| {
        !other.record().fenced && other.record().end_points == fenced.record().end_points
    };
    if image.cluster.brokers().any(has_its_address) {
        return false;
    }
    matches!(
        timeout(ANSWER_LIMIT, others.open(fenced.id())).await,
        Ok(Ok(_)
            | Err(ClientError::Tls { .. } | ClientError::Login { .. } | ClientError::Sasl { .. }))
    )
}

fn not_offered() -> Problem {
    let text = "healing is turned on, but the active controller does not heal";
    Problem::new(Kind::DoubtfulSetting, Subject::Cluster, text).with_advice(
        "It is Apache Kafka's, or of an older release. Move replicas with `ottla cluster drain`, or remove the keys \
         ottla.heal.* until all controllers are of this release.",
    )
}
