//! Gives a single node that does not run a SCRAM user. Whoever may write its data directories needs no login, so this is
//! the way to the first user of a broker that has already run, and back in after the last password was lost.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_controller::voter::voter_state::VoterState;
use ottla_metadata::format::METADATA_DIR;
use ottla_metadata::record::{MAX_STRING_LEN, MetadataVersion};
use ottla_runtime::clock::Clock;
use ottla_security::sasl::scram::credential;
use ottla_storage::fs::Fs;

use super::data_dirs::{DataDirs, NewCluster};
use super::{StartError, embedded_controller};

/// Appends the credentials of `user` to the metadata log, as the controller of the node does after its start.
///
/// # Errors
/// The node runs, its directories cannot be written, or its metadata belongs to other controllers.
pub(crate) fn add_user_to_stopped(
    fs: &Arc<dyn Fs>,
    config: &Arc<BrokerConfig>,
    clock: &Arc<dyn Clock>,
    user: &str,
    mechanism: Option<i8>,
    password: &str,
) -> Result<(), StartError> {
    let refused = |reason: &str| Err(StartError::MetadataLog(reason.into()));
    if !(1..=MAX_STRING_LEN).contains(&user.len()) {
        return refused("the name of the user is empty or too long");
    }
    if VoterState::read(&**fs, &config.metadata_log_dir().join(METADATA_DIR))?.is_some() {
        return refused(
            "the data directory belongs to a voter of a quorum, but the settings are those of a single node",
        );
    }
    let dirs = DataDirs::open(fs, config, &NewCluster::default(), None, clock.now())?;
    let mut controller =
        embedded_controller::open(fs, config, clock, &dirs, dirs.identity().clone())?;
    let has_scram = controller.image().features.metadata_version() >= MetadataVersion::IBP_3_5_IV2;
    if has_scram {
        let credentials =
            credential::with_new_password(&controller.image().scram, user, mechanism, password);
        controller.append(&Vec::from_iter(credentials.into_iter().map(Into::into)))?;
    }
    let (log, _) = controller.into_parts();
    log.close().map_err(embedded_controller::failed)?;
    match has_scram {
        true => Ok(()),
        false => refused("SCRAM needs metadata.version 3.5 or later"),
    }
}
