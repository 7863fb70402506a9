//! Gives the web pages access to the connections and the commands.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use ottla_client::invocation::{Failure, Invocation, Printed};
use ottla_network::NetworkResources;
use ottla_network::connection::Connection;
use ottla_node::broker::Broker;
use ottla_node::connection_handle::ConnectionHandle;
use ottla_security::Principal;
use ottla_web::host::Host;
use tokio::net::TcpStream;

/// The references are weak, because the broker owns the pages that own this.
pub(super) struct WebHost {
    pub(super) broker: Weak<Broker>,
    pub(super) network: Weak<NetworkResources>,
}

impl Host for WebHost {
    fn connections(&self) -> Vec<(Arc<str>, IpAddr, Arc<ConnectionHandle>)> {
        self.network
            .upgrade()
            .map(|network| network.slots.connections())
            .unwrap_or_default()
    }

    fn connect_as(
        &self,
        listener: &str,
        principal: Principal,
        address: IpAddr,
    ) -> io::Result<TcpStream> {
        let (broker, network) = self
            .broker
            .upgrade()
            .zip(self.network.upgrade())
            .ok_or(io::ErrorKind::ConnectionRefused)?;
        Connection::for_console_user(broker, network, listener, principal, address)
    }

    fn run_command(&self, words: &[String], invocation: Invocation) -> Result<Printed, Failure> {
        ottla_cli::for_console::run(words, invocation)
    }
}
