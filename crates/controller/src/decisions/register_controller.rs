//! ControllerRegistration (`ClusterControlManager.registerController`, KIP-919): the listeners of a controller for
//! clients that ask for them, and the features that it supports.

use ottla_metadata::api_error::ApiError;
use ottla_metadata::record::{
    ControllerEndpoint, ControllerFeature, MetadataVersion, RegisterControllerRecord,
};
use ottla_protocol::ResponseError;
use ottla_protocol::messages::ControllerRegistrationRequest;

use super::node_limits::{NodeListener, check_node};
use super::{Controller, Decision};

impl Controller<'_> {
    /// Register a controller, in place of its previous registration.
    pub fn register_controller(
        &self,
        request: &ControllerRegistrationRequest,
    ) -> Decision<Result<(), ApiError>> {
        if let Err(error) = self.check_controller(request) {
            return Decision::without_records(Err(error));
        }
        let listeners = request.listeners.iter().map(|listener| ControllerEndpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
        let features = request.features.iter().map(|feature| ControllerFeature {
            name: feature.name.to_string(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        });
        let record = RegisterControllerRecord {
            controller_id: request.controller_id,
            incarnation_id: request.incarnation_id,
            zk_migration_ready: false,
            end_points: listeners.collect(),
            features: features.collect(),
        };
        Decision {
            records: vec![record.into()],
            response: Ok(()),
        }
    }

    fn check_controller(&self, request: &ControllerRegistrationRequest) -> Result<(), ApiError> {
        if self.image.features.metadata_version() < MetadataVersion::IBP_3_7_IV0 {
            let message =
                "The current MetadataVersion is too old to support controller registrations.";
            return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
        }
        let (id, cluster) = (request.controller_id, &self.image.cluster);
        let listeners = request.listeners.iter().map(|listener| NodeListener {
            name: &listener.name,
            host: &listener.host,
            security_protocol: listener.security_protocol,
        });
        let features: Vec<_> = request.features.iter().map(|one| &*one.name).collect();
        let others = cluster.controllers().len() - usize::from(cluster.has_controller(id));
        check_node(id, others, &listeners.collect::<Vec<_>>(), &features, 0)
    }
}
