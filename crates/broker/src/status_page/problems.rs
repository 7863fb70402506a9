//! What is wrong with this broker that only it can see, in words, and what to do about it.

use std::time::Duration;

use ottla_protocol::declared::ottla_status::NodeProblem;

use super::history::Refusals;
use super::units::{bytes, counted, duration};
use crate::cluster_health::{NO_CONTROLLER, NO_REGISTRY, NO_SPACE};
use crate::partition::log_dirs::LogDirState;

/// A disk with less free space than this share is reported.
const LOW_DISK: f64 = 0.1;
/// Certificates are reported this long before they expire, ms.
const CERTIFICATE_MS: i64 = 14 * 86_400_000;
/// Samples over which the lag of a group must not shrink before it counts as behind: five minutes.
const BEHIND_SAMPLES: usize = 60;
/// Maximum number of refused clients and certificates that are listed.
const LISTED: usize = 5;

/// A data directory.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Directory {
    /// Path.
    pub(super) path: String,
    /// Whether it can be used.
    pub(super) state: LogDirState,
    /// Free space and size of its file system, bytes; `None` if unknown.
    pub(super) space: Option<(u64, u64)>,
}

/// A certificate of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expiry {
    /// Listener.
    pub(super) listener: String,
    /// Subject.
    pub(super) subject: String,
    /// Time until it expires, ms; negative if it has.
    pub(super) left_ms: i64,
}

/// The state from which problems are found.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerFacts {
    /// Whether all logs are open.
    pub(super) is_loaded: bool,
    /// Failed health checks: the name and the reason.
    pub(super) findings: Vec<(&'static str, String)>,
    /// The data directories.
    pub(super) directories: Vec<Directory>,
    /// Paths of the data directories that may lack acknowledged records.
    pub(super) with_lost_records: Vec<String>,
    /// Damaged replicas and a wrong clock, as `ottla cluster status` words them.
    pub(super) of_replicas: Vec<String>,
    /// Clients that were refused lately.
    pub(super) refusals: Vec<Refusals>,
    /// Certificates of the listeners.
    pub(super) certificates: Vec<Expiry>,
    /// Listeners that check no issuer or no audience of their tokens, in words.
    pub(super) unverified_claims: Vec<String>,
    /// Why this single node seems to be one of several, as `ottla cluster status` words it.
    pub(super) of_siblings: Option<String>,
}

/// Whether the lag of a group has not shrunk for five minutes. `lags` are its samples, the latest last.
pub(super) fn is_stuck(lags: &[f32]) -> bool {
    let start = lags.len().saturating_sub(BEHIND_SAMPLES);
    match &lags[start..] {
        lags @ [first, .., last] if lags.len() == BEHIND_SAMPLES => {
            last >= first && lags.iter().all(|lag| *lag > 0.0)
        }
        _ => false,
    }
}

/// The problems, the urgent ones first.
pub(super) fn find(facts: &BrokerFacts) -> Vec<NodeProblem> {
    let mut problems = Vec::new();
    let mut add = |is_urgent, what: String, advice: &str| {
        problems.push(NodeProblem {
            is_urgent,
            what,
            advice: advice.to_owned(),
        });
    };
    if !facts.is_loaded {
        let what = "The broker is still opening its logs.".to_owned();
        add(
            false,
            what,
            "Clients wait for the partitions that are not open yet.",
        );
    }
    // The verdict on the cluster names the replicas that have removed records, and `of_replicas` a hung disk.
    for (name, reason) in facts
        .findings
        .iter()
        .filter(|(name, _)| !["replicas", "disks"].contains(name))
    {
        let (subject, advice) = finding(name);
        // Clients notice neither of these. A cluster without any controller is in the verdict.
        let is_urgent = subject != NO_CONTROLLER && *name != "mirrors";
        add(is_urgent, format!("{subject}: {reason}."), advice);
    }
    facts.directories.iter().for_each(|directory| {
        if let Some((is_urgent, what, advice)) = of_directory(directory) {
            add(is_urgent, what, advice);
        }
    });
    for problem in &facts.of_replicas {
        let mut what = format!("{problem}.");
        what[..1].make_ascii_uppercase();
        add(true, what, "");
    }
    for path in &facts.with_lost_records {
        add(
            false,
            format!("The data directory {path} was damaged, and may lack acknowledged records."),
            "The log of this start says what was found and which files were kept. Other replicas restore the records that they have. Check the disk.",
        );
    }
    for refused in facts.refusals.iter().take(LISTED) {
        let (what, advice) = of_refusals(refused);
        add(false, what, advice);
    }
    let expiring = facts.certificates.iter();
    let expiring = expiring.filter(|certificate| certificate.left_ms < CERTIFICATE_MS);
    for Expiry {
        listener,
        subject,
        left_ms,
    } in expiring.take(LISTED)
    {
        let when = match *left_ms {
            ..=0 => "has expired".to_owned(),
            left => format!("expires in {}", duration(left)),
        };
        let what = format!("The certificate {subject} of listener {listener} {when}.");
        let advice = "Replace its file: the broker reads it again by itself.";
        add(*left_ms <= 0, what, advice);
    }
    for line in &facts.unverified_claims {
        let advice = "A provider may sign the tokens of other tenants and services with the same keys. Change the setting and restart the broker.";
        add(false, format!("OAUTHBEARER: {line}."), advice);
    }
    if let Some(warning) = &facts.of_siblings {
        let advice = "A client with the addresses of several clusters sees only a part of its records. The log of this start says what to change.";
        add(
            false,
            format!("This node may be meant to have others beside it: {warning}."),
            advice,
        );
    }
    problems.sort_by_key(|problem| !problem.is_urgent);
    problems
}

fn finding(name: &str) -> (&'static str, &'static str) {
    match name {
        "partitions" => (
            "Partitions are offline",
            "Their clients receive errors unless another replica leads. The broker opens a log again if files or space were short. It copies one with a bad sector if two other replicas are in sync. Otherwise run `ottla log verify`.",
        ),
        "tiered storage" => (
            "Tiered storage has a problem",
            "Segments stay on the local disk until they are copied, and consumers of old records may wait. The broker keeps trying.",
        ),
        "mirrors" => (
            "Not everything is mirrored",
            "The mirrors keep the records that they have. `ottla mirror status` shows each topic.",
        ),
        "groups" => (
            "Consumer groups cannot be served",
            "Their consumers wait. The log has the details.",
        ),
        "share groups" => (
            "The progress of share groups cannot be stored",
            "Their consumers wait. The log has the details.",
        ),
        "transactions" => (
            "Transactions cannot be served",
            "Their producers wait. The log has the details.",
        ),
        "schema-registry" => (
            NO_REGISTRY,
            "It needs the topic with the schemas. The log has the details.",
        ),
        "controllers" | "quorum" => (
            NO_CONTROLLER,
            "Its metadata may be out of date. Look at the voters, and at the network between them and this node.",
        ),
        _ => ("A health check fails", "The log has the details."),
    }
}

/// A directory that has failed is in the verdict on the cluster.
fn of_directory(directory: &Directory) -> Option<(bool, String, &'static str)> {
    let path = &directory.path;
    let free = directory.space.map_or_else(String::new, |(free, total)| {
        format!(
            " {} of {} are free.",
            bytes(free as f64),
            bytes(total as f64)
        )
    });
    match (directory.state, directory.space) {
        (LogDirState::Full, _) => {
            Some((true, format!("The disk of {path} is full.{free}"), NO_SPACE))
        }
        (LogDirState::Available, Some((free_bytes, total)))
            if (free_bytes as f64) < total as f64 * LOW_DISK =>
        {
            Some((
                false,
                format!("The disk of {path} is almost full.{free}"),
                "Shorten retention.ms, delete topics, or add space before producers are refused.",
            ))
        }
        _ => None,
    }
}

fn of_refusals(refused: &Refusals) -> (String, &'static str) {
    let Refusals {
        reason,
        software,
        count,
        ago,
    } = refused;
    let clients = counted(*count, "connection", "connections");
    let (problem, advice) = match *reason {
        "unsupported_version" => (
            "asked for requests that this broker does not have",
            "Use a newer version of the client.",
        ),
        "foreign_protocol" => (
            "spoke another protocol, such as HTTP or TLS",
            "Check the port, and security.protocol in the client's configuration.",
        ),
        "tls_handshake" => (
            "failed in the TLS handshake",
            "Check that the client trusts the broker's certificate, and has one itself if the broker asks for it.",
        ),
        "authentication" => (
            "failed to authenticate",
            "Check the mechanism, the user and the password of the client.",
        ),
        "slow_request" => (
            "stopped in the middle of a request",
            "Check the network between the client and the broker.",
        ),
        "connection_limit" => (
            "had to leave their place to others",
            "Look for clients that open many connections, or raise max.connections.",
        ),
        _ => ("sent requests that cannot be read", "Check what connects."),
    };
    let from = match software.as_str() {
        "unknown" | "__other__" => String::new(),
        software => format!(" of {software}"),
    };
    let ago = match *ago < Duration::from_secs(10) {
        true => "just now".to_owned(),
        false => format!(
            "{} ago",
            duration(i64::try_from(ago.as_millis()).unwrap_or(i64::MAX))
        ),
    };
    let what = format!("{clients}{from} {problem}, last {ago}.");
    (what, advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn healthy() -> BrokerFacts {
        BrokerFacts {
            is_loaded: true,
            directories: vec![Directory {
                path: "/data".to_owned(),
                state: LogDirState::Available,
                space: Some((50, 100)),
            }],
            ..BrokerFacts::default()
        }
    }

    #[test]
    fn a_directory_that_may_lack_records_is_named() {
        let facts = BrokerFacts {
            with_lost_records: vec!["/data".to_owned()],
            ..healthy()
        };
        let expected = "The data directory /data was damaged, and may lack acknowledged records.";
        assert_eq!(found(&facts), [expected]);
    }

    /// What is wrong, in plain spaces; urgent problems begin with an exclamation mark.
    fn found(facts: &BrokerFacts) -> Vec<String> {
        let text = |problem: NodeProblem| {
            let mark = if problem.is_urgent { "!" } else { "" };
            format!("{mark}{}", problem.what).replace('\u{a0}', " ")
        };
        find(facts).into_iter().map(text).collect()
    }

    #[test]
    fn a_healthy_broker_has_no_problems() {
        assert_eq!(found(&healthy()), [""; 0]);
    }

    #[test]
    fn claims_that_are_not_verified_are_a_warning() {
        let facts = BrokerFacts {
            unverified_claims: vec!["tokens of any issuer are accepted".to_owned()],
            ..healthy()
        };
        assert_eq!(
            found(&facts),
            ["OAUTHBEARER: tokens of any issuer are accepted."]
        );
    }

    #[test]
    fn disks_are_reported_before_and_after_they_are_full() {
        let with = |state, free| {
            let mut facts = healthy();
            facts.directories[0].state = state;
            facts.directories[0].space = Some((free, 100));
            found(&facts)
        };
        assert_eq!(
            with(LogDirState::Available, 9),
            ["The disk of /data is almost full. 9 B of 100 B are free."]
        );
        assert_eq!(
            with(LogDirState::Full, 1),
            ["!The disk of /data is full. 1 B of 100 B are free."]
        );
    }

    #[test]
    fn a_group_is_stuck_if_its_lag_does_not_shrink_for_five_minutes() {
        assert!(is_stuck(&[7.0; 60]));
        assert!(!is_stuck(&[7.0; 59]), "too short a time");
        let falling: Vec<_> = (1..=120).rev().map(|lag| lag as f32).collect();
        assert!(!is_stuck(&falling));
        let mut caught_up = [7.0; 120];
        caught_up[90] = 0.0;
        assert!(!is_stuck(&caught_up));
    }

    #[test]
    fn urgent_problems_come_first() {
        let facts = BrokerFacts {
            is_loaded: false,
            findings: vec![("partitions", "1 offline, such as t-0 (gone)".to_owned())],
            refusals: vec![Refusals {
                reason: "authentication",
                software: "librdkafka 2.0.2".to_owned(),
                count: 2,
                ago: Duration::from_secs(130),
            }],
            certificates: [-1, 86_400_000 * 3, CERTIFICATE_MS]
                .map(|left_ms| Expiry {
                    listener: "SSL".to_owned(),
                    subject: "CN=a".to_owned(),
                    left_ms,
                })
                .to_vec(),
            ..healthy()
        };
        assert_eq!(
            found(&facts),
            [
                "!Partitions are offline: 1 offline, such as t-0 (gone).",
                "!The certificate CN=a of listener SSL has expired.",
                "The broker is still opening its logs.",
                "2 connections of librdkafka 2.0.2 failed to authenticate, last 2 min ago.",
                "The certificate CN=a of listener SSL expires in 3 days.",
            ]
        );
    }
}
