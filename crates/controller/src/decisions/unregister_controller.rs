//! UnregisterController (`ClusterControlManager.unregisterController`): removes a controller that has left the quorum.
//! A node that is still a voter is registered again at once.

use ottla_metadata::api_error::ApiError;
use ottla_metadata::record::{MetadataVersion, UnregisterControllerRecord};
use ottla_protocol::ResponseError;
use ottla_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use super::{Controller, Decision};

impl Controller<'_> {
    /// Handle UnregisterController.
    pub fn unregister_controller(
        &self,
        request: &UnregisterControllerRequest,
    ) -> Decision<UnregisterControllerResponse> {
        match self.check_unregistration(request.controller_id) {
            Ok(()) => Decision {
                records: vec![
                    UnregisterControllerRecord {
                        controller_id: request.controller_id,
                    }
                    .into(),
                ],
                response: UnregisterControllerResponse::default().with_error_message(None),
            },
            Err(error) => Decision::without_records(
                UnregisterControllerResponse::default()
                    .with_error_code(error.error.code())
                    .with_error_message(error.message.map(Into::into)),
            ),
        }
    }

    fn check_unregistration(&self, id: i32) -> Result<(), ApiError> {
        if id == self.config.node_id().0 {
            let message = "Controller cannot unregister itself while it is active.";
            return Err(ApiError::new(ResponseError::InvalidRequest, message));
        }
        if self.image.features.metadata_version() < MetadataVersion::IBP_4_4_IV2 {
            let message =
                "The current MetadataVersion is too old to support controller unregistration.";
            return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
        }
        match self.image.cluster.has_controller(id) {
            true => Ok(()),
            false => {
                let message = format!("Controller ID {id} is not currently registered.");
                Err(ApiError::new(
                    ResponseError::ControllerIdNotRegistered,
                    message,
                ))
            }
        }
    }
}
