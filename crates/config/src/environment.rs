//! Maps environment variables to properties, by the rules of Kafka's container images.
//!
//! `KAFKA_LOG_RETENTION_HOURS` is `log.retention.hours`: the prefix is removed, the rest is lower-cased, `___` becomes
//! `-`, `__` becomes `_` and `_` becomes `.` (`KafkaDockerWrapper`). Bitnami's image uses the prefix `KAFKA_CFG_`; if a
//! key is set with both prefixes, the one without `CFG_` wins, as in that image. `CLUSTER_ID`, which has no prefix in
//! any image, is `ottla.cluster.id`.
//!
//! All three images write the values into a properties file as they are, so that a backslash begins an escape.
//!
//! `OTTLA_DEFAULT_*` variables have their names by the same rules, no escapes, and the lowest precedence: images and
//! packages set their defaults with them.

use ottla_text::properties as file;

use super::foreign_variables::is_foreign;
use super::startup_topics;
use crate::key_name;

/// Bitnami's names for the cluster id. Unlike `CLUSTER_ID` they apply to new data directories only.
pub const NEW_CLUSTER_ID: [&str; 2] = ["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// The variable of the image `wurstmeister/kafka` for `ottla.create.topics`.
const CREATE_TOPICS: &str = "KAFKA_CREATE_TOPICS";
/// Each character of its value separates the topics in [`CREATE_TOPICS`].
const TOPIC_SEPARATORS: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";

/// Prefix of the variables with an image's defaults.
const IMAGE_PREFIX: &str = "OTTLA_DEFAULT_";

/// A variable and the property that it sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FromEnvironment {
    /// The name of the variable.
    pub variable: String,
    /// The key of the property.
    pub key: String,
    /// The value.
    pub value: String,
}

/// The properties set by `OTTLA_DEFAULT_*` variables.
pub(crate) fn image_defaults<'a>(
    variables: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Vec<FromEnvironment> {
    let mut found: Vec<_> = variables
        .into_iter()
        .filter_map(|(variable, value)| {
            Some(FromEnvironment {
                variable: variable.to_owned(),
                key: key_of(variable.strip_prefix(IMAGE_PREFIX)?),
                value: value.to_owned(),
            })
        })
        .collect();
    found.sort_by(|a, b| a.variable.cmp(&b.variable));
    found
}

/// The properties set by `KAFKA_*` variables and `CLUSTER_ID`. If a key occurs twice, the last one wins.
///
/// Variables that are not broker configuration are skipped. As in Kafka's images, `listeners` is derived from
/// `KAFKA_ADVERTISED_LISTENERS` if only that is set, and an empty value of either counts as not set.
pub fn properties<'a>(
    variables: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Vec<FromEnvironment> {
    let variables: Vec<_> = variables.into_iter().collect();
    let separators = variables.iter().find(|(name, _)| *name == TOPIC_SEPARATORS);
    let is_separator = |next: char| separators.is_some_and(|(_, all)| all.contains(next));
    let mut found: Vec<_> = variables
        .iter()
        .filter_map(|&(name, value)| match name {
            TOPIC_SEPARATORS => None,
            CREATE_TOPICS => property(name, &value.replace(is_separator, ";")),
            _ => property(name, value),
        })
        .filter(|property| {
            let is_list = matches!(&*property.key, "listeners" | "advertised.listeners");
            !(is_list && property.value.trim().is_empty())
        })
        .collect();
    choose_secret_files(&mut found);
    found.sort_by_key(|property| (rank(&property.variable), property.variable.clone()));
    if let Some(listeners) = derived_listeners(&found) {
        found.push(listeners);
    }
    found
}

/// A value as a properties file gives it back: a backslash continues a line or begins an escape. Other lines, which
/// would become keys of their own there, stay in the value.
pub(super) fn unescape(value: &str) -> Result<String, String> {
    if !value.contains('\\') {
        return Ok(value.to_owned());
    }
    let (mut line, mut is_escaped) = (String::from("key="), false);
    for next in value.replace("\r\n", "\n").chars() {
        match next {
            '\n' | '\r' if !is_escaped => line.push_str("\\n"),
            next => line.push(next),
        }
        is_escaped = next == '\\' && !is_escaped;
    }
    let entries = file::parse_str(&line);
    let entries = entries.map_err(
        |_| "\\u must be followed by four hexadecimal digits; a backslash is written \\\\",
    )?;
    Ok(entries.into_iter().map(|entry| entry.value).collect())
}

/// Whether the value of this variable is the name of a file with a password.
pub(super) fn names_credentials(variable: &str) -> bool {
    is_secret_file(variable) && variable.ends_with("_CREDENTIALS")
}

fn is_secret_file(variable: &str) -> bool {
    let name = variable.strip_prefix("KAFKA_");
    name.is_some_and(|name| secret_file(name, "").is_some())
}

/// Decides between `*_FILENAME` or `*_CREDENTIALS` and the variable of the key itself. The images take the former if
/// the name of an advertised listener ends with `SSL`, for the truststore only if clients are asked for certificates.
fn choose_secret_files(found: &mut Vec<FromEnvironment>) {
    let has = |key: &str, text: &str| {
        found
            .iter()
            .any(|one| one.key == key && one.value.contains(text))
    };
    let (has_tls, asks_clients) = (
        has(key_name!("advertised.listeners"), "SSL://"),
        has(key_name!("ssl.client.auth"), "requ"),
    );
    let all = found.clone();
    found.retain(|one| {
        let files_win = has_tls && (asks_clients || !one.key.starts_with("ssl.truststore."));
        let wins = |one: &FromEnvironment| is_secret_file(&one.variable) == files_win;
        wins(one) || !all.iter().any(|other| other.key == one.key && wins(other))
    });
}

/// If two variables set the same property, the one with the higher rank wins.
fn rank(variable: &str) -> u8 {
    match variable {
        "KAFKA_KRAFT_CLUSTER_ID" | CREATE_TOPICS => 0,
        "KAFKA_CLUSTER_ID" => 1,
        _ if variable.starts_with("KAFKA_CFG_") => 1,
        _ => 2,
    }
}

fn property(variable: &str, value: &str) -> Option<FromEnvironment> {
    let is_cluster_id = match variable {
        "CLUSTER_ID" => true,
        _ if !NEW_CLUSTER_ID.contains(&variable) => false,
        _ if value.is_empty() => return None,
        _ => super::is_cluster_id(value),
    };
    let key = if is_cluster_id {
        "ottla.cluster.id".to_owned()
    } else if variable == CREATE_TOPICS {
        startup_topics::KEY.to_owned()
    } else {
        let name = variable.strip_prefix("KAFKA_")?;
        if let Some((key, text)) = secret_file(name, value) {
            return (!value.is_empty()).then(|| FromEnvironment {
                variable: variable.to_owned(),
                key: key.to_owned(),
                value: text,
            });
        }
        let bare = name.strip_prefix("CFG_").unwrap_or(name);
        if bare.is_empty() || is_foreign(name, value) {
            return None;
        }
        match bare.len() < name.len() {
            // Bitnami's image knows these two names of listeners.
            true => key_of(bare)
                .replace("name.sasl.ssl.", "name.sasl_ssl.")
                .replace("name.sasl.plaintext.", "name.sasl_plaintext."),
            false => key_of(bare),
        }
    };
    Some(FromEnvironment {
        variable: variable.to_owned(),
        key,
        value: value.to_owned(),
    })
}

/// The images of Apache Kafka and Confluent take the names of files in this directory for TLS: those of the stores, and
/// those that contain the passwords.
fn secret_file(name: &str, value: &str) -> Option<(&'static str, String)> {
    const SECRETS: &str = "/etc/kafka/secrets";
    let (key, is_password) = match name {
        "SSL_KEYSTORE_FILENAME" => ("ssl.keystore.location", false),
        "SSL_KEYSTORE_CREDENTIALS" => ("ssl.keystore.password", true),
        "SSL_KEY_CREDENTIALS" => ("ssl.key.password", true),
        "SSL_TRUSTSTORE_FILENAME" => ("ssl.truststore.location", false),
        "SSL_TRUSTSTORE_CREDENTIALS" => ("ssl.truststore.password", true),
        _ => return None,
    };
    let path = format!("{SECRETS}/{value}");
    let (dir, file) = path.rsplit_once('/')?;
    Some(match is_password {
        true => (key, format!("${{dir:{dir}:{file}}}")),
        false => (key, path),
    })
}

fn key_of(name: &str) -> String {
    name.to_ascii_lowercase()
        .replace('_', ".")
        .replace("...", "-")
        .replace("..", "_")
}

/// All advertised listeners as `NAME://0.0.0.0:port`.
fn derived_listeners(found: &[FromEnvironment]) -> Option<FromEnvironment> {
    let of = |key: &str| found.iter().rfind(|property| property.key == key);
    let advertised = of("advertised.listeners").filter(|_| of("listeners").is_none())?;
    let listen = |entry: &str| {
        let (name, address) = entry.trim().split_once("://")?;
        let (_, port) = address.rsplit_once(':')?;
        Some(format!("{name}://0.0.0.0:{port}"))
    };
    let value = advertised
        .value
        .split(',')
        .map(listen)
        .collect::<Option<Vec<_>>>()?
        .join(",");
    Some(FromEnvironment {
        variable: advertised.variable.clone(),
        key: "listeners".into(),
        value,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KEYS;

    #[test]
    fn topics_to_create_may_have_a_separator_of_their_own() {
        let found = properties([(CREATE_TOPICS, "a:1:1|b:2:1"), (TOPIC_SEPARATORS, "|")]);
        let found: Vec<_> = found.iter().map(|it| (&*it.key, &*it.value)).collect();
        assert_eq!(found, [("ottla.create.topics", "a:1:1;b:2:1")]);
    }

    #[test]
    fn variables_are_mapped_like_in_the_official_image() {
        let table = [
            ("KAFKA_LOG_RETENTION_HOURS", Some("log.retention.hours")),
            (
                "KAFKA_LISTENER_NAME_EXTERNAL_SSL_KEYSTORE_TYPE",
                Some("listener.name.external.ssl.keystore.type"),
            ),
            ("KAFKA_A__B", Some("a_b")),
            ("KAFKA_A___B", Some("a-b")),
            ("KAFKA_OTTLA_HTTP_LISTENER", Some("ottla.http.listener")),
            ("KAFKA_CFG_NODE_ID", Some("node.id")),
            ("KAFKA_", None),
            ("KAFKA_CFG_", None),
            ("KAFKA_HEAP_OPTS", None),
            ("KAFKA_SERVICE_HOST", None),
            ("CLUSTER_ID", Some("ottla.cluster.id")),
            ("KAFKA_KRAFT_CLUSTER_ID", Some("ottla.cluster.id")),
            ("PATH", None),
            ("kafka_node_id", None),
        ];
        for (variable, key) in table {
            assert_eq!(
                property(variable, "1")
                    .map(|property| property.key)
                    .as_deref(),
                key,
                "{variable}"
            );
        }
        assert_eq!(property("KAFKA_BROKER", "tcp://10.0.0.1:9092"), None);
    }

    #[test]
    fn tls_files_of_the_images_are_found() {
        let variables = [
            ("KAFKA_SSL_KEYSTORE_FILENAME", "broker.p12"),
            ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "password"),
            ("KAFKA_SSL_TRUSTSTORE_FILENAME", "trust.p12"),
            ("KAFKA_SSL_TRUSTSTORE_LOCATION", "/own/trust.p12"),
        ];
        let found = properties(variables);
        let of = |key: &str| {
            let property = found.iter().rfind(|property| property.key == key);
            property.map(|property| property.value.as_str())
        };
        assert_eq!(
            of("ssl.keystore.location"),
            Some("/etc/kafka/secrets/broker.p12")
        );
        assert_eq!(
            of("ssl.keystore.password"),
            Some("${dir:/etc/kafka/secrets:password}")
        );
        assert_eq!(of("ssl.truststore.location"), Some("/own/trust.p12"));
    }

    #[test]
    fn names_of_files_win_where_the_images_use_them() {
        let tls = ("KAFKA_ADVERTISED_LISTENERS", "SASL_SSL://a:1");
        let asks = ("KAFKA_SSL_CLIENT_AUTH", "requested");
        let both = [
            ("KAFKA_SSL_KEY_CREDENTIALS", "sub/key"),
            ("KAFKA_SSL_KEY_PASSWORD", "own"),
            ("KAFKA_SSL_TRUSTSTORE_FILENAME", "trust"),
            ("KAFKA_SSL_TRUSTSTORE_LOCATION", "own"),
            ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", ""),
        ];
        let (key, trust) = (
            "${dir:/etc/kafka/secrets/sub:key}",
            "/etc/kafka/secrets/trust",
        );
        for (more, expected) in [
            (&[asks][..], ["own", "own"]),
            (&[tls], [key, "own"]),
            (&[tls, asks], [key, trust]),
        ] {
            let found = properties(both.iter().chain(more).copied());
            let of_stores = found
                .iter()
                .filter(|one| one.key.starts_with("ssl.") && one.key != "ssl.client.auth");
            let values: Vec<_> = of_stores.map(|one| one.value.as_str()).collect();
            assert_eq!(values, expected);
        }
    }

    #[test]
    fn values_are_unescaped_as_in_a_properties_file() {
        for (value, expected) in [
            ("a \\\n   b \\\r\n\tc;\n", "a b c;\n"),
            // YAML has folded the lines.
            ("a \\ b", "a  b"),
            (r"RULE:^CN=(\\w+)\,.*$/$1/", r"RULE:^CN=(\w+),.*$/$1/"),
            (r"-----BEGIN\nä\u00e4", "-----BEGIN\nää"),
            ("a\\\\\n#b=c\\", "a\\\n#b=c"),
            ("a\n b", "a\n b"),
        ] {
            assert_eq!(unescape(value).as_deref(), Ok(expected), "{value}");
        }
        assert!(unescape(r"hunter\u2").is_err_and(|error| !error.contains("hunter")));
    }

    #[test]
    fn every_key_can_be_set_by_a_variable() {
        for key in KEYS.iter() {
            let name = key.name.to_ascii_uppercase().replace('.', "_");
            for prefix in ["KAFKA_", "KAFKA_CFG_"] {
                let property = property(&format!("{prefix}{name}"), "1");
                let found = property.map(|property| property.key);
                assert_eq!(found.as_deref(), Some(key.name), "{prefix}{name}");
            }
        }
    }

    #[test]
    fn precedence_does_not_depend_on_the_order_of_variables() {
        let last = |variables: &[(&'static str, &'static str)]| {
            let all = properties(variables.iter().copied());
            all.last().map(|property| property.value.clone()).unwrap()
        };
        for [strong, weak] in [
            ["KAFKA_NODE_ID", "KAFKA_CFG_NODE_ID"],
            ["KAFKA_LISTENERS", "KAFKA_CFG_LISTENERS"],
            ["CLUSTER_ID", "KAFKA_CLUSTER_ID"],
            ["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"],
        ] {
            assert_eq!(last(&[(strong, "1"), (weak, "2")]), "1", "{strong}");
            assert_eq!(last(&[(weak, "2"), (strong, "1")]), "1", "{strong}");
        }
    }

    #[test]
    fn listeners_are_derived_from_advertised_listeners_if_not_set() {
        let derive = |variables: &[(&'static str, &'static str)]| {
            let all = properties(variables.iter().copied());
            all.into_iter()
                .rfind(|property| property.key == "listeners")
                .map(|property| property.value)
        };
        let advertised = (
            "KAFKA_ADVERTISED_LISTENERS",
            "PLAINTEXT://localhost:9092,EXT://[::1]:9093",
        );
        let derived = Some("PLAINTEXT://0.0.0.0:9092,EXT://0.0.0.0:9093");
        assert_eq!(derive(&[advertised]).as_deref(), derived);
        assert_eq!(
            derive(&[advertised, ("KAFKA_LISTENERS", "")]).as_deref(),
            derived
        );
        for listeners in ["KAFKA_LISTENERS", "KAFKA_CFG_LISTENERS"] {
            let both = [advertised, (listeners, "X://:1")];
            assert_eq!(derive(&both).as_deref(), Some("X://:1"));
        }
        assert_eq!(derive(&[("KAFKA_ADVERTISED_LISTENERS", "")]), None);
        assert_eq!(derive(&[]), None);
    }
}
