//! The connections that a node opens for a console user.
//!
//! To another broker, the node logs in as itself. Then it names the console user in a tagged field of ApiVersions, and that
//! broker takes all further requests as the console user's. It confirms this with the same field. Without the confirmation
//! the connection is not used, because its requests would have the rights of the node.

use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::{fmt, io};

use ottla_config::Endpoint;
use ottla_security::Principal;
use tokio::net::TcpStream;

/// The tagged field. It has the address, whether the login was a delegation token, and the user, with spaces between.
pub const TAG: i32 = 10_001;
/// The version of ApiVersions that carries it.
pub const VERSION: i16 = 3;

/// Returns a connection that is the console user's already, if the endpoint is the node's own.
pub type OwnNode = Arc<dyn Fn(&Endpoint) -> Option<io::Result<TcpStream>> + Send + Sync>;

pub(super) struct OnBehalf {
    pub(super) field: String,
    pub(super) groups: Option<Arc<str>>,
    pub(super) own_node: AssertUnwindSafe<OwnNode>,
}

impl OnBehalf {
    pub(super) fn new(principal: &Principal, address: IpAddr, own_node: OwnNode) -> Self {
        let has_token = principal.is_token_authenticated();
        Self {
            field: format!("{address} {has_token} {}", principal.name()),
            groups: principal.group_lines().cloned(),
            own_node: AssertUnwindSafe(own_node),
        }
    }
}

impl fmt::Debug for OnBehalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.field)
    }
}

/// The console user that a tagged field names.
pub fn read(field: &[u8]) -> Option<(Principal, IpAddr)> {
    let (address, rest) = str::from_utf8(field).ok()?.split_once(' ')?;
    let principal = match rest.split_once(' ')? {
        ("true", user) => Principal::user(user).with_delegation_token(),
        (_, user) => Principal::user(user),
    };
    Some((principal, address.parse().ok()?))
}
