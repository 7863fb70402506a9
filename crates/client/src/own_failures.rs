//! Records the requests that a node sends to other nodes and that keep failing, for its list of problems.
//!
//! A rejected login or certificate is left to `telemetry/problem/node_refusals.rs`, because both ends report it.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::messages::ApiKey;
use ottla_runtime::clock::Clock;
use ottla_security::sasl::oauthbearer::token_source::NoToken;
use ottla_telemetry::problem::own_failures::OwnFailures;
use ottla_telemetry::problem::streak::Pattern;
use ottla_telemetry::problem::{Kind, Problem, Severity, Subject};

use super::{ClientConfig, ClientError};

/// A request without a response counts as one failure for each such interval of its wait.
const WAIT_STEP_SECONDS: usize = 5;

/// Why a node sends a request.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Errand {
    /// To fetch from this leader.
    Replication(BrokerId),
    /// To send this broker what the text names, such as `transaction markers`.
    Broker(BrokerId, &'static str),
    /// To send the active controller a request with this API key.
    Controller(i16),
}

/// Where the failures of a node's connections are recorded.
pub(super) struct FailureLog {
    node: BrokerId,
    failures: Arc<OwnFailures>,
    clock: Arc<dyn Clock>,
}

impl ClientConfig {
    /// Record the failures of these connections of `node` from now on. Only the first call has an effect.
    pub fn record_failures(
        &self,
        node: BrokerId,
        failures: Arc<OwnFailures>,
        clock: Arc<dyn Clock>,
    ) {
        if let Some(of_node) = &self.node {
            let _unless_set = of_node.failures.set(FailureLog {
                node,
                failures,
                clock,
            });
        }
    }

    /// A request has failed with `error`. `None` means that it has succeeded, or is no longer needed.
    pub fn note_outcome(&self, errand: Errand, error: Option<&ClientError>) {
        if let Some(log) = self.failure_log() {
            log.note(errand, error);
        }
    }

    /// A login has needed a token, and has got one unless there is an `error`.
    pub(super) fn note_token(&self, error: Option<&NoToken>) {
        const ACTIVITY: &str = "token";
        let Some(log) = self.failure_log() else {
            return;
        };
        // The two listeners between nodes can have different providers.
        let resource = if self.bootstrap.is_empty() {
            "brokers"
        } else {
            "controllers"
        };
        let Some(error) = error else {
            return log.failures.succeeded(ACTIVITY, resource);
        };
        let text = "it has no valid OAuth token, so it cannot connect to the other nodes";
        let mut problem = Problem::new(Kind::TokenNotRenewed, Subject::Node, text)
            .with_detail(error.to_string())
            .with_advice(
                "Check the identity provider, and the client id and secret of the nodes. They recover by themselves \
                 once they get a token.",
            )
            .urgent(true);
        problem.severity = Severity::Problem;
        (log.failures).failed(
            ACTIVITY,
            resource,
            Pattern::Refused,
            problem,
            log.clock.monotonic(),
        );
    }

    fn failure_log(&self) -> Option<&FailureLog> {
        self.node.as_ref()?.failures.get()
    }
}

impl FailureLog {
    fn note(&self, errand: Errand, error: Option<&ClientError>) {
        // Brokers of Apache Kafka and of older releases lack some of our APIs.
        let error = error
            .filter(|it| it.obstacle().is_none() && !matches!(it, ClientError::Unsupported { .. }));
        if error.is_none() && !self.failures.has_streaks() {
            return;
        }
        let (activity, resource) = match errand {
            Errand::Replication(leader) => ("fetch", leader.to_string()),
            Errand::Broker(broker, what) => (what, broker.to_string()),
            Errand::Controller(key) => ("controller", key.to_string()),
        };
        let Some(error) = error else {
            return self.failures.succeeded(activity, &resource);
        };
        let waited = match error {
            ClientError::Timeout { seconds, .. } => *seconds,
            _ => 0,
        };
        let now = self.clock.monotonic();
        let problem = self.problem(errand, error);
        for age in (0..=waited).rev().step_by(WAIT_STEP_SECONDS) {
            let at = now.saturating_sub(Duration::from_secs(age));
            // After a failover the next request goes elsewhere, so no success follows here.
            (self.failures).failed(
                activity,
                &resource,
                Pattern::Occasional,
                problem.clone(),
                at,
            );
        }
    }

    fn problem(&self, errand: Errand, error: &ClientError) -> Problem {
        let node = self.node;
        let (problem, peer) = match errand {
            Errand::Replication(leader) => {
                let text = format!("broker {node} cannot replicate from broker {leader}");
                let problem =
                    Problem::new(Kind::ReplicationFailing, Subject::Broker(leader.0), text);
                (problem, format!("broker {leader}"))
            }
            Errand::Broker(broker, what) => {
                let text = format!("broker {node} cannot send {what} to broker {broker}");
                let problem =
                    Problem::new(Kind::NodeRequestsFailing, Subject::Broker(broker.0), text);
                (problem, format!("broker {broker}"))
            }
            Errand::Controller(key) => {
                let api = ApiKey::try_from(key)
                    .map_or_else(|_| format!("API {key}"), |api| format!("{api:?}"));
                let text = format!("its {api} requests to the active controller keep failing");
                let problem = Problem::new(Kind::NodeRequestsFailing, Subject::Node, text);
                (problem, "the active controller".to_owned())
            }
        };
        problem
            .with_detail(error.for_log())
            .with_advice(advice(error, node, &peer))
    }
}

fn advice(error: &ClientError, node: BrokerId, peer: &str) -> String {
    match error {
        ClientError::Connect { .. } => format!(
            "Check that {peer} advertises the right address for the listener between nodes, and that DNS and firewalls \
             let broker {node} reach it. For a controller, also check its address in controller.quorum.voters."
        ),
        ClientError::Timeout { .. } => {
            format!(
                "Check the network between broker {node} and {peer}, and whether {peer} is overloaded or hangs."
            )
        }
        ClientError::Closed { .. } | ClientError::Tls { .. } | ClientError::Malformed { .. } => {
            format!(
                "Compare the security protocol of that listener on both nodes, and check the connection limits of {peer} \
             and any proxy in front of it. Its log says why it closes a connection."
            )
        }
        _ if error.code() == Some(ResponseError::ClusterAuthorizationFailed) => {
            format!(
                "Add the principal of broker {node} to super.users, or allow it ClusterAction on the cluster. If that is \
                 User:ANONYMOUS, give the listener authentication instead."
            )
        }
        _ => format!("The logs of broker {node} and {peer} have the details."),
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use ottla_protocol::ids::Timestamp;

    use super::*;
    use ottla_config::Endpoint;
    use ottla_runtime::clock::ManualClock;

    const FETCH: Errand = Errand::Replication(BrokerId(1));

    fn log() -> (FailureLog, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::new(Timestamp(0)));
        clock.advance(Duration::from_secs(100));
        let log = FailureLog {
            node: BrokerId(3),
            failures: Arc::default(),
            clock: Arc::clone(&clock) as _,
        };
        (log, clock)
    }

    fn lines(log: &FailureLog) -> Vec<String> {
        let lasting = log.failures.lasting(log.clock.monotonic());
        lasting.iter().map(|it| it.line()).collect()
    }

    fn endpoint() -> Endpoint {
        Endpoint::parse("b1:9092").unwrap()
    }

    #[test]
    fn a_restart_of_the_peer_is_no_problem_but_an_endless_failure_is() {
        let (log, clock) = log();
        let refused = ClientError::Connect {
            endpoint: endpoint(),
            error: ErrorKind::ConnectionRefused.into(),
        };
        let fail = |seconds| {
            for _ in 0..seconds {
                clock.advance(Duration::from_secs(1));
                log.note(FETCH, Some(&refused));
            }
        };
        for _ in 0..10 {
            fail(15);
            assert_eq!(lines(&log), [""; 0]);
            clock.advance(Duration::from_secs(20));
        }
        fail(21);
        assert_eq!(
            lines(&log),
            [
                "broker 3 cannot replicate from broker 1: cannot connect to b1:9092: connection refused"
            ]
        );
        log.note(Errand::Broker(BrokerId(1), "transaction markers"), None);
        assert_eq!(lines(&log).len(), 1);
        log.note(FETCH, None);
        assert_eq!(lines(&log), [""; 0]);
    }

    #[test]
    fn one_request_that_gets_no_response_for_long_is_enough() {
        for (seconds, count) in [(5, 0), (30, 1)] {
            let (log, _) = log();
            let endpoint = endpoint();
            log.note(FETCH, Some(&ClientError::Timeout { endpoint, seconds }));
            assert_eq!(lines(&log).len(), count);
        }
    }
}
