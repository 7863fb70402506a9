//! Compares the listeners in the registrations of the running brokers. No I/O.
//!
//! A client learns the addresses of all brokers on the listener at which it has connected. So a mistake in a listener that
//! only applications use stops them, while the brokers and the commands notice nothing.

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::listener::{Endpoint, SecurityProtocol};
use ottla_metadata::record::{BrokerEndpoint, RegisterBrokerRecord};
use ottla_telemetry::problem::broker_ids::named_brokers;
use ottla_telemetry::problem::{Kind, Problem, Severity, Subject, named};

/// One listener of one broker.
#[derive(Clone, Copy)]
struct Advertised<'a> {
    broker: i32,
    endpoint: &'a BrokerEndpoint,
}

impl Advertised<'_> {
    fn address(&self) -> Endpoint {
        Endpoint {
            host: self.endpoint.host.clone(),
            port: self.endpoint.port,
        }
    }

    fn is_loopback(&self) -> bool {
        canonical(&self.address()).is_loopback()
    }

    fn protocol(&self) -> String {
        use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
        let id = self.endpoint.security_protocol;
        let mut known = [Plaintext, Ssl, SaslPlaintext, SaslSsl].into_iter();
        let protocol = known.find(|it| *it as i16 == id);
        protocol.map_or_else(|| format!("protocol {id}"), |it| it.to_string())
    }
}

/// What is wrong between the listeners of these brokers. `bound` has the addresses at which the asking broker listens.
pub fn compare_listeners(brokers: &[&RegisterBrokerRecord], bound: &[Endpoint]) -> Vec<Problem> {
    let mut all = Vec::new();
    for record in brokers {
        all.extend(record.end_points.iter().map(|endpoint| Advertised {
            broker: record.broker_id.0,
            endpoint,
        }));
    }
    let mut by_name = BTreeMap::<&str, Vec<Advertised<'_>>>::new();
    for one in &all {
        by_name.entry(&one.endpoint.name).or_default().push(*one);
    }
    let ids = Vec::from_iter(brokers.iter().map(|record| record.broker_id.0));
    let mut problems = shared_addresses(&all, bound);
    for (name, listeners) in by_name {
        problems.extend(missing(name, &listeners, &ids));
        problems.extend(different_protocols(name, &listeners));
        problems.extend(partly_loopback(name, &listeners));
    }
    problems
}

/// These are only warnings, because a rolling restart that changes a listener passes through them.
fn difference(listener: &str, what: &str, advice: &str) -> Problem {
    let subject = Subject::Listener(listener.to_owned());
    let text = format!("listener {} {what}", named(listener));
    Problem::new(Kind::ListenerDiffers, subject, text).with_advice(advice)
}

fn missing(name: &str, listeners: &[Advertised<'_>], ids: &[i32]) -> Option<Problem> {
    let has_it = |id: &i32| listeners.iter().any(|it| it.broker == *id);
    let lacking = Vec::from_iter(ids.iter().copied().filter(|id| !has_it(id)));
    let advice = "Its clients cannot use the partitions, groups and transactions that are served there. Add it to listeners \
        and advertised.listeners there, and restart. If you are adding or removing it, go on with the restarts.";
    let what = format!("is missing on {}", named_brokers(&lacking));
    (!lacking.is_empty()).then(|| difference(name, &what, advice))
}

fn different_protocols(name: &str, listeners: &[Advertised<'_>]) -> Option<Problem> {
    let mut by_protocol = BTreeMap::<String, Vec<i32>>::new();
    for one in listeners {
        let brokers = by_protocol.entry(one.protocol()).or_default();
        brokers.push(one.broker);
    }
    if by_protocol.len() < 2 {
        return None;
    }
    let mut groups = Vec::from_iter(by_protocol);
    groups.sort_by_key(|(_, brokers)| brokers.len());
    let groups = groups
        .iter()
        .map(|(protocol, brokers)| format!("{protocol} on {}", named_brokers(brokers)));
    let what = format!("uses {}", Vec::from_iter(groups).join(", but "));
    let advice = "A client uses one security protocol for all brokers. Give them the same listener.security.protocol.map, \
        and restart those that you change.";
    Some(difference(name, &what, advice))
}

fn partly_loopback(name: &str, listeners: &[Advertised<'_>]) -> Option<Problem> {
    let local = Vec::from_iter(listeners.iter().filter(|it| it.is_loopback()));
    let other = listeners.iter().find(|it| !it.is_loopback())?;
    let what = format!(
        "has a loopback address on {} ({}), but not on broker {} ({})",
        named_brokers(&Vec::from_iter(local.iter().map(|it| it.broker))),
        named(&local.first()?.address().to_string()),
        other.broker,
        named(&other.address().to_string())
    );
    let advice = "A client on another machine connects to itself there. Correct advertised.listeners, and restart the broker.";
    Some(difference(name, &what, advice))
}

/// Addresses that several brokers advertise, under the same name of a listener or not.
fn shared_addresses(all: &[Advertised<'_>], bound: &[Endpoint]) -> Vec<Problem> {
    let mut by_address = BTreeMap::<String, Vec<&Advertised<'_>>>::new();
    for one in all {
        let address = canonical(&one.address()).to_string();
        by_address.entry(address).or_default().push(one);
    }
    let is_one_machine = all.iter().all(Advertised::is_loopback);
    let mut problems = Vec::new();
    for sharing in by_address.into_values() {
        let first = sharing[0];
        let brokers = BTreeSet::from_iter(sharing.iter().map(|it| it.broker));
        let address = canonical(&first.address());
        // Each machine can have such a listener for its own tools. A broker that does not listen there still reports it.
        let is_own_local = first.is_loopback() && bound.iter().any(|it| canonical(it) == address);
        if brokers.len() < 2 || is_own_local {
            continue;
        }
        let names = BTreeSet::from_iter(sharing.iter().map(|it| named(&it.endpoint.name)));
        let text = format!(
            "{} advertise the same address for listener {}",
            named_brokers(&Vec::from_iter(brokers)),
            Vec::from_iter(names).join(" and ")
        );
        let subject = Subject::Listener(first.endpoint.name.clone());
        let mut problem = Problem::new(Kind::AddressShared, subject, text)
            .with_detail(named(&first.address().to_string()))
            .with_advice(
                "Its clients reach only one of them. Give each its own address in advertised.listeners, and restart it.",
            );
        // On several machines, that may also be meant for local tools.
        if first.is_loopback() && !is_one_machine {
            problem.severity = Severity::Warning;
        }
        problems.push(problem);
    }
    problems
}

/// One spelling for the addresses that mean the same.
fn canonical(address: &Endpoint) -> Endpoint {
    let mut host = address.host.to_ascii_lowercase();
    if host == "localhost" {
        "127.0.0.1".clone_into(&mut host);
    }
    Endpoint {
        host,
        port: address.port,
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::BrokerId;

    use super::*;

    /// The lines for brokers with these `advertised.listeners`. A name that ends with `+` has TLS.
    fn lines(advertised: [&str; 3], bound: &[&str]) -> Vec<String> {
        let endpoint = |text: &str| {
            let (name, address) = text.split_once("://").unwrap();
            let address = Endpoint::parse(address).unwrap();
            BrokerEndpoint {
                name: name.trim_end_matches('+').to_owned(),
                host: address.host,
                port: address.port,
                security_protocol: name.ends_with('+').into(),
            }
        };
        let records = (1..).zip(advertised).map(|(id, all)| RegisterBrokerRecord {
            broker_id: BrokerId(id),
            end_points: all.split(',').map(endpoint).collect(),
            ..RegisterBrokerRecord::default()
        });
        let records = Vec::from_iter(records);
        let bound = Vec::from_iter(bound.iter().map(|it| Endpoint::parse(it).unwrap()));
        let problems = compare_listeners(&Vec::from_iter(&records), &bound);
        let line = |it: &Problem| format!("{}: {}", it.severity.name(), it.line());
        problems.iter().map(line).collect()
    }

    #[test]
    fn usual_layouts_are_not_reported() {
        let compose = [
            "IN://a:1,OUT://localhost:1",
            "OUT://localhost:2,IN://b:1",
            "IN://c:1,OUT://127.0.0.1:3",
        ];
        assert_eq!(lines(compose, &[":1"]), [""; 0]);
        let balancer = ["A+://lb:1", "A+://lb:2", "A+://lb:3"];
        assert_eq!(lines(balancer, &[]), [""; 0]);
    }

    #[test]
    fn each_difference_names_its_listener_and_its_broker() {
        for (third, line) in [
            ("IN://c:1", "warning: listener OUT is missing on broker 3"),
            (
                "IN://c:1,OUT+://c:2",
                "warning: listener OUT uses SSL on broker 3, but PLAINTEXT on brokers 1,2",
            ),
            (
                "IN://c:1,OUT://localhost:2",
                "warning: listener OUT has a loopback address on broker 3 (localhost:2), but not on broker 1 (a:2)",
            ),
            (
                "IN://c:1,OUT://A:2",
                "problem: brokers 1,3 advertise the same address for listener OUT: a:2",
            ),
            (
                "IN://c:1,OUT://b:1",
                "problem: brokers 2,3 advertise the same address for listener IN and OUT: b:1",
            ),
        ] {
            let advertised = ["IN://a:1,OUT://a:2", "IN://b:1,OUT://b:2", third];
            assert_eq!(lines(advertised, &[]), [line]);
        }
    }

    #[test]
    fn one_loopback_address_is_right_only_for_brokers_that_listen_there() {
        let text = "brokers 1,2,3 advertise the same address for listener L: localhost:9";
        let machines = ["a", "b", "c"].map(|host| format!("IN://{host}:1,L://localhost:9"));
        let machines = machines.each_ref().map(String::as_str);
        assert_eq!(lines(machines, &[":1", "127.0.0.1:9"]), [""; 0]);
        assert_eq!(lines(machines, &[":9"]), [format!("warning: {text}")]);
        let ports = [1, 2, 3].map(|port| format!("IN://localhost:{port},L://localhost:9"));
        let ports = ports.each_ref().map(String::as_str);
        assert_eq!(lines(ports, &["localhost:8"]), [format!("problem: {text}")]);
    }
}
