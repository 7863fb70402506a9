//! The settings that follow from `controller.quorum.voters`, so that all nodes of a cluster can share one file.
//!
//! | The node | Gets |
//! |---|---|
//! | is one of several voters | the controller listener `CONTROLLER` on the port of its entry, unless it has one |
//! | has both roles, but the list does not have its `node.id` | `process.roles=broker`: it joins the cluster of the voters |
//! | is only a broker | no controller listener, even if `listeners` has one |
//!
//! Apache Kafka refuses all three. Settings that look like a mistake in `node.id` are left as they are, and refused later.

use super::default_listeners::{list, name, set};
use super::input::Settings;
use super::report::{Finding, Verdict};
use super::value::Value;
use super::{Endpoint, Origin, cluster};
use crate::key_name;

const VOTERS: &str = "controller.quorum.voters";
const ROLES: &str = "process.roles";
const NAMES: &str = "controller.listener.names";
const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const USUAL_NAME: &str = "CONTROLLER";

/// Completes `settings`, and returns what the user should know about that.
pub(super) fn complete(settings: &mut Settings) -> Vec<Finding> {
    let entries = list(settings, VOTERS);
    let voters = cluster::parse_voters(&entries);
    if voters.len() != entries.len() {
        return Vec::new();
    }
    let id = ["node.id", "broker.id"]
        .iter()
        .find_map(|key| settings.get(*key)?.value.as_i64());
    let own = (voters.iter()).find(|(voter, _)| i64::from(voter.0) == id.unwrap_or(1));
    let has_role = |role: &str| {
        !settings.contains_key(ROLES) || list(settings, ROLES).iter().any(|one| one == role)
    };
    let (is_broker, is_controller) = (has_role("broker"), has_role("controller"));
    // A list of one is usually that of a single node.
    let enabled = settings.get(key_name!("ottla.controller.listener.enable"));
    let is_cluster = voters.len() > 1
        || !voters.is_empty() && enabled.is_some_and(|it| it.value.to_string() == "true");
    if is_cluster && !settings.contains_key(NAMES) {
        let names = vec![USUAL_NAME.to_owned()];
        set(settings, NAMES, names, Origin::Derived(VOTERS));
    }
    let mut findings = Vec::new();
    match (own, id) {
        (None, _) if !is_controller => findings.extend(remove_controller_listeners(settings)),
        (Some((_, own)), _) if is_cluster && is_controller && is_broker => {
            findings.extend(add_controller_listener(settings, own));
        }
        (None, Some(id))
            if is_cluster && is_broker && !voters.iter().any(|(_, at)| listens(settings, at)) =>
        {
            let roles = vec!["broker".to_owned()];
            set(settings, ROLES, roles, Origin::Derived(VOTERS));
            remove_controller_listeners(settings);
            findings.push(note(format!(
                "node {id} is not in {VOTERS}, so it joins their cluster as a broker and is no voter"
            )));
        }
        _ => {}
    }
    findings
}

fn note(text: String) -> Finding {
    Finding::for_whole_config(Verdict::Note, text)
}

/// The entries of `listeners`, or its default.
fn listeners(settings: &Settings) -> Vec<String> {
    match settings.contains_key(LISTENERS) {
        true => list(settings, LISTENERS),
        false => super::NetworkSettings::default().listeners,
    }
}

/// The address in `NAME://host:port`.
fn address(entry: &str) -> Option<Endpoint> {
    Endpoint::parse(entry.split_once("://")?.1).ok()
}

/// Whether the node has the address of this voter, in which case it is probably meant to be that voter.
fn listens(settings: &Settings, voter: &Endpoint) -> bool {
    let mut own = listeners(settings);
    own.extend(list(settings, ADVERTISED));
    (own.iter().filter_map(|entry| address(entry))).any(|own| {
        own == *voter || own.port == voter.port && own.is_wildcard() && voter.is_loopback()
    })
}

/// The new listener is on the host of the first one, so that no more machines can reach it than reach that one.
fn add_controller_listener(settings: &mut Settings, own: &Endpoint) -> Option<Finding> {
    let wanted = list(settings, NAMES).into_iter().next()?;
    let mut entries = listeners(settings);
    let is_in_the_way = |entry: &String| {
        name(entry).eq_ignore_ascii_case(&wanted)
            || address(entry).is_none_or(|at| at.port == own.port)
    };
    if wanted.is_empty() || entries.iter().any(is_in_the_way) {
        return None;
    }
    let first = address(entries.first()?)?;
    let host = match (own.is_loopback(), first.is_loopback()) {
        (true, _) => own.host.clone(),
        (false, false) => first.host,
        (false, true) => {
            let text = format!(
                "this node is the voter at {own}, but listens on {first}, where the other nodes cannot connect: set \
                 listeners={}://:{}",
                name(&entries[0]),
                first.port
            );
            return Some(Finding::for_whole_config(Verdict::Invalid, text));
        }
    };
    let port = own.port;
    let added = format!("{wanted}://{}", Endpoint { host, port });
    let text = format!(
        "listeners has no controller listener, so this voter opens {added}; let only the nodes of the cluster reach it"
    );
    entries.push(added);
    set(settings, LISTENERS, entries, Origin::Derived(VOTERS));
    Some(note(text))
}

fn remove_controller_listeners(settings: &mut Settings) -> Option<Finding> {
    let names = list(settings, NAMES);
    let is_kept = |entry: &String| !names.iter().any(|it| it.eq_ignore_ascii_case(name(entry)));
    let entries = list(settings, LISTENERS);
    let removed = entries.iter().find(|entry| !is_kept(entry))?;
    if !entries.iter().any(is_kept) {
        return None;
    }
    for key in [LISTENERS, ADVERTISED] {
        if let Some(Value::List(entries)) = settings.get_mut(key).map(|it| &mut it.value) {
            entries.retain(is_kept);
        }
    }
    Some(note(format!(
        "this node is only a broker, so it does not open the controller listener {}",
        name(removed)
    )))
}

#[cfg(test)]
mod tests {
    use crate::BrokerConfig;

    const THREE: &str = "controller.quorum.voters=1@a:9093,2@b:9093,3@c:9094";
    const LOCAL: &str = "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.2:9093";
    const BOTH: &str = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093";

    /// Whether the node is a voter, and the listeners that it opens.
    fn node(settings: &[&str]) -> Result<(bool, String), String> {
        let pairs = settings.iter().map(|it| it.split_once('=').unwrap());
        let config = BrokerConfig::with_overrides(pairs).map_err(|error| error.to_string())?;
        assert!(!config.is_single_node());
        let open = config.open_listeners();
        let open: Vec<_> = open
            .map(|it| format!("{}://{}", it.name, it.endpoint))
            .collect();
        Ok((config.controls_cluster(), open.join(",")))
    }

    #[test]
    fn a_voter_gets_a_controller_listener_that_is_no_more_exposed_than_its_first_one() {
        for (settings, open) in [
            (
                &[THREE, "node.id=3", "listeners=PLAINTEXT://:9092"][..],
                "PLAINTEXT://:9092,CONTROLLER://:9094",
            ),
            (
                &[THREE, "listeners=PLAINTEXT://[fd00::1]:9092"],
                "PLAINTEXT://[fd00::1]:9092,CONTROLLER://[fd00::1]:9093",
            ),
            (
                &[LOCAL, "node.id=2", "listeners=PLAINTEXT://:9092"],
                "PLAINTEXT://:9092,CONTROLLER://127.0.0.2:9093",
            ),
            (
                &[LOCAL, "controller.listener.names=RAFT"],
                "PLAINTEXT://127.0.0.1:9092,RAFT://127.0.0.1:9093",
            ),
            (&[THREE, BOTH], "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ] {
            assert_eq!(node(settings), Ok((true, open.to_owned())));
        }
    }

    #[test]
    fn a_further_node_with_the_settings_of_a_voter_is_a_broker() {
        for more in [
            &["listeners=PLAINTEXT://:9092"][..],
            &[BOTH],
            &[BOTH, "process.roles=broker,controller"],
            &[BOTH, "process.roles=broker"],
            &[
                BOTH,
                "advertised.listeners=PLAINTEXT://d:9092,CONTROLLER://d:9093",
            ],
            &[
                BOTH,
                "controller.quorum.voters=1@a:9093",
                "ottla.controller.listener.enable=true",
            ],
        ] {
            let settings = [&[THREE, "node.id=4"], more].concat();
            let expected = (false, "PLAINTEXT://:9092".to_owned());
            assert_eq!(node(&settings), Ok(expected), "{more:?}");
        }
    }

    #[test]
    fn likely_mistakes_are_still_refused() {
        const OTHERS: &str = "nodes other than this one";
        for (settings, words) in [
            (&[THREE][..], "set listeners=PLAINTEXT://:9092"),
            (&[LOCAL, "node.id=4", BOTH], OTHERS),
            (
                &[
                    THREE,
                    "node.id=4",
                    "listeners=PLAINTEXT://b:9092,CONTROLLER://b:9093",
                ],
                OTHERS,
            ),
            (&["controller.quorum.voters=1@a:9093", "node.id=2"], OTHERS),
            (&[THREE, "node.id=4", "process.roles=controller"], OTHERS),
            (
                &[
                    THREE,
                    "listeners=PLAINTEXT://:9092",
                    "listener.security.protocol.map=PLAINTEXT:SSL",
                ],
                "without TLS or SASL",
            ),
        ] {
            let error = node(settings).unwrap_err();
            assert!(error.contains(words), "{settings:?}: {error}");
        }
    }
}
