//! Finds keys that ask for protection and would be ignored: misspelt ones, those with a prefix under which nothing
//! reads them, and those that need Java. Apache Kafka ignores most of them; here they stop the start,
//! unless nobody would get in because of that.

use std::collections::BTreeMap;

use super::key::{Class, Key};
use super::named_listeners::{NamedListeners, prefixed};
use super::report::{Finding, Verdict};
use super::sasl::jaas_context::SCRAM_LOGIN_MODULE;
use super::{BrokerConfig, KEYS, Origin, SecurityProtocol, Value, sasl, security, ssl};
use crate::key_name;

/// The prefixes for SASL mechanisms.
const MECHANISMS: [&str; 5] = [
    "plain",
    "scram-sha-256",
    "scram-sha-512",
    "oauthbearer",
    "gssapi",
];

/// Keys of clients and applications that resemble those of a broker, with which they often share a file or variables.
const OF_CLIENTS: [&str; 6] = [
    "sasl.enabled",
    "sasl.mechanism",
    "sasl.mechanisms",
    "security.protocol",
    "ssl.enabled",
    "ssl.key.location",
];

/// Keys for the tokens with which the node itself logs in. They let nobody in.
const OF_OWN_TOKENS: [&str; 6] = [
    "sasl.login.callback.handler.class",
    "sasl.login.refresh.window.factor",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
];

/// Keys that choose Java code, and the values that choose no more than what the JDK does by itself.
const OF_THE_JDK: [(&str, &[&str]); 4] = [
    ("security.providers", &[]),
    ("ssl.provider", &["SunJSSE"]),
    (
        "ssl.keymanager.algorithm",
        &["SunX509", "NewSunX509", "PKIX"],
    ),
    (
        "ssl.trustmanager.algorithm",
        &["PKIX", "SunPKIX", "SunX509", "X509", "X.509"],
    ),
];

/// Whether the key has a say in who gets in, what they may do, or how connections are encrypted.
pub(super) fn is_protective(key: &Key) -> bool {
    let name = key.name;
    let mut of_security = [security::KEYS, sasl::KEYS, ssl::KEYS]
        .into_iter()
        .flatten();
    // Its default is the strictest value.
    if name == "ssl.endpoint.identification.algorithm" || OF_OWN_TOKENS.contains(&name) {
        return false;
    }
    (key.class != Class::NoEffect && of_security.any(|other| other.name == name))
        || OF_THE_JDK.iter().any(|(other, _)| *other == name)
        || name == "listener.security.protocol.map"
        || name == super::schema_registry::MODEL_KEY
        || name.ends_with(".policy.class.name")
        || (name.starts_with("ottla.http.") && name != "ottla.http.listener")
}

/// Why the value of a key asks for Java code that has no equivalent here.
pub fn needs_java(key: &Key, value: &Value) -> Option<String> {
    let (_, usual) = OF_THE_JDK.iter().find(|(name, _)| *name == key.name)?;
    let text = value.to_string();
    let is_usual = text.is_empty() || usual.iter().any(|one| one.eq_ignore_ascii_case(&text));
    (!is_usual).then(|| {
        format!("{text} needs a Java security provider, which cannot run here; remove this key if the built-in TLS will do")
    })
}

/// Whether a value cannot ask for protection, whatever its key. The users of SCRAM are not in its JAAS configuration.
fn asks_for_nothing(text: &str) -> bool {
    let text = text.trim();
    text.is_empty() || text == "none" || text.starts_with(SCRAM_LOGIN_MODULE)
}

/// The protective key that the unknown key `name` with the value `text` is probably meant to be.
pub(super) fn meant(name: &str, text: &str) -> Option<&'static str> {
    if asks_for_nothing(text) {
        return None;
    }
    let name = name.to_ascii_lowercase();
    // Bitnami's `KAFKA_EXTRA_FLAGS` are arguments for Apache Kafka's script.
    if name == "extra.flags" {
        let mut named = KEYS.iter().filter(|key| text.contains(key.name));
        return named.find(|key| is_protective(key)).map(|key| key.name);
    }
    let first = name.split('.').next().unwrap_or_default();
    let prefixes = match first {
        _ if strsim::osa_distance(first, "listener") <= 2 => usize::MAX,
        _ if ["kafka", "cfg"].contains(&first) || MECHANISMS.contains(&first) => 1,
        _ => 0,
    };
    let ends = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
    let mut spellings = std::iter::once(name.as_str()).chain(ends.take(prefixes));
    let found = spellings.find_map(|spelling| match OF_CLIENTS.contains(&spelling) {
        true => Some(None),
        false => resembled(spelling).map(Some),
    });
    let key = found.flatten()?;
    let is_secured = key.name == "listeners" && (text.contains("SSL") || text.contains("SASL"));
    (is_protective(key) || is_secured).then_some(key.name)
}

/// Whether nothing is lost without the unknown key `name` from `origin`, although it resembles `meant`. `texts` are the
/// values of all keys as they are written.
pub(super) fn is_dispensable(
    name: &str,
    origin: &Origin,
    meant: &str,
    texts: &BTreeMap<&str, &str>,
) -> bool {
    let is_referred_to = match origin {
        Origin::Environment(variable) => {
            let end = format!(":{variable}}}");
            texts.values().any(|text| text.contains(&end))
        }
        _ => false,
    };
    // A store does not open with another password than its own.
    let has_password = meant.starts_with("ssl.")
        && meant.ends_with(".password")
        && texts
            .keys()
            .any(|other| super::key(other).is_some_and(|key| key.name == meant));
    // A listener with SASL does not take this key from the whole broker.
    let is_inherited =
        meant != "ssl.client.auth" || !name.to_ascii_lowercase().starts_with("listener");
    let text = |name: &str| texts.get(name).map(|text| text.trim());
    is_referred_to || has_password || (is_inherited && text(meant) == text(name))
}

/// For a broker without TLS and SASL: unknown keys for stores and logins are those of clients that share its settings.
pub(super) fn admit_keys_of_clients(findings: &mut [Finding]) {
    let of_clients = ["ssl.key", "ssl.truststore.", "sasl.jaas."];
    for finding in findings {
        if finding.verdict == Verdict::Unsafe
            && super::key(&finding.key).is_none()
            && let Some(meant) = meant(&finding.key, "any")
            && of_clients.iter().any(|start| meant.starts_with(start))
        {
            finding.verdict = Verdict::Unknown;
            finding.message = format!("did you mean {meant}?");
        }
    }
}

/// For a broker whose clients all authenticate: a misspelt or misplaced key only gets a warning, if ignoring it lets nobody
/// in who was meant to stay out. `texts` are the values of all keys as they are written.
pub(super) fn admit_harmless_keys(
    config: &BrokerConfig,
    texts: &BTreeMap<&str, &str>,
    findings: &mut [Finding],
) {
    let has_only_sasl = config
        .open_listeners()
        .all(|one| one.protocol != SecurityProtocol::Ssl);
    let checks_certificates = !has_only_sasl
        || config.is_https()
        || !config.is_single_node()
        || (config.open_listeners()).any(|one| {
            config
                .setting(&prefixed(&one.name, key_name!("ssl.client.auth")))
                .is_some()
        });
    for finding in findings
        .iter_mut()
        .filter(|it| it.verdict == Verdict::Unsafe)
    {
        let name = finding.key.to_ascii_lowercase();
        let has_prefix = name.starts_with("listener");
        let meant = match super::key(&finding.key) {
            Some(key) => has_prefix.then_some(key.name),
            None => meant(&finding.key, "any"),
        };
        let is_harmless = match meant.unwrap_or_default() {
            // The HTTP listener has other clients, and a JVM would apply its options.
            _ if name.contains(".http.") || name.starts_with('-') => false,
            // A listener without users of its own would get those of the whole broker.
            "sasl.jaas.config" => {
                config.jaas_file().is_none()
                    && config.setting(key_name!("sasl.jaas.config")).is_none()
            }
            "ssl.key.password" | "super.users" => true,
            // The key may be meant to narrow the mechanisms of a listener.
            "sasl.enabled.mechanisms" => {
                let wanted = texts.get(finding.key.as_str());
                wanted.is_some_and(|wanted| allows_only(config, &name, wanted))
            }
            meant if meant.starts_with("ssl.keystore.") => true,
            meant if meant.starts_with("ssl.truststore.") => !checks_certificates,
            // Without a prefix, even the correct key would not apply to a listener with SASL.
            "ssl.client.auth" => !has_prefix && has_only_sasl,
            _ => false,
        };
        if is_harmless {
            finding.verdict = Verdict::Unknown;
            finding.message = finding
                .message
                .replacen("rejected", "ignored as in Apache Kafka", 1);
        }
    }
}

/// Whether the listeners that the key `name` may be meant for let clients log in only with the mechanisms in `wanted`.
fn allows_only(config: &BrokerConfig, name: &str, wanted: &str) -> bool {
    let is_wanted =
        |one: &str| (wanted.split(',')).any(|it| it.trim().eq_ignore_ascii_case(one.trim()));
    config.open_listeners().all(|listener| {
        let enabled =
            config.value_for_listener(&listener.name, key_name!("sasl.enabled.mechanisms"));
        match listener.protocol.uses_sasl() {
            true => enabled.is_some_and(|enabled| enabled.to_string().split(',').all(is_wanted)),
            false => !name.contains(&format!(".{}.", listener.name.to_ascii_lowercase())),
        }
    })
}

/// The key that `name` differs from by a slip, or the protective one of which it is the beginning or a longer form.
fn resembled(name: &str) -> Option<&'static Key> {
    let letters = |name: &str| name.replace(|next: char| !next.is_ascii_alphanumeric(), "");
    let written = letters(name);
    let slips = (written.len() / 5).max(2);
    let near = KEYS.iter().filter_map(|key| {
        let right = letters(key.name);
        let is_near = right.len().abs_diff(written.len()) <= slips;
        is_near.then(|| (strsim::osa_distance(&written, &right), key))
    });
    let nearest = near.min_by_key(|(distance, _)| *distance);
    if let Some((_, key)) = nearest.filter(|(distance, _)| *distance <= slips) {
        return Some(key);
    }
    let is_telling = written == "authorizer" || (name.contains('.') && written.len() >= 9);
    KEYS.iter().filter(|key| is_protective(key)).find(|key| {
        let right = letters(key.name);
        written.starts_with(&right) || (is_telling && right.starts_with(&written))
    })
}

/// Why nothing reads the known key `name` under its prefix `listener.name.`, if that loses protection.
pub(super) fn misplaced(name: &str, value: &Value, listeners: &NamedListeners) -> Option<String> {
    let is_validation = |key: &Key| key.name == "ottla.produce.validation";
    let key = super::key(name).filter(|key| is_protective(key) || is_validation(key))?;
    let text = match value {
        Value::Password(text) => text.reveal().to_owned(),
        value => value.to_string(),
    };
    // These two say how the broker itself logs in.
    if asks_for_nothing(&text) || key.name.starts_with("sasl.mechanism.") {
        return None;
    }
    let prefix = name
        .strip_prefix("listener.name.")?
        .strip_suffix(key.name)?;
    let (listener, mechanism) = prefix.split_once('.')?;
    let mechanism = mechanism.trim_end_matches('.');
    if listeners.get(listener).is_none() {
        let is_shared = listeners.is_of_other_nodes(listener);
        let is_split = listeners.get(&format!("{listener}_{mechanism}")).is_some();
        return (!is_shared || is_split).then(|| {
            format!(
                "there is no listener {listener}, only {}; {IN_VARIABLES}",
                listeners.names()
            )
        });
    }
    let starts = |starts: &[&str]| starts.iter().any(|start| key.name.starts_with(start));
    let is_per_mechanism = starts(&[
        "sasl.jaas.",
        "sasl.server.callback.",
        "connections.max.reauth.",
    ]) || (mechanism == "oauthbearer" && starts(&["sasl.oauthbearer."]))
        || key.name == "principal.builder.class";
    if prefix != prefix.to_ascii_lowercase() {
        Some(format!(
            "the prefix must be in lower case: {}",
            name.to_ascii_lowercase()
        ))
    } else if !is_validation(key)
        && !starts(&[
            "ssl.",
            "sasl.",
            "connections.max.reauth.",
            "principal.",
            "ottla.oauth.",
        ])
    {
        // Without one of these secrets nobody can use what it opens.
        (!key.is_sensitive())
            .then(|| format!("{} is for the whole broker: remove the prefix", key.name))
    } else if mechanism.is_empty() {
        None
    } else if !MECHANISMS.contains(&mechanism) {
        Some(format!(
            "{mechanism} is not one of the mechanisms {}; {IN_VARIABLES}",
            MECHANISMS.join(", ")
        ))
    } else {
        (!is_per_mechanism).then(|| format!("{} cannot be set for {mechanism} alone", key.name))
    }
}

/// How the names of listeners and mechanisms are written in variables.
pub(super) const IN_VARIABLES: &str =
    "in the name of a variable, _ is written __ and - is written ___";

#[cfg(test)]
mod tests;
