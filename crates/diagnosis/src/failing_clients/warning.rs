//! Lasting failures as entries in the node's list of problems. No I/O.

use ottla_node::client_usage::advice;
use ottla_node::client_usage::error_class::{Work, classify};
use ottla_node::client_usage::failing::Failing;
use ottla_node::client_usage::refusal::named_resource;
use ottla_node::client_usage::refusal::{Cause, failure_of};
use ottla_protocol::ResponseError;
use ottla_security::{Operation, ResourceType};
use ottla_telemetry::events::words::counted;
use ottla_telemetry::problem::argument;
use ottla_telemetry::problem::{ANY_PRINCIPAL, Kind, Problem, Severity, Subject, Text};

pub(super) fn kind(failing: &Failing) -> Kind {
    let work = failing.answer.map(|(api, _)| Work::from_api(api));
    match failing.cause {
        Cause::TooLarge => Kind::RecordsTooLarge,
        Cause::MissingKey => Kind::RecordsWithoutKey,
        Cause::Timestamp | Cause::Schema | Cause::InvalidBatch | Cause::ReadOnly => {
            Kind::RecordsRefused
        }
        Cause::MissingTopic => Kind::TopicMissing,
        Cause::Denied { .. } => Kind::AccessDenied,
        Cause::Connection("authentication" | "session_expired") => Kind::LoginFailing,
        Cause::Connection(_) => Kind::ConnectionsRefused,
        Cause::Request | Cause::Routine | Cause::Throttled => Kind::RequestsRefused,
        Cause::Aborted => Kind::ClientLooping,
        Cause::Slow(_) | Cause::Stalled(_) => Kind::RequestsSlow,
        Cause::Cluster => match work.filter(|_| failing.is_of_topic()) {
            Some(Work::Write) => Kind::WritesFailing,
            Some(Work::Read) => Kind::ReadsFailing,
            _ => Kind::RequestsFailing,
        },
        Cause::Misconfigured => Kind::RequestsFailing,
    }
}

/// The note for a refusal that is not lasting.
pub(super) fn note(failing: &Failing) -> Problem {
    let note = with_text(failing, requests(failing) + " have failed recently");
    note.with_severity(Severity::Note)
}

/// The problem. Its text is the same on all nodes that refuse the client, so that it becomes one line.
pub(super) fn problem(failing: &Failing) -> Problem {
    with_text(failing, text(failing))
}

fn with_text(failing: &Failing, text: Text) -> Problem {
    let (first_client, clients) = who(failing);
    let mut addresses = Vec::from_iter(failing.clients.iter().map(|(_, it)| it.to_string()));
    addresses.sort();
    addresses.dedup();
    let addresses = addresses.join(", ");
    let mut reason = self::reason(failing);
    if failing.more_topics > 0 {
        reason += &format!(
            "; the same for at least {}",
            counted(failing.more_topics, "other topic")
        );
    }
    let advice = failing
        .advice
        .map_or_else(|| usual_advice(failing), str::to_owned);
    let kind = self::kind(failing);
    if matches!(kind, Kind::WritesFailing | Kind::ReadsFailing) {
        // Every reader has to learn of it, but not every reader may see clients.
        let problem = Problem::from_text(kind, Subject::Topic(failing.subject.clone()), text);
        return Problem {
            evidence: vec![format!("it affects {clients}, last from {addresses}")],
            ..problem.with_detail(reason).with_advice(advice)
        };
    }
    // A client without an id already goes by its address.
    let has_id = failing.clients.iter().any(|(id, _)| !id.is_empty());
    let detail = if has_id {
        format!("{reason}; last from {addresses}")
    } else {
        reason
    };
    let names_user = failing.user != "ANONYMOUS" || kind == Kind::AccessDenied;
    let names_user = names_user && !failing.user.is_empty() && !failing.cause.is_of_cluster();
    let severity = match failing.cause {
        Cause::Misconfigured => Severity::Problem,
        Cause::Stalled(_) => Severity::Warning,
        // Tools ask for the configs of all that they see, and most do without those that they are denied.
        Cause::Denied {
            operation: Operation::DescribeConfigs,
            ..
        } => Severity::Note,
        _ => kind.severity(),
    };
    Problem {
        severity,
        principal: names_user.then(|| format!("User:{}", failing.user)),
        ..Problem::from_text(kind, Subject::Client(first_client), text)
            .with_detail(detail)
            .with_advice(advice)
    }
}

fn requests(failing: &Failing) -> Text {
    let requests = "requests of " + who(failing).1;
    if failing.subject.is_empty() {
        return requests;
    }
    requests + " for " + named_resource(failing.resource_type, &failing.subject)
}

fn text(failing: &Failing) -> Text {
    let clients = who(failing).1;
    let resource = named_resource(failing.resource_type, &failing.subject);
    let requests = "the " + self::requests(failing);
    let of_api = |api: &'static str| Text::from("the ") + api + " " + self::requests(failing);
    match failing.cause {
        Cause::Connection("authentication") => "the logins of " + clients + " keep failing",
        Cause::Connection(_) => "the connections of " + clients + " keep being closed",
        Cause::Denied { operation, .. } => {
            Text::words(operation) + " on " + resource + " keeps being denied to " + clients
        }
        Cause::Aborted => "the transactions of " + resource + " keep being aborted by " + clients,
        Cause::Slow(api) => of_api(api) + " are slow",
        Cause::Stalled(api) => of_api(api) + " keep taking several seconds, and may time out",
        Cause::Throttled => requests + " keep being throttled",
        Cause::MissingTopic if failing.subject.is_empty() => {
            "a topic with an empty name is missing for " + clients
        }
        Cause::MissingTopic => resource + " is missing for " + clients,
        Cause::Cluster | Cause::Misconfigured => match kind(failing) {
            Kind::WritesFailing => "writes to " + resource + " keep failing",
            Kind::ReadsFailing => "reads from " + resource + " keep failing",
            _ => requests + " keep failing",
        },
        Cause::Request if matches!(failing.answer, Some((_, ResponseError::RequestTimedOut))) => {
            requests + " keep timing out"
        }
        Cause::Request | Cause::Routine => requests + " keep being refused",
        _ if failing.subject.is_empty() => requests + " keep being refused",
        Cause::TooLarge => resource + " keeps refusing the records of " + clients + " as too large",
        _ => resource + " keeps refusing the records of " + clients,
    }
}

/// The usual reason and advice for the error code. They do not apply if the broker has found another culprit.
fn usual_for_code(failing: &Failing) -> (&'static str, &'static str) {
    let is_usual = |(api, error): &(&str, _)| {
        classify(api, *error).is_some_and(|(cause, _)| cause == failing.cause)
    };
    let answer = failing.answer.filter(is_usual);
    answer.map_or(("", ""), |(api, error)| advice::advice_for(api, error))
}

/// The reason, and the error code if the cause does not tell it.
fn reason(failing: &Failing) -> String {
    let Some(answer) = failing.answer else {
        return failing.reason.clone();
    };
    let reason = match failing.reason.as_str() {
        "" => usual_for_code(failing).0,
        reason => reason,
    };
    match failing.cause {
        _ if reason.is_empty() => failure_of(answer),
        cause
            if cause.is_general()
                || answer.0.ends_with("OffsetCommit")
                || Work::from_api(answer.0) == Work::Change =>
        {
            format!("{reason} ({})", failure_of(answer))
        }
        _ => reason.to_owned(),
    }
}

/// The id of the first client, and all of them in words. One without an id goes by its address.
fn who(failing: &Failing) -> (String, Text) {
    let names = failing.clients.iter().map(|(id, address)| {
        if id.is_empty() {
            address.to_string()
        } else {
            id.to_string()
        }
    });
    let mut names: Vec<_> = names.collect();
    names.dedup();
    let listed = Text::list(names.iter().map(|it| Text::name(it)));
    let words = match names.len() {
        1 => "client " + listed,
        _ if failing.has_more_clients => "the clients " + listed + " and others",
        _ => "the clients " + listed,
    };
    (names.into_iter().next().unwrap_or_default(), words)
}

fn usual_advice(failing: &Failing) -> String {
    let topic = argument(&failing.subject, "TOPIC");
    let error = failing.answer.map(|(_, error)| error);
    let advice = match failing.cause {
        Cause::TooLarge if failing.subject.is_empty() => {
            "Lower max.request.size in the client, or raise socket.request.max.bytes."
        }
        Cause::TooLarge => {
            let limit = match error {
                Some(ResponseError::RecordListTooLarge) => "segment.bytes",
                _ => "max.message.bytes",
            };
            return format!(
                "Send smaller batches, or run `ottla topic alter {topic} --config {limit}=BYTES`."
            );
        }
        Cause::MissingKey => "Give each record a key, or write to a topic that is not compacted.",
        Cause::MissingTopic if error == Some(ResponseError::InvalidTopicException) => {
            "Correct the name in the client."
        }
        Cause::MissingTopic => {
            return format!(
                "Check the name and the cluster in the client. Unless it creates the topic itself, run `ottla topic create {topic}`."
            );
        }
        Cause::Denied {
            is_explicit: true, ..
        } => "If the client should have access, find the denial with `ottla acl list`.",
        Cause::Denied {
            operation: Operation::ClusterAction,
            ..
        } => {
            "If this is a node, add its principal to super.users. No application should have that permission."
        }
        Cause::Denied {
            operation,
            resource_type,
            ..
        } => return advice_on_acl(failing, operation, resource_type),
        Cause::Timestamp => {
            "Check the producer's clock, or raise the topic's message.timestamp.before.max.ms or message.timestamp.after.max.ms."
        }
        Cause::Schema => {
            "Let the producer use a serializer with this cluster's registry, and the topic's strategy for subjects."
        }
        Cause::Throttled => {
            "Raise the quota, which `ottla quota list` shows, or let the client slow down."
        }
        Cause::Slow(_) | Cause::Stalled(_) => {
            "Look at the CPU, the disks and the network of the brokers, and at the load in `ottla cluster clients`."
        }
        Cause::Aborted => "Look at the producer's log for why it aborts or restarts.",
        Cause::ReadOnly => "Let the producer write to another topic, or stop it.",
        Cause::Request | Cause::Cluster | Cause::InvalidBatch
            if !usual_for_code(failing).1.is_empty() =>
        {
            usual_for_code(failing).1
        }
        Cause::Request | Cause::Routine => {
            "Look at `ottla cluster clients` and at the client's log for details."
        }
        Cause::Cluster | Cause::Misconfigured => {
            "Look at the other problems of the cluster, and at the log of this broker."
        }
        Cause::InvalidBatch => {
            "Check how the application builds its records, and the version of its library."
        }
        Cause::Connection("authentication") => {
            "Check the client's mechanism and credentials; `ottla cluster clients` has the reason."
        }
        Cause::Connection("session_expired") => {
            "Let the client renew its token and re-authenticate (KIP-368), or raise connections.max.reauth.ms."
        }
        Cause::Connection("unsupported_version") => {
            "Use a client whose protocol versions this broker supports."
        }
        Cause::Connection("foreign_protocol") => {
            "Check the client's port and its security.protocol, and what any proxy does about TLS."
        }
        Cause::Connection("proxy_header") => {
            "Turn the PROXY protocol off in the load balancer at that address."
        }
        Cause::Connection("slow_request") => "Check the network between the client and the broker.",
        Cause::Connection("connection_limit") => {
            "Raise the limit that the reason names, or find the clients that open many connections."
        }
        Cause::Connection(_) => {
            "Upgrade the client's library, and check that no threads or processes share one connection."
        }
    };
    advice.to_owned()
}

fn advice_on_acl(failing: &Failing, operation: Operation, resource_type: ResourceType) -> String {
    let name = |placeholder| argument(&failing.subject, placeholder);
    let resource = match resource_type {
        ResourceType::Topic => format!("--topic {}", name("TOPIC")),
        ResourceType::Group => format!("--group {}", name("GROUP")),
        ResourceType::TransactionalId => format!("--transactional-id {}", name("ID")),
        _ => "--cluster".to_owned(),
    };
    // A client that may not describe something never gets to the request that shows what it wants.
    let choices = match (operation, resource_type) {
        (Operation::Describe, ResourceType::Topic) => "write for a producer, read for a consumer",
        (Operation::Describe, ResourceType::Group) => "read for a consumer",
        (Operation::Describe, ResourceType::TransactionalId) => "write for a producer",
        _ => "",
    };
    let mut operation = operation.to_string().to_lowercase().replace('_', "-");
    let mut more = String::new();
    if !choices.is_empty() {
        "OPERATION".clone_into(&mut operation);
        more = format!(" OPERATION is {choices}, or describe.");
    }
    format!(
        "If the client should have access, run `ottla acl add {ANY_PRINCIPAL} --operation {operation} {resource}`.{more}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_raises_the_limit_that_was_exceeded() {
        for (error, limit) in [
            (ResponseError::MessageTooLarge, "max.message.bytes="),
            (ResponseError::RecordListTooLarge, "segment.bytes="),
        ] {
            let failing = Failing {
                answer: Some(("Produce", error)),
                ..Failing::in_topic(Cause::TooLarge, "orders")
            };
            assert!(usual_advice(&failing).contains(limit), "{limit}");
        }
    }

    #[test]
    fn a_client_that_may_not_describe_is_not_assumed_to_write() {
        let advice = |operation| {
            advice_on_acl(
                &Failing::in_topic(Cause::Request, "t"),
                operation,
                ResourceType::Topic,
            )
        };
        assert!(advice(Operation::Describe).contains("--operation OPERATION --topic t"));
        assert!(advice(Operation::Write).contains("--operation write --topic t"));
    }

    #[test]
    fn names_stay_out_of_commands_and_the_principal_out_of_the_text() {
        let denied = Cause::Denied {
            operation: Operation::Write,
            resource_type: ResourceType::Topic,
            is_explicit: false,
        };
        for cause in [Cause::TooLarge, Cause::MissingTopic, denied] {
            let lasting = Failing {
                user: "alice".to_owned(),
                clients: vec![("`id`".into(), [10, 0, 0, 1].into())],
                reason: "why".to_owned(),
                ..Failing::in_topic(cause, "a; `reboot`")
            };
            let problem = problem(&lasting);
            assert!(problem.advice.contains(" TOPIC") && !problem.advice.contains("reboot"));
            assert!(!problem.line().contains(['`', '\n']), "{problem:?}");
            assert_eq!(problem.principal.as_deref(), Some("User:alice"));
            assert_eq!(problem.topics, Some(vec![lasting.subject.clone()]));
            let hidden = Problem {
                principal: None,
                ..problem
            };
            assert!(!format!("{hidden:?}").contains("alice"));
        }
    }
}
