use ottla_metadata::record::{ClientQuotaRecord, EntityData, MetadataRecord};
use ottla_protocol::ids::Timestamp;
use ottla_runtime::clock::ManualClock;

use super::*;

const CLIENT: QuotaClient<'_> = QuotaClient {
    user: "ANONYMOUS",
    client_id: "c",
};

struct Fixture {
    quotas: Arc<ClientQuotas>,
    clock: Arc<ManualClock>,
    image: Arc<MetadataImage>,
}

impl Fixture {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new(Timestamp(1_000_000)));
        let settings = ottla_config::BrokerConfig::with_overrides([]).unwrap();
        Self {
            quotas: Arc::new(ClientQuotas::new(&settings.quotas, clock.clone())),
            clock,
            image: Arc::default(),
        }
    }

    /// Publishes a quota, or its removal.
    fn set(&mut self, entity: (&str, Option<&str>), key: &str, value: Option<f64>) {
        let record = ClientQuotaRecord {
            entity: vec![EntityData {
                entity_type: entity.0.to_owned(),
                entity_name: entity.1.map(str::to_owned),
            }],
            key: key.to_owned(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        };
        let mut delta = MetadataDelta::new(Arc::clone(&self.image));
        delta.replay(&MetadataRecord::from(record)).unwrap();
        self.image = Arc::new(delta.image().clone());
        self.quotas.publish(&delta, &self.image);
    }

    fn limit(&self, kind: QuotaKind) -> Limit {
        self.quotas.limit(kind, &CLIENT).unwrap()
    }

    fn record(&self, kind: QuotaKind, value: f64) -> i32 {
        let now_ms = self.quotas.now_ms();
        self.quotas.record(&self.limit(kind), value, now_ms)
    }

    fn advance(&self, ms: u64) {
        self.clock.advance(Duration::from_millis(ms));
    }

    fn tracked(&self, kind: QuotaKind) -> usize {
        lock(&self.quotas.sensors[kind as usize]).iter_mut().count()
    }
}

#[test]
fn without_quotas_nothing_is_measured() {
    let mut fixture = Fixture::new();
    assert!(fixture.quotas.index.load().is_none());
    assert!(fixture.quotas.limit(QuotaKind::Produce, &CLIENT).is_none());
    fixture.set(
        ("client-id", Some("other")),
        "producer_byte_rate",
        Some(1.0),
    );
    assert!(fixture.quotas.is_set(QuotaKind::Produce) && !fixture.quotas.is_set(QuotaKind::Fetch));
    assert!(fixture.quotas.limit(QuotaKind::Produce, &CLIENT).is_none());
    assert_eq!(fixture.tracked(QuotaKind::Produce), 0);
    fixture.set(("client-id", Some("other")), "producer_byte_rate", None);
    assert!(fixture.quotas.index.load().is_none());
}

#[test]
fn changed_quota_applies_to_earlier_usage() {
    let mut fixture = Fixture::new();
    fixture.set(("client-id", Some("c")), "producer_byte_rate", Some(1000.0));
    assert_eq!(fixture.record(QuotaKind::Produce, 10_000.0), 0);
    assert_eq!(fixture.record(QuotaKind::Produce, 2000.0), 2000);
    // 12,000 in 10 s with a limit of 600 per second take 20 s.
    fixture.set(("client-id", None), "producer_byte_rate", Some(1.0));
    fixture.set(("client-id", Some("c")), "producer_byte_rate", Some(600.0));
    assert_eq!(fixture.record(QuotaKind::Produce, 0.0), 10_000);
    fixture.set(("client-id", Some("c")), "producer_byte_rate", None);
    assert_eq!(
        fixture.record(QuotaKind::Produce, 0.0),
        11_990_000,
        "the default applies"
    );
    assert_eq!(fixture.tracked(QuotaKind::Produce), 1);
    // With a user quota, clients are measured as a different entity.
    fixture.set(("user", None), "producer_byte_rate", Some(600.0));
    assert_eq!(fixture.tracked(QuotaKind::Produce), 0);
    assert_eq!(fixture.record(QuotaKind::Produce, 6000.0), 0);
}

#[test]
fn unused_usage_can_be_reverted() {
    let mut fixture = Fixture::new();
    fixture.set(
        ("user", Some("ANONYMOUS")),
        "consumer_byte_rate",
        Some(100.0),
    );
    assert_eq!(fixture.record(QuotaKind::Fetch, 900.0), 0);
    assert_eq!(fixture.record(QuotaKind::Fetch, 200.0), 1000);
    let (limit, now_ms) = (fixture.limit(QuotaKind::Fetch), fixture.quotas.now_ms());
    fixture.quotas.unrecord(&limit, 200.0, now_ms);
    assert_eq!(fixture.record(QuotaKind::Fetch, 100.0), 0);
    assert_eq!(fixture.quotas.most_at_once(&limit), 1000.0);
}

#[test]
fn request_throttling_is_limited_to_one_window() {
    let mut fixture = Fixture::new();
    fixture.set(("client-id", None), "request_percentage", Some(1.0));
    // 1 percent allows 10 percent-seconds in the complete windows. The excess of 40.5 would take 40.5 s.
    assert_eq!(fixture.record(QuotaKind::Request, 10.0), 0);
    assert_eq!(fixture.record(QuotaKind::Request, 0.5), 500);
    assert_eq!(fixture.record(QuotaKind::Request, 40.0), 1000);
}

#[test]
fn strict_mutation_quota_rejects_and_permissive_one_throttles() {
    let mut fixture = Fixture::new();
    fixture.set(
        ("client-id", Some("c")),
        "controller_mutation_rate",
        Some(2.0),
    );
    let request = |strict| fixture.quotas.mutations(&CLIENT, strict).unwrap();
    let strict = request(true);
    // 22 tokens: a request that finds any left may take all it needs and is not throttled.
    assert!(strict.take(20) && strict.take(5));
    assert_eq!(strict.throttle_ms(), 0);
    assert!(!strict.take(1));
    assert_eq!(strict.throttle_ms(), 1500);
    fixture.advance(600);
    assert_eq!(
        strict.throttle_ms(),
        900,
        "the throttle time decreases with time"
    );
    let permissive = request(false);
    assert!(permissive.take(1));
    assert_eq!(permissive.throttle_ms(), 1400);
    fixture.advance(1400);
    let next = request(true);
    assert!(next.take(1), "refilled to zero");
    assert_eq!((next.throttle_ms(), permissive.throttle_ms()), (0, 0));
}

#[test]
fn connection_rate_is_limited_per_address() {
    let mut fixture = Fixture::new();
    let ip: IpAddr = "10.0.0.1".parse().unwrap();
    assert_eq!(fixture.quotas.connection_opened(ip), None);
    fixture.set(
        ("ip", Some("10.0.0.1")),
        "connection_creation_rate",
        Some(2.9),
    );
    let opened = |ip| fixture.quotas.connection_opened(ip);
    for _ in 0..20 {
        assert_eq!(opened(ip), None);
    }
    // The 21st at 2 per second comes half a second too early. It is rejected and not counted.
    let wait = Some(Duration::from_millis(500));
    assert_eq!((opened(ip), opened(ip)), (wait, wait));
    assert_eq!(opened("10.0.0.2".parse().unwrap()), None);
    fixture.advance(11_000);
    assert_eq!(opened(ip), None);
    fixture.set(("ip", Some("10.0.0.1")), "connection_creation_rate", None);
    assert_eq!(lock(&fixture.quotas.connections).iter_mut().count(), 0);
}

#[test]
fn busiest_entities_are_exported_with_rate_and_throttle_time() {
    use ottla_telemetry::{Collect, Page};
    let mut fixture = Fixture::new();
    fixture.set(("client-id", None), "producer_byte_rate", Some(100.0));
    for number in 0..150 {
        let client_id = format!("c{number}");
        let client = QuotaClient {
            user: "ANONYMOUS",
            client_id: &client_id,
        };
        let limit = fixture.quotas.limit(QuotaKind::Produce, &client).unwrap();
        fixture.quotas.record(&limit, 10.0 * f64::from(number), 0);
        fixture.quotas.throttled(
            QuotaKind::Produce,
            &client,
            Duration::from_millis(number as u64),
        );
    }
    let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
    fixture.quotas.collect(&mut page);
    let text = page.finish();
    let labels = "{resource=\"Produce\",user=\"\",clientId=\"c149\"}";
    for line in [
        format!("kafka_server_quota_byte_rate{labels} 149"),
        format!("kafka_server_quota_throttle_time{labels} 149"),
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\n{text}");
    }
    assert_eq!(text.matches("kafka_server_quota_byte_rate{").count(), 100);
}
