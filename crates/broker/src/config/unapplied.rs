//! Finds settings that demand a certificate, a login or an ACL where nothing would check it. Apache Kafka ignores them;
//! here they stop the start, because whoever wrote them believes that the broker is protected.

use super::named_listeners::{NamedListeners, prefixed};
use super::report::{Finding, Verdict};
use super::{BrokerConfig, HTTP_LISTENER};

const CLIENT_AUTH: &str = "ssl.client.auth";

/// One finding for each such setting.
pub(super) fn of_settings(config: &BrokerConfig, listeners: &NamedListeners) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut refuse = |key: &str, reason: String| {
        found.push(Finding {
            key: key.to_owned(),
            origin: config.setting(key).map(|setting| setting.origin.clone()),
            verdict: Verdict::Unsafe,
            message: format!("rejected: {reason}"),
        });
    };
    let text = |key: &str| config.setting(key).map(|setting| setting.value.to_string());
    let is = |key: &str, value: &str| text(key).is_some_and(|text| text == value);
    for listener in config.open_listeners() {
        let (name, protocol) = (&listener.name, listener.protocol);
        let reason = |what: &str| {
            format!(
                "listener {name} has the protocol {protocol}, so its clients need no {what}: change its protocol in \
                 listener.security.protocol.map, or remove this key"
            )
        };
        let key = prefixed(name, CLIENT_AUTH);
        if !protocol.uses_tls() && is(&key, "required") {
            refuse(&key, reason("certificate"));
        }
        let key = prefixed(name, "sasl.enabled.mechanisms");
        if !protocol.uses_sasl() && text(&key).is_some_and(|text| !text.is_empty()) {
            refuse(&key, reason("login"));
        }
    }
    let of_http = prefixed(HTTP_LISTENER, CLIENT_AUTH);
    let has_tls = listeners.with_tls().next().is_some() || listeners.others_may_have_tls();
    if is(CLIENT_AUTH, "required") && !has_tls && !is(&of_http, "required") {
        let remedy = match config.is_https() {
            true => format!("the key for the HTTP listener is {of_http}"),
            false => "give a listener the protocol SSL, or remove this key".to_owned(),
        };
        let reason = format!("clients need no certificate, because no listener has TLS; {remedy}");
        refuse(CLIENT_AUTH, reason);
    }
    let key = "allow.everyone.if.no.acl.found";
    if is(key, "false") && config.security.authorizer_class_name.is_empty() {
        let reason = "every client has full access, because authorizer.class.name is not set";
        refuse(key, reason.to_owned());
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::config::testing::{assert_refused, loaded};

    const HTTPS: &str = "ottla.http.listener=https://127.0.0.1:1";

    #[test]
    fn a_demand_that_nothing_checks_stops_the_start() {
        for (line, beside) in [
            ("ssl.client.auth=required", ""),
            ("ssl.client.auth=required", HTTPS),
            ("KAFKA_TLS_CLIENT_AUTH=required", ""),
            ("KAFKA_TLS_PLAINTEXT_CLIENT_AUTH=required", ""),
            ("listener.name.plaintext.ssl.client.auth=required", ""),
            ("listener.name.plaintext.sasl.enabled.mechanisms=PLAIN", ""),
            ("listener.name.gone.ssl.client.auth=required", ""),
            ("listener.name.http.ssl.client.auth=required", ""),
            ("listener.name.http.ssl.keystore.location=/a", ""),
            ("listener.name.http.sasl.enabled.mechanisms=PLAIN", HTTPS),
            (
                "listener.name.http.ssl.plain.ssl.client.auth=required",
                HTTPS,
            ),
            ("allow.everyone.if.no.acl.found=false", ""),
        ] {
            let (key, _) = line.split_once('=').unwrap();
            assert_refused(&format!("{line}\n{beside}"), &[], key);
        }
    }

    #[test]
    fn a_demand_that_is_met_here_or_on_other_nodes_does_not() {
        let shared = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ELSEWHERE:SSL";
        for (line, beside) in [
            ("ssl.client.auth=required", "listeners=SSL://:1"),
            ("ssl.client.auth=required", shared),
            ("KAFKA_TLS_CLIENT_AUTH=required", shared),
            ("listener.name.plaintext.ssl.client.auth=none", ""),
            ("listener.name.http.ssl.client.auth=required", HTTPS),
            (
                "listener.name.http.ssl.client.auth=required",
                "ottla.http.listener=",
            ),
            ("allow.everyone.if.no.acl.found=true", ""),
        ] {
            let error = loaded(&format!("{line}\n{beside}"), &[]).err();
            assert_eq!(error, None, "{line} {beside}");
        }
    }
}
