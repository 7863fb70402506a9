//! The reference of all keys as Markdown (`ottla config docs`), and the effective configuration.

use std::fmt::Write;

use super::client_metrics::CLIENT_METRICS_KEYS;
use super::key::{Class, Key};
use super::{BrokerConfig, GROUP_KEYS, KEYS, SUBJECTS, TOPIC_KEYS, sasl, security, ssl};

/// All broker keys by subject, followed by the configs of topics, groups and subscriptions to client metrics.
pub fn markdown() -> String {
    let mut text = String::from("# Configuration\n");
    for (subject, keys) in SUBJECTS {
        let with_actual_mode = |key: &Key| Key {
            update: super::dynamic::update_mode(key),
            ..*key
        };
        let keys: Vec<_> = keys.iter().map(with_actual_mode).collect();
        section(&mut text, subject, &keys);
    }
    section(&mut text, "Topic configs", &TOPIC_KEYS);
    let hidden: Vec<_> = super::topic::hidden_keys().copied().collect();
    section(&mut text, "Topic configs shown only when set", &hidden);
    section(&mut text, "Group configs", &GROUP_KEYS);
    section(&mut text, "Client metrics configs", CLIENT_METRICS_KEYS);
    text
}

fn section(text: &mut String, title: &str, keys: &[Key]) {
    let _ = write!(
        text,
        "\n## {title}\n\n| Key | Type | Default | Valid values | Update mode | Description |\n|---|---|---|---|---|---|\n"
    );
    for key in keys {
        let default = match key.default {
            None => "none".to_owned(),
            Some("") => "empty".to_owned(),
            Some(default) => format!("`{default}`"),
        };
        let note = match key.class {
            Class::Applied => String::new(),
            Class::BuiltIn(class) => format!(" *Ottla accepts only `{class}`.*"),
            Class::NoEffect => " *Validated, but has no effect in Ottla.*".to_owned(),
            Class::Unsupported(hint) => format!(" *Not supported: {hint}.*"),
            Class::Unsafe(hint) => format!(" *Rejected: {hint}.*"),
        };
        let (name, kind, update) = (
            key.name,
            key.kind.name().to_ascii_lowercase(),
            key.update.name(),
        );
        let _ = writeln!(
            text,
            "| `{name}` | {kind} | {default} | {} | {update} | {}{note} |",
            key.check,
            key.doc().replace('|', "\\|")
        );
    }
}

/// The effective configuration as a properties file, with the source of each value (`ottla config print`, `/config`).
/// Secrets are hidden.
pub fn effective(config: &BrokerConfig) -> String {
    effective_of(config, |_| true)
}

/// As [`effective`], without the keys that tell who may connect, and how.
pub fn effective_without_security(config: &BrokerConfig) -> String {
    effective_of(config, |name| !concerns_security(name))
}

fn concerns_security(name: &str) -> bool {
    let Some(key) = super::key(name) else {
        return true;
    };
    let mut subjects = [security::KEYS, sasl::KEYS, ssl::KEYS]
        .into_iter()
        .flatten();
    let others = [
        "config.providers",
        "listener.security.",
        "max.connections.per.ip.overrides",
        "ottla.http.username",
        super::schema_registry::MODEL_KEY,
    ];
    key.is_sensitive()
        || subjects.any(|known| known.name == key.name)
        || others.iter().any(|start| key.name.starts_with(start))
}

fn effective_of(config: &BrokerConfig, is_shown: fn(&str) -> bool) -> String {
    let mut text = String::new();
    let prefixed = config
        .settings()
        .filter(|(name, _)| name.starts_with("listener.name."))
        .map(|(name, _)| name);
    for name in KEYS.iter().map(|key| key.name).chain(prefixed) {
        let Some(value) = config.get(name).filter(|_| is_shown(name)) else {
            continue;
        };
        let value = super::url_secrets::hidden(&value);
        match config.setting(name) {
            Some(setting) => writeln!(text, "# {}\n{name}={}", setting.origin, escape(&value)),
            None => writeln!(text, "# default\n{name}={}", escape(&value)),
        }
        // Writing to a string cannot fail.
        .unwrap_or_default();
    }
    text
}

fn escape(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace('\n', "\\n")
        .replace('\r', "\\r")
        .replace('\t', "\\t")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_listed_as_dynamic_only_if_the_broker_accepts_a_change() {
        use crate::{DYNAMIC_SSL_KEYS, dynamic, dynamic_protection};
        let text = markdown();
        for key in KEYS.iter() {
            let start = format!("| `{}` |", key.name);
            let row = text.lines().find(|row| row.starts_with(&start)).unwrap();
            let name = if DYNAMIC_SSL_KEYS.contains(&key.name) {
                format!("listener.name.ssl.{}", key.name)
            } else {
                key.name.to_owned()
            };
            let mut values = key.default.into_iter().chain(["1"]);
            let is_accepted = values.any(|value| {
                let is_valid =
                    |for_all| dynamic::validate_broker_value(&name, value, for_all).is_ok();
                (is_valid(false) || is_valid(true))
                    && dynamic_protection::refusal(None, &name, value).is_none()
            });
            assert_eq!(!row.contains("| read-only |"), is_accepted, "{row}");
        }
    }

    #[test]
    fn security_settings_can_be_left_out() {
        let config = BrokerConfig::with_overrides([
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:boss"),
            ("listener.name.plaintext.ssl.keystore.location", "/keys"),
            ("listener.name.plaintext.max.connections", "7"),
            ("ottla.http.username", "alice"),
            ("ottla.http.password", "secret"),
        ])
        .unwrap();
        let (all, public) = (effective(&config), effective_without_security(&config));
        for word in [
            "boss",
            "/keys",
            "alice",
            "\nsasl.",
            "\nssl.",
            "security",
            "allow.everyone",
        ] {
            assert!(all.contains(word) && !public.contains(word), "{word}");
        }
        assert!(public.contains("max.connections=7\n") && public.contains("num.partitions=1\n"));
    }
}
