//! Finds settings that demand a certificate, a login or an ACL where nothing would check it. Apache Kafka ignores them.
//! Here they stop the start, because whoever wrote them believes that the broker is protected. If the clients that a
//! setting is about have to authenticate in another way, it only gets a warning, which `--strict` turns into a refusal.

use super::named_listeners::{NamedListeners, prefixed};
use super::report::{Finding, Verdict};
use super::{BrokerConfig, HTTP_LISTENER, Listener, Origin, SecurityProtocol};

const CLIENT_AUTH: &str = "ssl.client.auth";
const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// One finding for each such setting.
pub(super) fn unapplied_findings(
    config: &BrokerConfig,
    listeners: &NamedListeners,
) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut report = |key: &str, is_authenticated: bool, reason: String| {
        let (verdict, message) = match is_authenticated {
            true => (
                Verdict::Unsupported,
                format!("ignored as in Apache Kafka: {reason}"),
            ),
            false => (Verdict::Unsafe, format!("rejected: {reason}")),
        };
        found.push(Finding {
            key: key.to_owned(),
            origin: config.setting(key).map(|setting| setting.origin.clone()),
            verdict,
            message,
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
            report(&key, authenticates(config, listener), reason("certificate"));
        }
        let key = prefixed(name, MECHANISMS);
        if !protocol.uses_sasl() && text(&key).is_some_and(|text| !text.is_empty()) {
            report(&key, authenticates(config, listener), reason("login"));
        }
    }
    // The defaults of an image are nobody's demand.
    let is_written = |key: &str| {
        let setting = config.setting(key);
        setting.is_some_and(|setting| !matches!(setting.origin, Origin::Derived(_)))
    };
    if is(CLIENT_AUTH, "required")
        && is_written(CLIENT_AUTH)
        && !is(&prefixed(HTTP_LISTENER, CLIENT_AUTH), "required")
        && let Some(reason) = why_no_certificate_is_needed(config, listeners)
    {
        // Beside a listener with TLS, one without it is not what the key is about.
        let has_sasl_ssl = config
            .open_listeners()
            .any(|one| one.protocol == SecurityProtocol::SaslSsl);
        report(
            CLIENT_AUTH,
            has_sasl_ssl || all_authenticate(config),
            format!("clients need no certificate, because {reason}"),
        );
    }
    // The nodes of a cluster may share a file, and GSSAPI is the default that lists of all keys have.
    if config.is_single_node()
        && is_written(MECHANISMS)
        && !is(MECHANISMS, "")
        && !is(MECHANISMS, "GSSAPI")
        && !config.open_listeners().any(|one| one.protocol.uses_sasl())
    {
        let reason = "clients need no login, because no listener has SASL; give a listener the protocol SASL_SSL or \
                      SASL_PLAINTEXT, or remove this key";
        report(MECHANISMS, all_authenticate(config), reason.to_owned());
    }
    let key = "allow.everyone.if.no.acl.found";
    if is(key, "false") && config.security.authorizer_class_name.is_empty() {
        let reason = "every client has full access, because authorizer.class.name is not set";
        report(key, false, reason.to_owned());
    }
    found
}

/// Whether the clients of a listener need a login or a certificate.
fn authenticates(config: &BrokerConfig, listener: &Listener) -> bool {
    let client_auth = config.value_for_listener(&listener.name, CLIENT_AUTH);
    listener.protocol.uses_sasl()
        || listener.protocol.uses_tls()
            && client_auth.is_some_and(|value| value.to_string() == "required")
}

/// Whether all clients of this node need a login or a certificate. The controller listener of a broker is not for clients.
pub(super) fn all_authenticate(config: &BrokerConfig) -> bool {
    let mut for_clients = config
        .open_listeners()
        .filter(|one| !one.is_controller || !config.is_broker());
    for_clients.all(|listener| authenticates(config, listener))
}

/// Why `ssl.client.auth` without a prefix applies to no listener, and what to do about it. `None` if it applies here,
/// or may apply on other nodes with the same settings.
fn why_no_certificate_is_needed(
    config: &BrokerConfig,
    listeners: &NamedListeners,
) -> Option<String> {
    if config.is_single_node() {
        let mut with_sasl = None;
        for listener in config
            .open_listeners()
            .filter(|one| one.protocol.uses_tls())
        {
            let own = prefixed(&listener.name, CLIENT_AUTH);
            if listener.protocol == SecurityProtocol::Ssl || config.setting(&own).is_some() {
                return None;
            }
            with_sasl = Some(own);
        }
        if let Some(own) = with_sasl {
            return Some(format!(
                "this key does not apply to listeners with SASL; set {own} instead, or remove this key"
            ));
        }
    } else if listeners.with_tls().next().is_some()
        || listeners.others_may_have_tls(config.is_broker())
    {
        return None;
    }
    let remedy = match config.is_https() {
        true => format!(
            "the key for the HTTP listener is {}",
            prefixed(HTTP_LISTENER, CLIENT_AUTH)
        ),
        false => "give a listener the protocol SSL, or remove this key".to_owned(),
    };
    Some(format!("no listener has TLS; {remedy}"))
}

#[cfg(test)]
mod tests {
    use crate::testing::{assert_only_strict_refuses, assert_refused, loaded};

    const HTTPS: &str = "ottla.http.listener=https://127.0.0.1:1";
    const UNUSED: &str =
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,ELSEWHERE:SSL";
    const SASL_SSL: &str = "listeners=SASL_SSL://:1\nsasl.enabled.mechanisms=SCRAM-SHA-512";
    const VOTER: &str = "process.roles=broker,controller
        node.id=1
        controller.quorum.voters=1@a:3,2@b:3,3@c:3
        controller.listener.names=CONTROLLER
        listeners=PLAINTEXT://:1,CONTROLLER://:3";
    const CONTROLLER: &str = "process.roles=controller
        node.id=1
        controller.quorum.voters=1@a:3
        controller.listener.names=CONTROLLER
        listeners=CONTROLLER://:3
        listener.security.protocol.map=CONTROLLER:PLAINTEXT";

    #[test]
    fn a_demand_that_nothing_checks_stops_the_start() {
        for (line, beside) in [
            ("ssl.client.auth=required", ""),
            ("ssl.client.auth=required", HTTPS),
            ("ssl.client.auth=required", UNUSED),
            ("ssl.client.auth=required", CONTROLLER),
            ("sasl.enabled.mechanisms=SCRAM-SHA-512", ""),
            ("KAFKA_TLS_CLIENT_AUTH=required", ""),
            ("KAFKA_TLS_CLIENT_AUTH=required", UNUSED),
            ("KAFKA_TLS_CONTROLLER_CLIENT_AUTH=required", VOTER),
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
    fn a_demand_on_clients_that_authenticate_otherwise_gets_a_warning() {
        let sasl: &str = &SASL_SSL.replace("SASL_SSL", "SASL_PLAINTEXT");
        let beside_plaintext: &str = &SASL_SSL.replace(":1", ":1,PLAINTEXT://:2");
        let certificates = "listeners=SSL://:1\nssl.client.auth=required";
        for (line, beside) in [
            ("ssl.client.auth=required", SASL_SSL),
            ("ssl.client.auth=required", beside_plaintext),
            ("ssl.client.auth=required", sasl),
            (
                "listener.name.sasl_plaintext.ssl.client.auth=required",
                sasl,
            ),
            ("sasl.enabled.mechanisms=PLAIN", certificates),
            (
                "listener.name.ssl.sasl.enabled.mechanisms=PLAIN",
                certificates,
            ),
        ] {
            let (key, _) = line.split_once('=').unwrap();
            assert_only_strict_refuses(&format!("{line}\n{beside}"), key);
        }
        let optional =
            "listeners=SSL://:1\nssl.client.auth=requested\nsasl.enabled.mechanisms=PLAIN";
        assert_refused(optional, &[], "sasl.enabled.mechanisms");
        let open = sasl.replace(":1", ":1,PLAINTEXT://:2") + "\nssl.client.auth=required";
        assert_refused(&open, &[], "ssl.client.auth");
    }

    #[test]
    fn a_demand_that_is_met_here_or_on_other_nodes_does_not() {
        let shared: &str = &format!("{VOTER}\n{UNUSED}");
        let controller: &str = &format!("{CONTROLLER},SSL:SSL");
        let own: &str = &format!("{SASL_SSL}\nlistener.name.sasl_ssl.ssl.client.auth=required");
        for (line, beside) in [
            ("ssl.client.auth=required", "listeners=SSL://:1"),
            ("ssl.client.auth=required", shared),
            ("ssl.client.auth=required", controller),
            ("ssl.client.auth=required", own),
            ("KAFKA_TLS_CLIENT_AUTH=required", shared),
            ("KAFKA_TLS_CLIENT_AUTH=required", controller),
            ("sasl.enabled.mechanisms=SCRAM-SHA-512", VOTER),
            ("sasl.enabled.mechanisms=GSSAPI", ""),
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
