//! What the pages need of the Kafka listeners and the commands. The crate `broker` provides it, so that this one depends
//! on neither.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_client::invocation::{Failure, Invocation, Printed};
use ottla_node::connection_handle::ConnectionHandle;
use ottla_security::Principal;
use tokio::net::TcpStream;

/// The node that serves the pages.
pub trait Host: Send + Sync {
    /// The open connections, each with its listener and the address of its client.
    fn connections(&self) -> Vec<(Arc<str>, IpAddr, Arc<ConnectionHandle>)>;

    /// A connection to this node on which `principal` is logged in already.
    fn connect_as(
        &self,
        listener: &str,
        principal: Principal,
        address: IpAddr,
    ) -> io::Result<TcpStream>;

    /// Run an `ottla` command. Blocks.
    fn run_command(&self, words: &[String], invocation: Invocation) -> Result<Printed, Failure>;
}
