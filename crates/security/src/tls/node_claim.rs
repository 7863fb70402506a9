//! What a node says about itself before it has logged in at another one, so that a failure can be put down to it.
//!
//! The claim is a protocol name in the ClientHello (ALPN), and the client id of the first request. Apache Kafka ignores
//! both. Anybody can make such a claim, so it never gives a permission.

use rustls::server::Acceptor;

const NODE: &str = "ottla-node-";
const TRIAL: &str = "ottla-trial";
const TRIAL_AS_SERVER: &str = "ottla-trial-as-server";

/// Who opens a connection, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeClaim {
    /// The node with this id.
    Node(i32),
    /// A node that tries new stores, and reports a failure itself.
    Trial,
    /// The same, but its certificate is to be judged as that of a server. The connection ends after the handshake.
    TrialAsServer,
}

impl NodeClaim {
    /// Its text on the wire.
    pub fn name(self) -> String {
        match self {
            Self::Node(id) => format!("{NODE}{id}"),
            Self::Trial => TRIAL.to_owned(),
            Self::TrialAsServer => TRIAL_AS_SERVER.to_owned(),
        }
    }

    /// The claim with this name.
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            TRIAL => Some(Self::Trial),
            TRIAL_AS_SERVER => Some(Self::TrialAsServer),
            _ => {
                let id = name.strip_prefix(NODE)?.parse().ok();
                id.filter(|id| *id >= 0).map(Self::Node)
            }
        }
    }

    /// The claim in the first TLS record of a connection.
    pub fn from_client_hello(mut record: &[u8]) -> Option<Self> {
        let mut acceptor = Acceptor::default();
        acceptor.read_tls(&mut record).ok()?;
        let accepted = acceptor.accept().ok()??;
        let hello = accepted.client_hello();
        let mut names = hello.alpn()?;
        names.find_map(|name| Self::parse(str::from_utf8(name).ok()?))
    }
}
