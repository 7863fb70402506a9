//! Tries the advertised addresses of the listeners that the status itself does not use. A client that cannot connect to a broker
//! gets no error from the cluster, so no broker can report it.
//!
//! A listener may not be meant for this machine at all. So an address counts as wrong only if most brokers can be reached
//! on the same listener. A timeout is never reported, because many load balancers drop connections from their own targets.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_config::Endpoint;
use ottla_telemetry::problem::{Kind, Problem, Subject, named};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// With fewer brokers, the others are no majority.
const LEAST_BROKERS: usize = 3;

/// The brokers and their addresses, by listener.
#[derive(Debug, Default)]
pub struct OtherListeners(BTreeMap<String, Vec<(i32, Endpoint)>>);

impl OtherListeners {
    /// Add the address that a broker advertises for a listener.
    pub fn add(&mut self, broker: i32, listener: &str, address: Endpoint) {
        if !address.is_wildcard() && address.port != 0 {
            let brokers = self.0.entry(listener.to_ascii_uppercase()).or_default();
            brokers.push((broker, address));
        }
    }

    /// Add a broker that has answered at `used`. `config` gives the values of its configs.
    pub fn add_configured(
        &mut self,
        broker: i32,
        used: Option<&str>,
        config: impl Fn(&str) -> Option<String>,
    ) {
        let advertised = config("advertised.listeners").filter(|it| !it.is_empty());
        let listeners = advertised.or_else(|| config("listeners"));
        let of_controllers = config("controller.listener.names").unwrap_or_default();
        let used = used.and_then(|it| Endpoint::parse(it).ok());
        for listener in listeners.unwrap_or_default().split(',') {
            let Some((name, address)) = listener.trim().split_once("://") else {
                continue;
            };
            let Ok(address) = Endpoint::parse(address) else {
                continue;
            };
            let is_of_controller =
                (of_controllers.split(',')).any(|it| it.trim().eq_ignore_ascii_case(name));
            if !is_of_controller && used.as_ref() != Some(&address) {
                self.add(broker, name, address);
            }
        }
    }

    /// The brokers that cannot be reached on a listener, each with its problem. It takes at most `limit`.
    pub async fn unreachable(&self, limit: Duration) -> Vec<(i32, Problem)> {
        let listeners = self.0.iter().filter(|(_, it)| it.len() >= LEAST_BROKERS);
        let attempts = listeners.map(|(name, brokers)| try_listener(name, brokers, limit));
        let found = join_all(Vec::from_iter(attempts)).await;
        found.into_iter().flatten().collect()
    }
}

async fn try_listener(
    name: &str,
    brokers: &[(i32, Endpoint)],
    limit: Duration,
) -> Vec<(i32, Problem)> {
    let connect = |(_, address): &(i32, Endpoint)| {
        timeout(
            limit,
            TcpStream::connect((address.host.clone(), address.port)),
        )
    };
    let outcomes = join_all(Vec::from_iter(brokers.iter().map(connect))).await;
    let reached = outcomes.iter().filter(|it| matches!(it, Ok(Ok(_))));
    if 2 * reached.count() <= brokers.len() {
        return Vec::new();
    }
    let failed = brokers.iter().zip(outcomes).filter_map(|((id, address), outcome)| {
        let error = outcome.ok()?.err()?;
        let text = format!(
            "broker {id} advertises an address for listener {} that is unreachable from here, unlike most brokers",
            named(name)
        );
        let problem = Problem::new(Kind::ListenerDiffers, Subject::Listener(name.into()), text)
            .with_detail(format!("{}: {error}", named(&address.to_string())))
            .with_advice(
                "Clients of that listener probably time out on the partitions and groups of this broker. Correct \
                 advertised.listeners, or the port mapping or firewall in front of the broker.",
            );
        Some((*id, problem))
    });
    failed.collect()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    /// The brokers that are reported if those in `listening` accept connections on the listener `name`.
    async fn reported(name: &str, listening: &[i32]) -> Vec<i32> {
        let mut listeners = OtherListeners::default();
        let mut open = Vec::new();
        let mut closed = Vec::new();
        for id in 1..=3 {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            let address = socket.local_addr().unwrap();
            if listening.contains(&id) {
                open.push(socket.listen(1).unwrap());
            } else {
                closed.push(socket);
            }
            listeners.add_configured(id, Some("own:1"), |key| match key {
                "listeners" => Some(format!("OWN://own:1, {name}://{address}")),
                "controller.listener.names" => Some("VOTERS".to_owned()),
                _ => None,
            });
        }
        assert!(!listeners.0.contains_key("OWN"));
        let found = listeners.unreachable(Duration::from_secs(60)).await;
        for (id, problem) in &found {
            assert!(problem.text.starts_with(&format!("broker {id} ")));
        }
        found.into_iter().map(|(id, _)| id).collect()
    }

    #[tokio::test]
    async fn an_address_is_wrong_only_if_most_of_its_listener_are_reached() {
        assert_eq!(reported("CLIENT", &[1, 2]).await, [3]);
        for (name, listening) in [
            ("CLIENT", &[1, 2, 3][..]),
            ("CLIENT", &[1]),
            ("CLIENT", &[]),
            ("VOTERS", &[1, 2]),
        ] {
            assert_eq!(reported(name, listening).await, [0; 0], "{listening:?}");
        }
    }
}
