//! Sends a broker's reports to a controller that heals (`controller/healing.rs`).

use std::time::Duration;

use ottla_client::ClientError;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_disks::{OttlaDisksRequest, OttlaDisksResponse};

use super::controller_channel::ControllerChannel;

/// A report that takes longer is outdated.
const LIMIT: Duration = Duration::from_secs(5);

/// Has a connection of its own, which is opened for the first report.
pub struct DiskReporter(pub(super) ControllerChannel);

impl DiskReporter {
    /// # Errors
    /// No active controller has answered, or it does not know the request.
    pub async fn send(
        &mut self,
        report: &OttlaDisksRequest,
    ) -> Result<OttlaDisksResponse, ClientError> {
        let is_inactive = |response: &OttlaDisksResponse| {
            response.error_code == ResponseError::NotController.code()
        };
        (self.0)
            .call(1, LIMIT, |_| Ok(report.clone()), is_inactive)
            .await
    }
}
