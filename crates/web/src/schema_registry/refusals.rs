//! Records the registry's errors like those of Kafka's APIs, so that the status names the clients that keep failing.

use std::net::IpAddr;
use std::time::Duration;

use hyper::Method;
use hyper::header::{ACCESS_CONTROL_REQUEST_METHOD, USER_AGENT};
use hyper::http::request::Parts;
use ottla_node::broker::Broker;
use ottla_node::client_usage::Client;
use ottla_node::client_usage::refusal::{Cause, Refusal};
use ottla_node::client_usage::streaks::Retry;
use ottla_schema::{Code, Error};
use ottla_telemetry::problem::streak::Pattern;

/// Maximum length of a quoted message, bytes.
const MAX_MESSAGE: usize = 130;

/// `user` is empty if the client has not authenticated. Its HTTP library stands in for a client id.
pub(super) fn record(broker: &Broker, head: &Parts, (user, host): (&str, IpAddr), error: &Error) {
    let Some(refusal) = refusal_of(head, error, broker.has_authorizer()) else {
        return;
    };
    broker
        .usage
        .refused_client(Client::new(user, library(head), host), &refusal);
}

/// Record a request without credentials. Healthy clients send theirs after this challenge, which ends the streak.
pub(super) fn record_challenge(broker: &Broker, head: &Parts, host: IpAddr) {
    let reason = "it sends no credentials to the schema registry, which answers with HTTP 401";
    let refusal = Refusal {
        pattern: Pattern::Retried,
        advice: Some(
            "Give its registry client credentials of its own, such as basic.auth.user.info.",
        ),
        ..Refusal::new(Cause::Request, "", reason.to_owned())
    };
    let client = Client::new("", library(head), host);
    broker
        .usage
        .failed(client, &refusal, &challenge(broker, head, host));
}

/// Record that a client has sent credentials.
pub(super) fn record_credentials(broker: &Broker, head: &Parts, host: IpAddr) {
    if broker.usage.is_watched(library(head), host) {
        let Retry { key, port, .. } = challenge(broker, head, host);
        broker.usage.succeeded(key, port);
    }
}

/// The answer to a challenge may come on any connection, so all count as one.
fn challenge(broker: &Broker, head: &Parts, host: IpAddr) -> Retry {
    Retry {
        key: broker.usage.hash((library(head), host)),
        port: 0,
        waited: Duration::ZERO,
    }
}

pub(super) fn library(head: &Parts) -> &str {
    let agent = head.headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
    agent
        .and_then(|it| it.split(['/', ' ']).next())
        .unwrap_or_default()
}

/// Record a connection that has failed before its request.
pub(super) fn record_connection(broker: &Broker, host: IpAddr, reason: String) {
    let refusal = Refusal {
        advice: Some(
            "If it is a registry client, check the scheme of its schema.registry.url and its TLS settings. If it is a \
             Kafka client, its bootstrap.servers has the registry's port instead of a broker's.",
        ),
        ..Refusal::new(Cause::Connection("foreign_protocol"), "", reason)
    };
    broker
        .usage
        .refused_client(Client::new("", "", host), &refusal);
}

/// `None` for the answers that healthy clients expect, and for the faults that `registry_failing` reports.
fn refusal_of(head: &Parts, error: &Error, has_acls: bool) -> Option<Refusal<'static>> {
    let status = error.code.status();
    let (pattern, advice) = match error.code {
        // A lookup may fail before a schema is registered.
        Code::SchemaNotFound if head.uri.path().starts_with("/schemas/ids/") => (
            Pattern::Occasional,
            "If the producer has used another registry, or the schema was deleted, import it with its id, because registering \
             it again gives it a new one. Otherwise check that the producer's serializer has the same wire format, with a \
             4-byte id.",
        ),
        Code::SchemaNotFound => (
            Pattern::Occasional,
            "The subject has no version with exactly the client's schema. Generated classes can differ from the file, for \
             example in avro.java.string. Register the client's schema, or set use.latest.version.",
        ),
        Code::VersionNotFound => (
            Pattern::Occasional,
            "The subject exists, so compare its versions with the one that the client asks for. A version is not a schema id. \
             `ottla cluster events` shows whether that version was deleted.",
        ),
        Code::SubjectNotFound => (
            Pattern::Occasional,
            "Check that the client uses the right registry and subject name strategy, and whether `ottla cluster events` \
             shows a deletion. Otherwise register the schema. This is normal for a tool that looks for the schemas of all topics.",
        ),
        Code::SubjectSoftDeleted | Code::VersionSoftDeleted => (
            Pattern::Fenced,
            "It is already deleted. To remove it for good, repeat the request with ?permanent=true.",
        ),
        Code::SubjectNotSoftDeleted | Code::VersionNotSoftDeleted => (
            Pattern::Fenced,
            "A permanent deletion needs a soft one first, so send the request without ?permanent=true before.",
        ),
        Code::NoRoute if names_subject(head.uri.path()) => (
            Pattern::Fenced,
            "If the subject has a slash, the client has to send that as %2F. Otherwise it uses a part of Confluent's API that \
             this registry does not have.",
        ),
        Code::NoRoute | Code::MethodNotAllowed if has_prefix(head.uri.path()) => (
            Pattern::Fenced,
            "This registry has the API of Confluent's, without a prefix. If the client uses that API, remove the prefix from its \
             schema.registry.url. A client for the API of Apicurio or Hortonworks needs a Confluent-compatible serializer instead.",
        ),
        Code::MethodNotAllowed if head.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD) => (
            Pattern::Fenced,
            "This is a browser's CORS preflight, and the registry allows no requests from other origins. Serve the web \
             page and the registry through the same reverse proxy.",
        ),
        Code::MethodNotAllowed => (
            Pattern::Fenced,
            "Check the method and the path. A slash in a subject has to be sent as %2F.",
        ),
        _ if matches!(status, 404 | 500) => return None,
        Code::Incompatible => (
            Pattern::Refused,
            "`ottla cluster clients` has the registry's reason. If this is another record type, check the client's topic and \
             subject name strategy. Otherwise make the schema compatible. Relaxing the subject's compatibility level can break \
             its consumers.",
        ),
        Code::InvalidSchema => (
            Pattern::Refused,
            "Check the schema, its references and its schemaType. Without that field, it is parsed as Avro. \
             `ottla cluster clients` has the registry's reason.",
        ),
        Code::NotPermitted => (
            Pattern::Refused,
            "Check that the mode of the registry and of the subject allows this. `ottla cluster events` says who has changed it. \
             Only an import may send an id or a version with its schema, and these must not be taken.",
        ),
        Code::StillReferenced => (
            Pattern::Refused,
            "Another schema refers to it, so delete that one first. The version's path with /referencedby lists their ids.",
        ),
        Code::Unauthorized => (
            Pattern::Refused,
            "Its login fails, so compare its credentials with those that the registry accepts.",
        ),
        Code::Forbidden if head.method == Method::PUT && head.uri.path().starts_with("/config") => {
            (
                Pattern::Refused,
                "It tries to change a compatibility level. Some libraries, such as that of KafkaJS, do that with each registration \
             unless they are given the current level. Only if it should change the level, grant the permission that \
             `ottla cluster clients` names.",
            )
        }
        Code::Forbidden => (
            Pattern::Refused,
            "`ottla cluster clients` names the permission that it lacks. Grant that only if it should send this request. A \
             producer that should only use existing schemas needs auto.register.schemas=false instead.",
        ),
        _ if has_acls => (
            Pattern::Refused,
            "`ottla cluster clients` has the registry's reason.",
        ),
        _ => (
            Pattern::Refused,
            "If the reason is about the subject or its versions, `ottla cluster events` shows who has changed them. \
             Otherwise correct the request that the client sends.",
        ),
    };
    let public = format!(
        "the schema registry answers {} {} with HTTP {status}",
        head.method,
        head.uri.path()
    );
    // The message may quote a schema, or tell whether a user exists.
    let exact = format!("{public}: {}", end_of(error.message.trim_end_matches('.')));
    let is_private = has_acls || error.code == Code::Unauthorized;
    let reason = if is_private { public } else { exact.clone() };
    Some(Refusal {
        pattern,
        advice: Some(advice),
        private_reason: exact,
        ..Refusal::new(Cause::Request, "", reason)
    })
}

/// Whether a path begins like one with a subject. Scanners and health checks ask for other unknown paths.
fn names_subject(path: &str) -> bool {
    let starts = [
        "/subjects/",
        "/compatibility/subjects/",
        "/config/",
        "/mode/",
    ];
    starts.iter().any(|it| path.starts_with(it))
}

/// Whether a path of the registry comes after something else, as other vendors' registries expect.
fn has_prefix(path: &str) -> bool {
    let starts = ["/subjects", "/schemas/"]
        .into_iter()
        .filter_map(|it| path.find(it));
    starts.min().is_some_and(|at| at > 0)
}

/// A recorded reason has limited room, and the registry's long messages name the offending field last.
fn end_of(message: &str) -> String {
    match message.len().saturating_sub(MAX_MESSAGE) {
        0 => message.to_owned(),
        start => {
            let end = &message[message.ceil_char_boundary(start)..];
            format!("… {}", end.split_once(' ').map_or(end, |(_, words)| words))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hyper::Request;
    use ottla_protocol::ids::Timestamp;

    use super::*;
    use ottla_node::broker::testing::{broker_with, fixed};
    use ottla_runtime::clock::ManualClock;

    #[tokio::test]
    async fn a_challenge_counts_only_if_no_credentials_follow() {
        let clock = Arc::new(ManualClock::new(Timestamp(0)));
        let broker = broker_with(fixed(Default::default()), Arc::clone(&clock) as _);
        let host = IpAddr::from([192, 0, 2, 9]);
        let head = |agent| {
            Request::get("/")
                .header(USER_AGENT, agent)
                .body(())
                .unwrap()
                .into_parts()
                .0
        };
        for _ in 0..30 {
            clock.advance(Duration::from_secs(1));
            record_challenge(&broker, &head("forgetful/1"), host);
            record_credentials(&broker, &head("polite/1"), host);
            record_challenge(&broker, &head("polite/1"), host);
        }
        let clients = broker
            .usage
            .lasting(&|_| true)
            .into_iter()
            .flat_map(|it| it.clients);
        assert_eq!(Vec::from_iter(clients), [("forgetful".into(), host)]);
    }

    #[test]
    fn a_prefix_is_what_comes_before_a_path_of_the_registry() {
        assert!(has_prefix("/apis/ccompat/v7/subjects/a") && has_prefix("/api/schemas/ids/1"));
        assert!(!has_prefix("/schemas/ids/1/subjects") && !has_prefix("/v1/metadata/id"));
    }

    #[test]
    fn an_unknown_path_is_reported_if_it_may_have_an_unescaped_subject() {
        let advice = |path| {
            let head = Request::get(path).body(()).unwrap().into_parts().0;
            refusal_of(&head, &Code::NoRoute.because(""), false)?.advice
        };
        for path in [
            "/subjects/a/b.proto/versions/1",
            "/compatibility/subjects/a/b/versions",
        ] {
            assert!(advice(path).is_some_and(|it| it.contains("%2F")), "{path}");
        }
        assert_eq!(advice("/favicon.ico"), None);
    }

    #[test]
    fn a_refusal_names_the_request_and_quotes_the_schema_only_without_acls() {
        let request = Request::post("/subjects/a-value/versions").body(());
        let head = request.unwrap().into_parts().0;
        let error = Code::Incompatible.because("é".repeat(200) + "the field email has no default");
        for has_acls in [false, true] {
            let refusal = refusal_of(&head, &error, has_acls).unwrap();
            assert!(
                refusal
                    .reason
                    .contains("POST /subjects/a-value/versions with HTTP 409")
            );
            assert_eq!(refusal.reason.contains("email"), !has_acls);
            assert!(refusal.private_reason.contains("email") && refusal.private_reason.len() < 250);
        }
        assert!(refusal_of(&head, &Code::NoConfig.because(""), false).is_none());
    }
}
