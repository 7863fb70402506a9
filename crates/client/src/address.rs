//! The addresses of bootstrap servers: `host`, `host:port`, or either after a scheme such as `SASL_SSL://`.
//!
//! Java's clients ignore the scheme, so it can be the name of a listener. librdkafka takes only security protocols, and
//! compares them with `security.protocol`. Here any scheme is taken, unless it asks for protection that the connection
//! would not have.

use ottla_config::{Endpoint, SecurityProtocol};

/// The port of an address that has none.
const DEFAULT_PORT: u16 = 9092;

/// An address as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Empty if there is none.
    scheme: String,
    pub endpoint: Endpoint,
}

impl Address {
    /// Parses a list with commas or spaces between its addresses.
    pub fn list(text: &str) -> Result<Vec<Self>, String> {
        let parts = text.split(|c: char| c == ',' || c == '\u{feff}' || c.is_whitespace());
        parts
            .filter(|one| !one.is_empty())
            .map(Self::parse)
            .collect()
    }

    fn parse(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let is_name = |c: char| c.is_ascii_alphanumeric() || "-%._+".contains(c);
        if rest.is_empty() || !scheme.chars().all(is_name) {
            return Err(format!("Unable to parse {text} as host:port"));
        }
        // The resolver would take a number for an IPv4 address.
        if rest.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(format!(
                "{text} has no host: did you mean localhost:{rest}?"
            ));
        }
        let mut endpoint = match rest.contains(':') && !rest.ends_with(']') {
            true => Endpoint::parse(rest)?,
            false => Endpoint::parse(&format!("{rest}:{DEFAULT_PORT}"))?,
        };
        // As in `listeners=PLAINTEXT://:9092`.
        if endpoint.host.is_empty() {
            "localhost".clone_into(&mut endpoint.host);
        }
        let scheme = scheme.to_owned();
        Ok(Self { scheme, endpoint })
    }

    /// Fails if the scheme asks for encryption or a login that `protocol` does not have.
    pub fn check(&self, protocol: SecurityProtocol) -> Result<(), String> {
        let name = self.scheme.to_ascii_uppercase();
        // In `SASL_PLAINTEXT` and `NO_TLS` not every word asks for something.
        let words: Vec<_> = name.split(['_', '-', '.', '+']).collect();
        let asks_for = |parts: &[&str]| {
            words.iter().enumerate().any(|(at, word)| {
                let is_denied = ["NO", "NON", "IN", "UN"].iter().any(|not| {
                    let rest = word.strip_prefix(not);
                    rest.is_some_and(|rest| parts.iter().any(|part| rest.starts_with(part)))
                        || (not.starts_with('N') && at > 0 && words[at - 1] == *not)
                });
                !is_denied && parts.iter().any(|part| word.contains(part))
            })
        };
        let has_tls = matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);
        let missing = if asks_for(&["SSL", "TLS", "HTTPS", "ENCRYPT"]) && !has_tls {
            "TLS"
        } else if asks_for(&["SASL", "SCRAM"]) && !protocol.uses_sasl() {
            "a login"
        } else if asks_for(&["SECURE"]) && protocol == SecurityProtocol::Plaintext {
            "protection"
        } else {
            return Ok(());
        };
        Err(format!(
            "{}:// is not what security.protocol says: it asks for {missing}, which {protocol} does not have",
            self.scheme
        ))
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn lists_have_any_schemes_and_separators() {
        let hosts = [
            ("a", "a:9092"),
            ("b.c:1", "b.c:1"),
            (":3", "localhost:3"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:2", "[::1]:2"),
        ];
        for seed in seeds(50) {
            let mut random = Random(seed);
            let (mut text, mut expected) = (String::new(), Vec::new());
            for _ in 0..random.index(4) {
                let (host, endpoint) = random.one_of(&hosts);
                text += random.one_of(&["", "PLAINTEXT://", "ssl://", "MY_LISTENER-1://"]);
                text += host;
                text += random.one_of(&[",", ", ", " ", ",,"]);
                expected.push(endpoint);
            }
            let list = Address::list(&text).unwrap();
            let found: Vec<_> = list.iter().map(|one| one.endpoint.to_string()).collect();
            assert_eq!(found, expected, "seed {seed}");
        }
        for bad in [
            "SSL://",
            "a:1;SSL://b:1",
            "A://SSL://b:1",
            "a:b",
            "a:1/b",
            "9092",
        ] {
            assert!(Address::list(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn no_scheme_that_asks_for_protection_is_passed_over() {
        use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
        let all = [Plaintext, Ssl, SaslPlaintext, SaslSsl];
        for (schemes, accepted) in [
            (
                "PLAINTEXT plaintext PLAINTEXT_HOST INTERNAL INSECURE NO_TLS kafka",
                &all[..],
            ),
            ("SSL tls EXTERNAL_SSL MTLS kafka+ssl https", &[Ssl, SaslSsl]),
            ("SASL_PLAINTEXT SASL", &[SaslPlaintext, SaslSsl]),
            ("SASL_SSL sasl_ssl", &[SaslSsl]),
            ("SECURE", &all[1..]),
        ] {
            for scheme in schemes.split(' ') {
                let address = Address::parse(&format!("{scheme}://a:1")).unwrap();
                for protocol in all {
                    assert_eq!(
                        address.check(protocol).is_ok(),
                        accepted.contains(&protocol),
                        "{scheme} {protocol}"
                    );
                }
            }
        }
    }
}
