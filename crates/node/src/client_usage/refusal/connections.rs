//! The connections that the broker closes. No I/O.

use super::{Cause, Refusal};

impl Refusal<'_> {
    /// The broker has closed a connection. `label` is the `reason` in `ottla_clients_refused_total`. The `error` of a login
    /// or a TLS handshake may name a user or a certificate, and may tell whether a user exists.
    pub fn for_connection(
        label: &'static str,
        software: Option<&str>,
        error: &dyn std::error::Error,
    ) -> Self {
        let library = software.map_or_else(String::new, |software| format!(" ({software})"));
        let exact = format!("{error}{library}");
        let reason = match label {
            "authentication" => format!("its login fails{library}"),
            _ => exact.clone(),
        };
        Self {
            private_reason: exact,
            ..Self::new(Cause::Connection(label), "", reason)
        }
    }

    /// The body of a request does not match the schema of its API.
    pub fn for_undecodable(api: &str, version: i16, error: &dyn std::error::Error) -> Self {
        let reason = format!("its {api} request of version {version} is malformed: {error}");
        let advice = if api.contains("Telemetry") {
            "Upgrade its library, or set enable.metrics.push=false in the client."
        } else {
            "Check that the application passes no null as a name, and otherwise upgrade its library."
        };
        Self {
            advice: Some(advice),
            ..Self::new(Cause::Connection("invalid_request"), "", reason)
        }
    }

    /// A connection to this listener has begun with a header of the PROXY protocol, of either version.
    pub fn for_proxy_header(listener: &str) -> Self {
        let reason = format!(
            "it sends a PROXY protocol header to listener {listener}, which brokers do not accept"
        );
        Self::new(Cause::Connection("proxy_header"), "", reason)
    }

    /// The client has connected to this controller listener, but has no request for a controller.
    pub fn for_controller_listener(listener: &str) -> Self {
        let reason = format!(
            "it connects to the controller listener {listener}, which serves no producers or consumers"
        );
        Self {
            advice: Some("Put the port of a broker's listener into its bootstrap.servers."),
            ..Self::new(Cause::Request, "", reason)
        }
    }

    /// The client's address opens more connections than its quota allows.
    pub fn for_connection_rate() -> Self {
        let reason = "its address exceeds the quota connection_creation_rate".to_owned();
        Self {
            advice: Some(
                "Let the client keep its connections open, or raise the quota, which `ottla quota list` shows.",
            ),
            ..Self::new(Cause::Connection("connection_limit"), "", reason)
        }
    }

    /// The client has rejected the certificate of this listener, which does not name the advertised host.
    pub fn for_host_mismatch(listener: &str, mismatch: &str) -> Self {
        let reason = format!("the certificate of listener {listener} {mismatch}");
        Self {
            advice: Some("Replace the broker's certificate, or correct advertised.listeners."),
            ..Self::new(Cause::Misconfigured, "", reason)
        }
    }
}
