use super::*;
use futures_util::FutureExt;
use tokio::time::{Duration, Instant};

const TWO_LISTENERS: [(&str, &str); 2] = [
    ("listeners", "PLAINTEXT://:9092,OUTSIDE://:9093"),
    (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT",
    ),
];

struct Broker(Arc<ConnectionSlots>);

impl Broker {
    fn new(overrides: &[(&str, &str)]) -> Self {
        let all = TWO_LISTENERS.iter().chain(overrides).copied();
        let config = Arc::new(BrokerConfig::with_overrides(all).unwrap());
        Self(Arc::new(ConnectionSlots::new(&config)))
    }

    /// Return `None` when the connection has to wait.
    fn connect(&self, listener: &str, ip: &str) -> Option<Result<Slot, TooManyConnections>> {
        self.connect_as(listener, ip, &handle(0))
    }

    fn connect_as(
        &self,
        listener: &str,
        ip: &str,
        handle: &Arc<ConnectionHandle>,
    ) -> Option<Result<Slot, TooManyConnections>> {
        let ip = ip.parse().unwrap();
        (self.0.take(&listener.into(), ip, handle, |_| ())).now_or_never()
    }
}

fn handle(last_used: u64) -> Arc<ConnectionHandle> {
    static START: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    let handle = ConnectionHandle::new(*START);
    handle.used(*START + Duration::from_secs(last_used));
    Arc::new(handle)
}

#[tokio::test]
async fn a_new_connection_waits_until_another_closes() {
    let broker = Broker::new(&[("max.connections", "2")]);
    let first = broker.connect("OUTSIDE", "10.0.0.1").unwrap().unwrap();
    let _second = broker.connect("OUTSIDE", "10.0.0.1").unwrap().unwrap();
    let slots = Arc::clone(&broker.0);
    let waited = Arc::new(Notify::new());
    let waiting = tokio::spawn({
        let waited = Arc::clone(&waited);
        async move {
            let ip = "10.0.0.2".parse().unwrap();
            let tell = |_| waited.notify_one();
            (slots.take(&"OUTSIDE".into(), ip, &handle(0), tell)).await
        }
    });
    waited.notified().await;
    drop(first);
    let third = waiting.await.unwrap().unwrap();
    assert!(broker.connect("OUTSIDE", "10.0.0.3").is_none());
    drop(third);
    assert!(broker.connect("OUTSIDE", "10.0.0.3").is_some());
}

#[tokio::test]
async fn an_address_with_too_many_connections_is_refused_at_once() {
    let broker = Broker::new(&[
        ("max.connections", "4"),
        ("max.connections.per.ip", "1"),
        ("max.connections.per.ip.overrides", "10.0.0.1:2"),
    ]);
    let connect = |ip| broker.connect("OUTSIDE", ip).unwrap();
    let mut held = vec![connect("10.0.0.1").unwrap()];
    held.push(connect("::ffff:10.0.0.1").unwrap());
    held.push(connect("10.0.0.2").unwrap());
    let refused = connect("10.0.0.1").unwrap_err();
    assert!(refused.to_string().contains("10.0.0.1 already has 2"));
    held.push(connect("10.0.0.3").unwrap());
    // This also applies when the broker is at its limit.
    assert!(connect("10.0.0.2").is_err());
    assert!(broker.connect("OUTSIDE", "10.0.0.4").is_none());
    held.clear();
    assert!(connect("10.0.0.1").is_ok());
}

#[tokio::test]
async fn a_listener_has_a_limit_of_its_own() {
    let broker = Broker::new(&[("listener.name.outside.max.connections", "1")]);
    let _held = broker.connect("OUTSIDE", "10.0.0.1").unwrap().unwrap();
    assert!(broker.connect("OUTSIDE", "10.0.0.1").is_none());
    assert!(broker.connect("PLAINTEXT", "10.0.0.1").is_some());
}

#[tokio::test]
async fn the_inter_broker_listener_evicts_the_least_recently_used() {
    let broker = Broker::new(&[("max.connections", "3")]);
    let clients = [5, 2, 9].map(handle);
    let _held: Vec<_> = clients
        .iter()
        .map(|client| broker.connect_as("OUTSIDE", "10.0.0.1", client))
        .collect();
    let evicted = || clients.each_ref().map(|client| client.is_evicted());
    let first = broker.connect("PLAINTEXT", "10.0.0.9").unwrap();
    assert_eq!(evicted(), [false, true, false]);
    let second = broker.connect("PLAINTEXT", "10.0.0.9").unwrap();
    assert_eq!(evicted(), [true, true, false]);
    assert!(first.is_ok() && second.is_ok());
}

#[tokio::test]
async fn only_the_inter_broker_listener_takes_the_descriptors_of_others() {
    let broker = Broker::new(&[("listener.name.outside.max.connections", "4")]);
    let (inside, outside) = (handle(0), handle(1));
    let _inside = broker.connect_as("PLAINTEXT", "10.0.0.1", &inside);
    let _outside = broker.connect_as("OUTSIDE", "10.0.0.2", &outside);
    let usage = broker.0.usage();
    assert_eq!((usage.used, usage.capacity), (1, 4));
    assert!(!broker.0.make_room_for(&"OUTSIDE".into()) && !inside.is_evicted());
    assert!(broker.0.make_room_for(&"PLAINTEXT".into()) && outside.is_evicted());
    assert!(!broker.0.make_room_for(&"PLAINTEXT".into()));
}
