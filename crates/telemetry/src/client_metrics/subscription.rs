//! Subscriptions: which metrics the broker requests from which clients.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use ottla_config::client_metrics::{CLIENT_METRICS_KEYS, ClientMetricsConfig};
use ottla_runtime::expression;
use uuid::Uuid;

/// Subscribes to all metrics.
const ALL: &str = "*";
/// Time between two pushes if no subscription matches, ms.
const DEFAULT_INTERVAL_MS: i32 = 300_000;
const INTERVAL_MS: std::ops::RangeInclusive<i32> = 100..=3_600_000;

/// What a subscription can match (`ClientMetricsInstanceMetadata`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientAttributes {
    /// Id that the broker has given to the client.
    pub instance_id: Uuid,
    /// `client.id`.
    pub client_id: String,
    /// Name of the client library, if known.
    pub software_name: Option<String>,
    /// Its version.
    pub software_version: Option<String>,
    /// The client's address.
    pub source_address: String,
    /// The client's port.
    pub source_port: String,
}

/// Why configs are no valid subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InvalidSubscription {
    /// INVALID_REQUEST.
    Request(String),
    /// INVALID_CONFIG.
    Config(String),
}

/// What a client is asked to push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requested {
    /// Prefixes of metric names; `*` for all.
    pub metrics: BTreeSet<String>,
    /// Time between two pushes, ms.
    pub interval_ms: i32,
}

impl ClientAttributes {
    /// The value of an attribute that a subscription matches. `Err` if there is no such attribute.
    fn get(&self, name: &str) -> Result<Option<String>, ()> {
        Ok(match name {
            "client_instance_id" => {
                Some(ottla_protocol::ids::TopicId(self.instance_id).to_string())
            }
            "client_id" => Some(self.client_id.clone()),
            "client_software_name" => self.software_name.clone(),
            "client_software_version" => self.software_version.clone(),
            "client_source_address" => Some(self.source_address.clone()),
            "client_source_port" => Some(self.source_port.clone()),
            _ => return Err(()),
        })
    }
}

/// Validate the configs of a subscription (`ClientMetricsConfigs.validate`).
///
/// # Errors
/// Describes the first mistake.
pub fn validate(name: &str, configs: &BTreeMap<String, String>) -> Result<(), InvalidSubscription> {
    let request = |message: String| Err(InvalidSubscription::Request(message));
    if name.is_empty() {
        return request("Subscription name can't be empty".to_owned());
    }
    let is_known = |name: &&String| CLIENT_METRICS_KEYS.iter().any(|key| key.name == **name);
    if let Some(unknown) = configs.keys().find(|name| !is_known(name)) {
        return request(format!("Unknown client metrics configuration: {unknown}"));
    }
    let config = parse(configs).map_err(InvalidSubscription::Config)?;
    if !INTERVAL_MS.contains(&config.interval_ms) {
        return request(format!(
            "Invalid value {} for interval.ms, interval must be between 100 and 3600000 (1 hour)",
            config.interval_ms
        ));
    }
    for pattern in &config.matching {
        let valid = split(pattern).is_some_and(|(attribute, expression)| {
            ClientAttributes::default().get(attribute).is_ok()
                && expression::check(expression).is_ok()
        });
        if !valid {
            let message = format!("Illegal client matching pattern: {pattern}");
            return Err(InvalidSubscription::Config(message));
        }
    }
    Ok(())
}

fn parse(configs: &BTreeMap<String, String>) -> Result<ClientMetricsConfig, String> {
    let values = configs.iter().map(|(name, text)| (&**name, &**text));
    ClientMetricsConfig::parse(values).map_err(|error| error.to_string())
}

fn split(pattern: &str) -> Option<(&str, &str)> {
    let (attribute, expression) = pattern.split_once('=')?;
    let is_pair = !expression.is_empty() && !expression.contains('=');
    is_pair.then_some((attribute.trim(), expression.trim()))
}

fn matches(config: &ClientMetricsConfig, client: &ClientAttributes) -> bool {
    config.matching.iter().all(|pattern| {
        let Some((attribute, expression)) = split(pattern) else {
            return false;
        };
        let value = client.get(attribute).ok().flatten();
        value.is_some_and(|value| {
            expression::matching(expression, &[value]).is_ok_and(|found| !found.is_empty())
        })
    })
}

impl Requested {
    /// What all subscriptions together request from a client: the metrics of each that matches, at the shortest
    /// interval.
    pub fn for_client<'a>(
        client: &ClientAttributes,
        subscriptions: impl Iterator<Item = &'a BTreeMap<String, String>>,
    ) -> Self {
        let mut requested = Self {
            metrics: BTreeSet::new(),
            interval_ms: DEFAULT_INTERVAL_MS,
        };
        let configs = subscriptions.filter_map(|configs| parse(configs).ok());
        for config in configs.filter(|config| matches(config, client)) {
            requested.interval_ms = requested.interval_ms.min(config.interval_ms);
            requested.metrics.extend(config.metrics);
        }
        if requested.metrics.contains(ALL) {
            requested.metrics = BTreeSet::from([ALL.to_owned()]);
        }
        requested
    }

    /// Changes with everything that is requested.
    pub fn id(&self, client: Uuid) -> i32 {
        let mut hasher = DefaultHasher::new();
        (&self.metrics, self.interval_ms, client).hash(&mut hasher);
        hasher.finish() as i32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        pairs.iter().map(owned).collect()
    }

    #[test]
    fn subscriptions_are_combined_for_each_client() {
        let producers = configs(&[
            ("metrics", "org.apache.kafka.producer."),
            ("interval.ms", "5000"),
            (
                "match",
                "client_id=app-.*,client_software_name=apache-kafka-java",
            ),
        ]);
        let nodes = configs(&[(
            "metrics",
            "org.apache.kafka.consumer.,org.apache.kafka.node.",
        )]);
        let all = configs(&[("metrics", "*"), ("match", "client_source_address=10\\..*")]);
        let client = |client_id: &str, source_address: &str| ClientAttributes {
            client_id: client_id.to_owned(),
            source_address: source_address.to_owned(),
            software_name: Some("apache-kafka-java".to_owned()),
            ..Default::default()
        };
        let found = |client| Requested::for_client(&client, [&producers, &nodes, &all].into_iter());
        let requested = found(client("app-1", "192.0.2.1"));
        assert_eq!((requested.metrics.len(), requested.interval_ms), (3, 5_000));
        let requested = found(client("other", "192.0.2.1"));
        assert_eq!(
            (requested.metrics.len(), requested.interval_ms),
            (2, 300_000)
        );
        let everything = found(client("other", "10.0.0.1"));
        assert_eq!(everything.metrics, BTreeSet::from(["*".to_owned()]));
        let id = Uuid::from_u128(1);
        assert_ne!(requested.id(id), everything.id(id));
    }

    #[test]
    fn invalid_subscriptions_are_rejected() {
        use InvalidSubscription::{Config, Request};
        let check = |name, pairs: &[_]| validate(name, &configs(pairs)).err();
        let pattern = |pattern: &str| {
            Some(Config(format!(
                "Illegal client matching pattern: {pattern}"
            )))
        };
        assert_eq!(
            check("s", &[("metrics", "a,b"), ("interval.ms", "100")]),
            None
        );
        let message = "Subscription name can't be empty";
        assert_eq!(check("", &[]), Some(Request(message.to_owned())));
        let message = "Unknown client metrics configuration: metric";
        assert_eq!(
            check("s", &[("metric", "a")]),
            Some(Request(message.to_owned()))
        );
        let message =
            "Invalid value 99 for interval.ms, interval must be between 100 and 3600000 (1 hour)";
        assert_eq!(
            check("s", &[("interval.ms", "99")]),
            Some(Request(message.to_owned()))
        );
        for bad in [
            "client_id",
            "client_id=",
            "name=a",
            "client_id=[",
            "client_id=a=b",
        ] {
            assert_eq!(check("s", &[("match", bad)]), pattern(bad));
        }
    }
}
