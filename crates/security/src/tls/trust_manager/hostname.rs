//! Whether a certificate names the host of a connection (`ssl.endpoint.identification.algorithm=https`), by the rules
//! of Java's `HostnameChecker`.
//!
//! An address must be among the alternative names. A name must be, too, unless there is no DNS name among them: then
//! the CN counts. `*` stands for any part of one label, in all labels but the last.

use std::net::IpAddr;

use rustls::pki_types::ServerName;

use super::general_name::{GeneralName, address, is_label};
use super::refusal::{Reason, printable};
use super::x509::X509;

/// Check that `certificate` is for `host`.
pub(in crate::tls) fn check(certificate: &X509, host: &ServerName<'_>) -> Result<(), Reason> {
    let (mut patterns, mut addresses) = (Vec::new(), Vec::new());
    for name in certificate.extensions.alternative_names.iter().flatten() {
        match name {
            GeneralName::Dns(pattern) => patterns.push(pattern.clone()),
            GeneralName::Ip(bytes) => addresses.extend(address(bytes)),
            _ => {}
        }
    }
    let text = host.to_str().to_ascii_lowercase();
    let is_named = match host {
        ServerName::IpAddress(wanted) => {
            let wanted = IpAddr::from(*wanted).to_canonical();
            addresses.iter().any(|known| known.to_canonical() == wanted)
        }
        _ => {
            let name = text.strip_suffix('.').unwrap_or(&text);
            if !is_host_name(name) {
                return Err(Reason::IllegalHost(text));
            }
            if patterns.is_empty() {
                patterns.extend(
                    certificate
                        .common_name
                        .as_deref()
                        .map(str::to_ascii_lowercase),
                );
            }
            patterns.iter().any(|pattern| matches(pattern, name))
        }
    };
    if is_named {
        return Ok(());
    }
    patterns.extend(addresses.iter().map(IpAddr::to_string));
    let names = match patterns.is_empty() {
        true => "no host in its subjectAltName".to_owned(),
        false => printable(&patterns.join(", ")),
    };
    Err(Reason::OtherHost { host: text, names })
}

/// Whether `pattern` can stand for any host.
pub(super) fn is_pattern(pattern: &str) -> bool {
    let last_label = pattern.rsplit('.').next().unwrap_or_default();
    !last_label.contains('*') && is_host_name(&pattern.replace('*', "x"))
}

fn is_host_name(name: &str) -> bool {
    name.split('.')
        .all(|label| is_label(label) && label.len() <= 63 && !label.ends_with('-'))
}

/// Both are in lower case.
fn matches(pattern: &str, name: &str) -> bool {
    let (patterns, labels) = (pattern.split('.'), name.split('.'));
    is_pattern(pattern)
        && patterns.clone().count() == labels.clone().count()
        && (patterns.zip(labels)).all(|(pattern, label)| matches_label(pattern, label))
}

fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else {
        return pattern == label;
    };
    // The letters of an encoded international name are not those of the name.
    if label.starts_with("xn--") {
        return pattern == "*";
    }
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let rest = label.strip_prefix(first).and_then(|rest| {
        let mut parts = middle.split('*');
        parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
    });
    rest.is_some_and(|rest| rest.ends_with(last))
}
