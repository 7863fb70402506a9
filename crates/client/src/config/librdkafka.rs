//! The keys of librdkafka, and so of kcat and of Confluent's clients for Python, Go and .NET, as those of Java's clients.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use ottla_text::properties::{self, PropertiesError, Property};

/// The values of a file, by key.
pub(crate) type Texts = BTreeMap<String, String>;
type Read<'a> = &'a dyn Fn(&Path) -> io::Result<Vec<u8>>;

/// Its keys that Java's clients do not have, and that are applied.
pub(super) const KEYS: [&str; 10] = [
    "metadata.broker.list",
    "sasl.mechanisms",
    "sasl.password",
    "sasl.username",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.key.location",
    "ssl.key.pem",
];

/// Its names for certificates and the private key, without `.location` and `.pem`; Java's store, and key for PEM text.
const PEM: [(&str, &str, &str); 3] = [
    ("ssl.ca", "ssl.truststore", "ssl.truststore.certificates"),
    (
        "ssl.certificate",
        "ssl.keystore",
        "ssl.keystore.certificate.chain",
    ),
    ("ssl.key", "ssl.keystore", "ssl.keystore.key"),
];

/// OpenSSL's and Java's names of the cipher suites for TLS 1.2.
const SUITES: [(&str, &str); 3] = [
    ("AES128-GCM-SHA256", "AES_128_GCM_SHA256"),
    ("AES256-GCM-SHA384", "AES_256_GCM_SHA384"),
    ("CHACHA20-POLY1305", "CHACHA20_POLY1305_SHA256"),
];

/// The entries of a file for librdkafka or for Java's clients.
pub(super) fn parse(file: &[u8]) -> Result<Vec<Property>, PropertiesError> {
    // The parser reports what could not be decoded.
    properties::parse(escaped(&ottla_text::decode(file).lossy()).as_bytes())
}

/// The file as Java's format has to have it. To librdkafka a backslash in a password or path is a character like any other.
/// Text in PEM keeps `\n` and continued lines, as it has no other way into a file.
fn escaped(file: &str) -> String {
    let lines = || file.split_inclusive(['\n', '\r']);
    let sets = |line: &str, keys: &[&str]| {
        let key = line.split('=').next().unwrap_or_default();
        keys.contains(&key.trim_ascii())
    };
    let has = |keys: &[&str]| lines().any(|line| sets(line, keys));
    let is_its = has(&KEYS) && !has(&["sasl.jaas.config", "ssl.truststore.location"]);
    let mut escaped = String::with_capacity(file.len());
    for line in lines() {
        let is_literal = sets(line, &["sasl.username", "sasl.password"])
            || sets(
                line,
                &[
                    "ssl.ca.location",
                    "ssl.certificate.location",
                    "ssl.key.location",
                ],
            )
            || (is_its && sets(line, &["ssl.key.password", "ssl.keystore.password"]));
        if is_literal {
            escaped.push_str(&line.replace('\\', r"\\"));
        } else {
            escaped.push_str(line);
        }
    }
    escaped
}

/// The value of a key that has two names, with the one that the file uses.
pub(super) fn either<'a>(
    texts: &'a Texts,
    name: &'static str,
    alias: &'static str,
) -> Result<(&'static str, &'a str), String> {
    match (get(texts, name), get(texts, alias)) {
        (Some(one), Some(other)) if !one.eq_ignore_ascii_case(other) => Err(format!(
            "{name} and {alias} are the same setting, but differ: remove one of them"
        )),
        (None, Some(text)) => Ok((alias, text)),
        (text, _) => Ok((name, text.unwrap_or_default())),
    }
}

/// The value of a key, unless it is empty.
pub(super) fn get<'a>(texts: &'a Texts, name: &str) -> Option<&'a str> {
    let text = texts.get(name)?.trim();
    (!text.is_empty()).then_some(text)
}

/// Add the keys of Java's clients for its settings of TLS. Returns them, each with the name that an error is to use.
pub(super) fn translate_tls(
    texts: &mut Texts,
    read: Read<'_>,
) -> Result<Vec<(&'static str, String)>, String> {
    let (given, mut names) = (texts.clone(), Vec::new());
    for (start, store, java) in PEM {
        let (location, pem) = (format!("{start}.location"), format!("{start}.pem"));
        let path = get(&given, &location);
        let of_java = get(&given, &format!("{store}.location"));
        // `probe` asks for the certificates of the system. A file for both kinds of clients may name the same file twice.
        let path = path.filter(|path| *path != "probe" && Some(*path) != of_java);
        let (name, text) = match (path, get(&given, &pem)) {
            (None, None) => continue,
            (None, Some(text)) => (pem, text.to_owned()),
            (Some(_), Some(_)) if start != "ssl.ca" => {
                return Err(format!(
                    "{location} cannot be combined with {pem}: remove one of them"
                ));
            }
            (Some(path), more) => {
                let name = format!("{location}={path}");
                let text = pem_text(Path::new(path), read);
                let text = text.map_err(|error| format!("{name}: {error}"))?;
                (name, text + more.unwrap_or_default())
            }
        };
        // An empty text would count as no setting, and the system's authorities would be trusted.
        if text.trim().is_empty() {
            return Err(format!("{name} is empty"));
        }
        if of_java.is_some() || get(&given, java).is_some() {
            return Err(format!(
                "{name} cannot be combined with {store}.* of Java's clients: remove one of them"
            ));
        }
        texts.insert(java.to_owned(), text);
        texts.insert(format!("{store}.type"), "PEM".to_owned());
        names.push((java, name));
    }
    for ((_, _, one), (other, _, needed)) in [(PEM[1], PEM[2]), (PEM[2], PEM[1])] {
        if let Some((_, name)) = names.iter().find(|(java, _)| *java == one)
            && !texts.contains_key(needed)
        {
            return Err(format!("{name} also needs {other}.location or {other}.pem"));
        }
    }
    if let Some(list) = get(&given, "ssl.cipher.suites").filter(|list| !list.contains('_')) {
        texts.insert("ssl.cipher.suites".to_owned(), suites(list)?);
    }
    Ok(names)
}

/// The text of a file, or of all files in a directory.
fn pem_text(path: &Path, read: Read<'_>) -> io::Result<String> {
    let text = |bytes: Vec<u8>| format!("{}\n", ottla_text::decode(&bytes).lossy());
    let Ok(entries) = std::fs::read_dir(path) else {
        return read(path).map(text);
    };
    // As for OpenSSL, it may have other things than certificates.
    entries
        .map(|entry| Ok(text(read(&entry?.path()).unwrap_or_default())))
        .collect()
}

/// Java's names for a list of OpenSSL's. Such a list says nothing about TLS 1.3.
fn suites(list: &str) -> Result<String, String> {
    let mut names = Vec::new();
    for name in list.split([':', ',', ' ']).filter(|name| !name.is_empty()) {
        if !name.contains('-') || name.starts_with('-') || name.contains(['!', '+', '@']) {
            return Err(format!(
                "ssl.cipher.suites: {name} is a rule that only OpenSSL knows: name suites such as ECDHE-RSA-AES256-GCM-SHA384"
            ));
        }
        for (openssl, java) in SUITES {
            if let Some(start @ ("ECDHE-RSA-" | "ECDHE-ECDSA-")) = name.strip_suffix(openssl) {
                names.push(format!("TLS_{}WITH_{java}", start.replace('-', "_")));
            }
        }
    }
    names.extend(SUITES.map(|(_, java)| format!("TLS_{java}")));
    Ok(names.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cipher_suites_get_the_names_of_java() {
        assert_eq!(
            suites("ECDHE-ECDSA-CHACHA20-POLY1305:AES128-SHA:AES128-GCM-SHA256").unwrap(),
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,\
             TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256"
        );
        for rule in ["HIGH", "AES128-SHA:!aNULL", "-AES128-SHA"] {
            assert!(suites(rule).unwrap_err().contains("only OpenSSL"), "{rule}");
        }
    }
}
