//! The connections that a node opens for a visitor of its console.
//!
//! To another broker, the node logs in as itself. Then it names the visitor in a tagged field of ApiVersions, and that
//! broker takes all further requests as the visitor's. It confirms this with the same field. Without the confirmation
//! the connection is not used, because its requests would have the rights of the node.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::ApiVersionsRequest;
use tokio::net::TcpStream;

use super::config::ClientConfig;
use super::connection::{Connection, SOFTWARE_NAME};
use super::error::ClientError;
use crate::config::Endpoint;
use crate::security::Principal;
use crate::version;

/// The tagged field. It has the address, whether the login was a delegation token, and the user, with spaces between.
pub const TAG: i32 = 10_001;
/// The version of ApiVersions that carries it.
pub const VERSION: i16 = 3;

/// Returns a connection that is the visitor's already, if the endpoint is the node's own.
pub type OwnNode = Arc<dyn Fn(&Endpoint) -> Option<io::Result<TcpStream>> + Send + Sync>;

pub(super) struct OnBehalf {
    field: String,
    own_node: AssertUnwindSafe<OwnNode>,
}

impl fmt::Debug for OnBehalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.field)
    }
}

impl ClientConfig {
    /// The connections of a node, for a visitor. Client quotas apply to them.
    #[doc(hidden)]
    pub fn on_behalf_of(self, principal: &Principal, address: IpAddr, own_node: OwnNode) -> Self {
        let on_behalf = OnBehalf {
            field: format!(
                "{address} {} {}",
                principal.is_token_authenticated(),
                principal.name()
            ),
            own_node: AssertUnwindSafe(own_node),
        };
        Self {
            is_node: false,
            on_behalf: Some(Arc::new(on_behalf)),
            ..self
        }
    }
}

/// The visitor that a tagged field names.
pub fn read(field: &[u8]) -> Option<(Principal, IpAddr)> {
    let (address, rest) = str::from_utf8(field).ok()?.split_once(' ')?;
    let principal = match rest.split_once(' ')? {
        ("true", user) => Principal::user(user).with_delegation_token(),
        (_, user) => Principal::user(user),
    };
    Some((principal, address.parse().ok()?))
}

impl OnBehalf {
    pub(super) async fn open(
        &self,
        endpoint: &Endpoint,
        config: &ClientConfig,
    ) -> Result<Connection, ClientError> {
        if let Some(socket) = (self.own_node.0)(endpoint) {
            let failed = |error| ClientError::Connect {
                endpoint: endpoint.clone(),
                error,
            };
            let (reader, writer) = socket.map_err(failed)?.into_split();
            let plain = ClientConfig::plaintext(Vec::new());
            return Connection::over((Box::new(reader), Box::new(writer)), endpoint, &plain).await;
        }
        let connection = Connection::open_as_itself(endpoint, config).await?;
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str(SOFTWARE_NAME))
            .with_client_software_version(StrBytes::from_static_str(version::VERSION))
            .with_unknown_tagged_field(TAG, self.field.clone().into());
        let response = connection.call(&request, VERSION).await?;
        let reason = match response.error_code {
            0 if response.unknown_tagged_fields.contains_key(&TAG) => return Ok(connection),
            0 => "it runs Apache Kafka, or an older release of Ottla",
            _ => "the principal of the brokers needs ClusterAction and Alter on the cluster",
        };
        Err(ClientError::Invalid(format!(
            "{endpoint} takes no requests from this console: {reason}"
        )))
    }
}
