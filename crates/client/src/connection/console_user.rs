//! Opens a connection for a console user. `on_behalf.rs` describes the exchange.

use ottla_config::Endpoint;
use ottla_metadata::group_acls::GROUPS_TAG;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_telemetry::version;

use super::{Connection, SOFTWARE_NAME};
use crate::config::ClientConfig;
use crate::error::ClientError;
use crate::on_behalf::{OnBehalf, TAG, VERSION};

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
        let mut request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str(SOFTWARE_NAME))
            .with_client_software_version(StrBytes::from_static_str(version::VERSION))
            .with_unknown_tagged_field(TAG, self.field.clone().into());
        let groups = self
            .groups
            .iter()
            .map(|lines| (GROUPS_TAG, lines.to_string().into()));
        request.unknown_tagged_fields.extend(groups);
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
