//! Finds the keys of a client's file that concern security and would be ignored. Other keys may be for other programs.

use ottla_config::SecurityProtocol;

use super::librdkafka;
use super::librdkafka::{Texts, get};
use super::oauthbearer::is_built_in;

const PROTOCOL: &str = "security.protocol";
const NO_JAVA: &str = "Java classes cannot run here; the built-in mechanisms need none";
const NO_OPENSSL: &str = "only OpenSSL has this setting; remove it if the built-in TLS will do";

/// Keys that cannot be applied: each with the value that asks for nothing, and the reason.
const UNSUPPORTED: [(&str, &str, &str); 12] = [
    (
        "enable.ssl.certificate.verification",
        "true",
        "certificates are always verified; remove this key, and name the certificate to trust in ssl.ca.location",
    ),
    (
        "enable.sasl.oauthbearer.unsecure.jwt",
        "false",
        "tokens come from the provider or the file in sasl.oauthbearer.token.endpoint.url",
    ),
    ("sasl.client.callback.handler.class", "", NO_JAVA),
    ("sasl.login.callback.handler.class", "", NO_JAVA),
    ("sasl.login.class", "", NO_JAVA),
    (
        "ssl.ca.certificate.stores",
        "Root",
        "only Windows has these stores; use ssl.ca.location",
    ),
    (
        "ssl.crl.location",
        "",
        "lists of revoked certificates are not supported",
    ),
    ("ssl.curves.list", "", NO_OPENSSL),
    ("ssl.engine.id", "dynamic", NO_OPENSSL),
    ("ssl.engine.location", "", NO_OPENSSL),
    ("ssl.providers", "default", NO_OPENSSL),
    ("ssl.sigalgs.list", "", NO_OPENSSL),
];

/// Beginnings of the keys for mechanisms that are refused or checked if they are chosen.
const OF_OTHER_MECHANISMS: [&str; 2] = ["sasl.kerberos.", "sasl.oauthbearer."];

/// Refuse what cannot be done as the file says. Returns a warning for keys that `security.protocol` turns off.
pub(super) fn check(texts: &Texts, protocol: SecurityProtocol) -> Result<Vec<String>, String> {
    let uses_tls = matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);
    let mut unused = Vec::new();
    for name in texts.keys().map(String::as_str) {
        let Some(text) = get(texts, name) else {
            continue;
        };
        let failed = |reason: &str| Err(format!("{name}: {reason}"));
        if !is_known(name) {
            match mistake(name, texts) {
                Some(reason) => return failed(&reason),
                None => continue,
            }
        }
        let has_word = |word: &str| name.split('.').take(2).any(|part| part == word);
        let is_used = (has_word("ssl") && uses_tls) || (has_word("sasl") && protocol.uses_sasl());
        let unsupported = UNSUPPORTED.iter().find(|(other, ..)| *other == name);
        let default = ottla_config::key(name).and_then(|key| key.default);
        let default = unsupported.map(|(_, usual, _)| *usual).or(default);
        if default.is_some_and(|default| default.eq_ignore_ascii_case(text))
            || name.ends_with(".callback.handler.class") && is_built_in(text)
        {
            continue;
        }
        match unsupported {
            Some((.., reason)) if is_used => return failed(reason),
            _ if is_used || !is_of_clients(name) => {}
            _ if get(texts, PROTOCOL).is_none() => {
                return failed(
                    "it has no effect without security.protocol: set that to SSL, SASL_SSL or SASL_PLAINTEXT",
                );
            }
            _ => unused.push(name),
        }
    }
    let warning = get(texts, PROTOCOL).filter(|_| !unused.is_empty());
    let warning =
        warning.map(|text| format!("{PROTOCOL}={text} does not use {}", unused.join(", ")));
    Ok(warning.into_iter().collect())
}

/// The keys of clients that the table of the broker does not have.
fn own_keys() -> impl Iterator<Item = &'static str> {
    let unsupported = UNSUPPORTED.iter().map(|(name, ..)| *name);
    let both = [PROTOCOL, "sasl.mechanism"];
    both.into_iter().chain(librdkafka::KEYS).chain(unsupported)
}

fn is_known(name: &str) -> bool {
    own_keys().any(|known| known == name)
        || ottla_config::key(name).is_some()
        || OF_OTHER_MECHANISMS
            .iter()
            .any(|start| name.starts_with(start))
}

/// Whether a known key is for the TLS or the login of a client. A broker's own file may serve as that of a client.
fn is_of_clients(name: &str) -> bool {
    let of_brokers = [
        "sasl.enabled.",
        "sasl.mechanism.",
        "sasl.server.",
        "ssl.allow.",
        "ssl.client.auth",
        "ssl.principal.",
    ];
    let starts = |starts: &[&str]| starts.iter().any(|start| name.starts_with(start));
    starts(&["ssl.", "sasl.", "enable.ssl.", "enable.sasl."]) && !starts(&of_brokers)
}

/// Why an unknown key cannot be left to other programs.
fn mistake(name: &str, texts: &Texts) -> Option<String> {
    let spelling = name.to_ascii_lowercase().replace(['_', '-'], ".");
    let spelling = spelling.trim_matches(['"', '\'']);
    // Files of Kafka Connect and Spring have it, for example.
    if spelling.ends_with(&format!(".{PROTOCOL}")) && get(texts, PROTOCOL).is_none() {
        let is_plain = get(texts, name).is_some_and(|text| text.eq_ignore_ascii_case("PLAINTEXT"));
        return (!is_plain).then(|| format!("keys with a prefix are not read: set {PROTOCOL}"));
    }
    // A command line or a shell script reads as one key with all the rest as its value.
    let value = get(texts, name).unwrap_or_default().to_ascii_lowercase();
    let has = |word: &&str| value.contains(word);
    if matches!(spelling, ".x" | "export") && ["security", "ssl", "sasl"].iter().any(has) {
        return Some("write each line as KEY=VALUE".to_owned());
    }
    let prefixes = ["kafka.", "consumer.", "producer.", "admin."];
    let inner = (prefixes.iter()).find_map(|prefix| spelling.strip_prefix(prefix));
    if let Some(key) = inner.filter(|key| is_of_clients(key) && get(texts, key).is_none()) {
        return Some(format!("keys with a prefix are not read: set {key}"));
    }
    let known = own_keys().chain(ottla_config::KEYS.iter().map(|key| key.name));
    let known = known.filter(|known| *known == PROTOCOL || is_of_clients(known));
    let distances = known.map(|known| (strsim::osa_distance(spelling, known), known));
    let (distance, nearest) = distances.min()?;
    let mut words = spelling
        .strip_prefix("enable.")
        .unwrap_or(spelling)
        .split('.');
    let is_of_security = matches!(words.next(), Some("ssl" | "tls" | "sasl" | "security"));
    if distance <= 2 || (is_of_security && distance <= nearest.len() / 3) {
        Some(format!("unknown, did you mean {nearest}?"))
    } else {
        is_of_security
            .then(|| "unknown, and it seems to concern security: correct or remove it".to_owned())
    }
}
