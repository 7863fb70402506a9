//! What a request may see: nothing that the Kafka listeners would refuse the same client, unless it has a login of the
//! operator. Its address and headers prove nothing, because a proxy on this machine looks like a local user.
//!
//! The users of the console are not decided here. They are Kafka principals, and ACLs apply to them.

use hyper::header::HeaderMap;
use ottla_config::BrokerConfig;

const TURNED_OFF: &str = "Records are turned off by ottla.http.records.enable=false.";
const NEEDS_TOKEN: &str =
    "Open the URL with the token that the node has printed at startup, or set ottla.http.password.";
const NEEDS_PASSWORD: &str = "Set ottla.http.password, and log in with it.";
const BYPASSES_ACLS: &str = "This broker is secured, so read records as a Kafka user: with ottla consume, or in the console \
    (ottla.http.console.enable=true). With ottla.http.records.enable=true, ottla.http.password opens all records instead, \
    regardless of ACLs.";
const FOREIGN_PAGE: &str = "Another web page cannot load records. Open this address itself.";

/// What a request has proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Credential {
    /// Nothing, or a wrong token or password.
    None,
    /// The token that the node has printed.
    Token,
    /// `ottla.http.password`.
    Password,
}

/// What a request may see. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    /// Whether the node is alive and ready.
    Probes,
    /// The version, and the metrics that name no topic, group, user or client.
    Totals,
    /// The status pages, all metrics, and the configuration.
    Names,
    /// Records, their schemas, and the principals of clients.
    Records,
}

impl Access {
    pub(super) fn from_config(config: &BrokerConfig, credential: Credential) -> Self {
        let is_asked_for = config.ottla.ottla_http_records_enable == Some(true);
        match credential {
            Credential::None if config.ottla.ottla_http_password.is_some() => Self::Probes,
            Credential::None if config.is_secured() => Self::Totals,
            // Not with the token, which everybody has who reads the log.
            Credential::Password if is_asked_for => Self::Records,
            Credential::Token | Credential::Password
                if config.shows_records() && !config.is_secured() =>
            {
                Self::Records
            }
            _ => Self::Names,
        }
    }

    /// How to get this level.
    pub(super) fn advice(self, config: &BrokerConfig) -> &'static str {
        match self {
            Self::Records if !config.shows_records() => TURNED_OFF,
            Self::Records if config.is_secured() => BYPASSES_ACLS,
            _ if config.uses_http_token() => NEEDS_TOKEN,
            _ => NEEDS_PASSWORD,
        }
    }
}

/// Why a request gets no records, whoever has sent it.
pub(crate) fn refusal_of_records(
    config: &BrokerConfig,
    headers: &HeaderMap,
) -> Option<&'static str> {
    if !config.shows_records() {
        return Some(TURNED_OFF);
    }
    // It could not read the response, but measure how long a search takes.
    is_of_foreign_page(headers).then_some(FOREIGN_PAGE)
}

/// Whether another web page loads this in the background.
pub(crate) fn is_of_foreign_page(headers: &HeaderMap) -> bool {
    let differs = |name: &str, values: &[&str]| {
        let value = headers.get(name);
        value.is_some_and(|value| !values.iter().any(|one| value.as_bytes() == one.as_bytes()))
    };
    differs("sec-fetch-site", &["same-origin", "none"]) && differs("sec-fetch-dest", &["document"])
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::Access::{Names, Probes, Records, Totals};
    use super::*;

    /// What a request gets without a login, with the token, with the password, and with that if records are enabled.
    fn levels(settings: &[(&str, &str)]) -> [Access; 4] {
        let password = ("ottla.http.password", "secret");
        let enabled = ("ottla.http.records.enable", "true");
        [
            (&[enabled][..], Credential::None),
            (&[enabled], Credential::Token),
            (&[password], Credential::Password),
            (&[password, enabled], Credential::Password),
        ]
        .map(|(more, credential)| {
            let config = BrokerConfig::with_overrides(settings.iter().chain(more).copied());
            Access::from_config(&config.unwrap(), credential)
        })
    }

    #[test]
    fn every_protection_of_the_kafka_listeners_closes_the_pages() {
        let tls = ("listeners", "SSL://127.0.0.1:1");
        let between = ("security.inter.broker.protocol", "SSL");
        let reachable = ("ottla.http.listener", ":9404");
        for open in [
            &[][..],
            &[tls, between],
            &[reachable, ("listeners", "PLAINTEXT://:1")],
        ] {
            assert_eq!(levels(open), [Names, Records, Records, Records], "{open:?}");
        }
        let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        for secured in [
            &[("authorizer.class.name", authorizer)][..],
            &[tls, between, ("ssl.client.auth", "required")],
            &[
                tls,
                between,
                ("listener.name.ssl.ssl.client.auth", "requested"),
            ],
            &[
                ("listeners", "PLAINTEXT://:1,SASL_PLAINTEXT://:2"),
                ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ],
            &[reachable, ("listeners", "PLAINTEXT://127.0.0.1:1")],
        ] {
            assert_eq!(
                levels(secured),
                [Totals, Names, Names, Records],
                "{secured:?}"
            );
        }
        let config = BrokerConfig::with_overrides([("ottla.http.password", "secret")]).unwrap();
        assert_eq!(Access::from_config(&config, Credential::None), Probes);
    }

    #[test]
    fn foreign_pages_load_no_records() {
        for (target, expected) in [("document", None), ("image", Some(FOREIGN_PAGE))] {
            let mut headers = HeaderMap::new();
            headers.insert("sec-fetch-site", HeaderValue::from_static("cross-site"));
            headers.insert("sec-fetch-dest", HeaderValue::from_static(target));
            assert_eq!(
                refusal_of_records(&BrokerConfig::default(), &headers),
                expected
            );
        }
    }
}
