//! Metrics of clients, which clients push to the broker (KIP-714, `ClientMetricsManager`). `/metrics` shows the latest
//! value of each until the client stops pushing.
//!
//! Clients, series and their attributes are limited. What is beyond that is dropped and counted.

use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_storage::lock::lock;
use uuid::Uuid;

use super::page::ClientLabels;
use super::{Collect, Name, Page};

mod otlp;
pub mod subscription;

use otlp::{DataPoint, MAX_ATTRIBUTES, Malformed};
use subscription::{ClientAttributes, Requested};

/// Maximum number of clients (`ClientMetricsManager.CACHE_MAX_SIZE`).
const MAX_CLIENTS: usize = 16_384;
/// Maximum number of series of one client.
const MAX_SERIES_PER_CLIENT: usize = 1_000;
/// Maximum number of series of all clients.
const MAX_SERIES: usize = 20_000;
/// Maximum length of the name and all attributes of a series, bytes.
const MAX_SERIES_LEN: usize = 2_048;
/// A client is forgotten after this time, or after three intervals if that is longer.
const MIN_EXPIRY: Duration = Duration::from_secs(60);

/// The clients that have asked for subscriptions, and the metrics they have pushed.
#[derive(Debug, Default)]
pub struct ClientMetrics(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    clients: HashMap<Uuid, Client>,
    series: usize,
    dropped: u64,
}

/// A client, by its instance id.
#[derive(Debug)]
struct Client {
    client_id: String,
    subscription_id: i32,
    interval: Duration,
    /// Times of the last requests.
    last_get: Option<Duration>,
    last_push: Option<Duration>,
    last_error: Option<ResponseError>,
    expires: Duration,
    is_terminating: bool,
    series: BTreeMap<Series, f64>,
}

/// Metric name and attributes.
type Series = (String, ClientLabels);

/// A push, without its metrics.
#[derive(Clone, Copy, Debug)]
pub struct Push {
    /// Id of the client.
    pub client: Uuid,
    /// The subscription that it answers.
    pub subscription_id: i32,
    /// The client is closing and will not push again.
    pub is_terminating: bool,
}

impl ClientMetrics {
    /// Register a client that asks for its subscription at the time `now`.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED if the client asks again before its interval has passed, without a reason.
    pub fn subscribe(
        &self,
        client: &ClientAttributes,
        requested: &Requested,
        now: Duration,
    ) -> Result<(), ResponseError> {
        let mut state = lock(&self.0);
        let client = state.client(client, requested, now)?;
        let last = client.last_get.max(client.last_push);
        let is_early = last.is_some_and(|last| now < last + client.interval);
        let has_reason = matches!(
            client.last_error.take(),
            Some(ResponseError::UnknownSubscriptionId | ResponseError::UnsupportedCompressionType)
        );
        if is_early && !has_reason {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        if !is_early {
            client.last_get = Some(now);
        }
        Ok(())
    }

    /// Check a push that arrives at the time `now`.
    ///
    /// # Errors
    /// The push must not be read: the client has closed before, pushes too often, or answers an old subscription.
    pub fn accept(
        &self,
        push: Push,
        client: &ClientAttributes,
        requested: &Requested,
        now: Duration,
    ) -> Result<(), ResponseError> {
        let mut state = lock(&self.0);
        let client = state.client(client, requested, now)?;
        let checked = client.check(push, now);
        client.last_error = checked.err();
        // A client whose last push is refused may send it again (KAFKA-20898).
        client.is_terminating |= push.is_terminating && checked.is_ok();
        checked
    }

    /// Remember why a push was refused after [`Self::accept`].
    pub fn refused(&self, client: Uuid, error: ResponseError) {
        if let Some(client) = lock(&self.0).clients.get_mut(&client) {
            client.last_error = Some(error);
        }
    }

    /// Store the metrics of an accepted push.
    ///
    /// # Errors
    /// The data is malformed.
    pub fn store(&self, client: Uuid, data: &[u8]) -> Result<(), Malformed> {
        let mut points = Vec::new();
        let mut too_many = 0;
        otlp::read(data, |point| {
            let texts = point
                .attributes
                .iter()
                .map(|(key, value)| key.len() + value.len());
            let is_small = point.attributes.len() <= MAX_ATTRIBUTES
                && point.metric.len() + texts.sum::<usize>() <= MAX_SERIES_LEN;
            match is_small && points.len() < MAX_SERIES_PER_CLIENT {
                true => points.push(point),
                false => too_many += 1,
            }
        })?;
        let mut state = lock(&self.0);
        state.dropped += too_many;
        points
            .into_iter()
            .for_each(|point| state.put(client, point));
        Ok(())
    }
}

impl State {
    /// The client, which is created if it is new.
    fn client(
        &mut self,
        attributes: &ClientAttributes,
        requested: &Requested,
        now: Duration,
    ) -> Result<&mut Client, ResponseError> {
        let id = attributes.instance_id;
        if !self.clients.contains_key(&id) && self.clients.len() >= MAX_CLIENTS {
            self.remove_expired(now);
            if self.clients.len() >= MAX_CLIENTS {
                return Err(ResponseError::ThrottlingQuotaExceeded);
            }
        }
        let client = self.clients.entry(id).or_insert_with(|| Client {
            client_id: attributes.client_id.clone(),
            subscription_id: 0,
            interval: Duration::ZERO,
            last_get: None,
            last_push: None,
            last_error: None,
            expires: now,
            is_terminating: false,
            series: BTreeMap::new(),
        });
        let interval = u64::try_from(requested.interval_ms).unwrap_or(0);
        client.interval = Duration::from_millis(interval);
        client.subscription_id = requested.id(id);
        client.expires = now + MIN_EXPIRY.max(client.interval * 3);
        Ok(client)
    }

    fn put(&mut self, client: Uuid, point: DataPoint) {
        let Some(client) = self.clients.get_mut(&client) else {
            return;
        };
        let labels = ClientLabels::new(Name::ClientMetric, point.attributes);
        let series = (point.metric, labels);
        let is_full = self.series >= MAX_SERIES || client.series.len() >= MAX_SERIES_PER_CLIENT;
        match client.series.get_mut(&series) {
            Some(value) if point.is_delta => *value += point.value,
            Some(value) => *value = point.value,
            None if is_full => self.dropped += 1,
            None => {
                client.series.insert(series, point.value);
                self.series += 1;
            }
        }
    }

    fn remove_expired(&mut self, now: Duration) {
        self.clients.retain(|_, client| client.expires > now);
        let series = self.clients.values().map(|client| client.series.len());
        self.series = series.sum();
    }
}

impl Client {
    fn check(&mut self, push: Push, now: Duration) -> Result<(), ResponseError> {
        if self.is_terminating {
            return Err(ResponseError::InvalidRequest);
        }
        let is_first = self.last_get > self.last_push;
        let is_due = is_first
            || self
                .last_push
                .is_none_or(|last| now >= last + self.interval);
        if is_due {
            self.last_push = Some(now);
        } else if !push.is_terminating {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        match push.subscription_id == self.subscription_id {
            true => Ok(()),
            false => Err(ResponseError::UnknownSubscriptionId),
        }
    }
}

impl Collect for ClientMetrics {
    fn collect(&self, page: &mut Page) {
        let mut state = lock(&self.0);
        state.remove_expired(page.monotonic);
        page.integer(Name::ClientMetricsClients, &[], state.clients.len() as u64);
        page.integer(Name::ClientMetricsDropped, &[], state.dropped);
        for (limit, used, capacity) in [
            ("client_metrics_clients", state.clients.len(), MAX_CLIENTS),
            ("client_metrics_series", state.series, MAX_SERIES),
        ] {
            super::LimitUsage { used, capacity }.write(limit, page);
        }
        for (id, client) in &state.clients {
            let id = TopicId(*id).to_string();
            for ((metric, attributes), value) in &client.series {
                let labels = [&*client.client_id, &*id, &**metric];
                page.float_with(Name::ClientMetric, &labels, attributes, *value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ottla_protocol::ids::Timestamp;

    use super::*;
    use ResponseError::{InvalidRequest, ThrottlingQuotaExceeded, UnknownSubscriptionId};

    const ID: Uuid = Uuid::from_u128(1);

    fn client(id: Uuid) -> ClientAttributes {
        ClientAttributes {
            instance_id: id,
            client_id: "app".to_owned(),
            ..Default::default()
        }
    }

    fn requested(interval_ms: i32) -> Requested {
        Requested {
            metrics: BTreeSet::from(["*".to_owned()]),
            interval_ms,
        }
    }

    fn push(interval_ms: i32) -> Push {
        Push {
            client: ID,
            subscription_id: requested(interval_ms).id(ID),
            is_terminating: false,
        }
    }

    #[test]
    fn clients_push_at_their_interval() {
        let metrics = ClientMetrics::default();
        let at = Duration::from_secs;
        let subscribe = |now| metrics.subscribe(&client(ID), &requested(10_000), at(now));
        let accept = |push, now| metrics.accept(push, &client(ID), &requested(10_000), at(now));
        assert_eq!(subscribe(0), Ok(()));
        assert_eq!(subscribe(1), Err(ThrottlingQuotaExceeded));
        assert_eq!(accept(push(10_000), 2), Ok(()));
        assert_eq!(accept(push(10_000), 3), Err(ThrottlingQuotaExceeded));
        assert_eq!(accept(push(5_000), 12), Err(UnknownSubscriptionId));
        assert_eq!(subscribe(13), Ok(()), "asks for the new subscription");
        let last = Push {
            is_terminating: true,
            ..push(10_000)
        };
        let outdated = Push {
            is_terminating: true,
            ..push(5_000)
        };
        assert_eq!(accept(outdated, 14), Err(UnknownSubscriptionId));
        assert_eq!(accept(last, 14), Ok(()));
        for now in [40, 60] {
            assert_eq!(accept(push(10_000), now), Err(InvalidRequest));
        }
    }

    fn page(metrics: &ClientMetrics, now: u64) -> String {
        let mut page = Page::new(Duration::from_secs(now), Timestamp(0), true);
        metrics.collect(&mut page);
        page.finish()
    }

    #[test]
    fn the_latest_values_are_shown_until_the_client_is_gone() {
        let metrics = ClientMetrics::default();
        metrics
            .subscribe(&client(ID), &requested(10_000), Duration::ZERO)
            .unwrap();
        for (value, temporality) in [(1.0, 2), (2.0, 2), (0.5, 1)] {
            let data = otlp::tests::push("a.b", ("node-id", "7"), value, temporality);
            metrics.store(ID, &data).unwrap();
        }
        let series = format!(
            "ottla_client_metric{{client_id=\"app\",client_instance_id=\"{}\",metric=\"a.b\",node_id=\"7\"}} 2.5",
            TopicId(ID)
        );
        let text = page(&metrics, 1);
        assert!(text.lines().any(|line| line == series), "{text}");
        assert!(!page(&metrics, 61).contains("a.b"));
    }

    #[test]
    fn attributes_become_labels_that_prometheus_accepts() {
        let labels = |attributes: &[(&str, &str)]| {
            let metrics = ClientMetrics::default();
            metrics
                .subscribe(&client(ID), &requested(10_000), Duration::ZERO)
                .unwrap();
            for attribute in attributes {
                let data = otlp::tests::push("m", *attribute, 1.0, 2);
                metrics.store(ID, &data).unwrap();
            }
            let text = page(&metrics, 1);
            let series = text
                .lines()
                .filter_map(|line| line.split_once("metric=\"m\""));
            series.map(|(_, rest)| rest).collect::<String>()
        };
        for (name, label) in [
            ("__name__", "key___name__"),
            ("..name..", "key___name__"),
            ("\u{e4}\u{f6}", "key___"),
            ("le", "key_le"),
            ("quantile", "key_quantile"),
            ("1st", "_1st"),
        ] {
            assert_eq!(labels(&[(name, "v")]), format!(",{label}=\"v\"}} 1"));
        }
        // Prometheus would see each of these as one series that occurs several times.
        assert_eq!(labels(&[("a.b", "v"), ("a-b", "v")]), ",a_b=\"v\"} 1");
        assert_eq!(labels(&[("a", ""), ("", "v"), ("client.id", "v")]), "} 1");
    }

    #[test]
    fn the_number_of_series_is_limited() {
        let metrics = ClientMetrics::default();
        let clients = (MAX_SERIES / MAX_SERIES_PER_CLIENT) as u128 + 1;
        for id in (1..=clients).map(Uuid::from_u128) {
            metrics
                .subscribe(&client(id), &requested(10_000), Duration::ZERO)
                .unwrap();
            for series in 0..=MAX_SERIES_PER_CLIENT {
                let data = otlp::tests::push("a", ("n", &series.to_string()), 1.0, 2);
                metrics.store(id, &data).unwrap();
            }
        }
        let text = page(&metrics, 1);
        let series = text
            .lines()
            .filter(|line| line.starts_with("ottla_client_metric{"));
        assert_eq!(series.count(), MAX_SERIES);
        let dropped = clients as usize + MAX_SERIES_PER_CLIENT;
        let line = format!("ottla_client_metrics_dropped_total {dropped}");
        assert!(text.lines().any(|found| found == line), "{line}");
    }
}
