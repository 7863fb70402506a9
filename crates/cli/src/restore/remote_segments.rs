//! Refuses to restore a node whose tiered topics would lack records.

use std::io;

use ottla_config::BrokerConfig;
use ottla_config::topic::is_tiered;
use ottla_storage::OsFs;
use ottla_storage::backup::Backup;
use ottla_tiering::backup::missing_records;

use super::Failure;
use crate::backup_metadata::metadata;
use crate::exit::Exit;

/// Number of offset ranges that are shown.
const SHOWN: usize = 10;

pub(super) fn check(backup: &Backup, config: &BrokerConfig) -> Result<(), Failure> {
    let (exit, reason) = match find_missing(backup, config) {
        Ok(missing) if missing.is_empty() => return Ok(()),
        Ok(missing) => {
            let shown = missing[..missing.len().min(SHOWN)].join("\n");
            let reason = "the backup refers to records that are no longer in tiered storage";
            (Exit::Failure, format!("{reason}, among them:\n{shown}"))
        }
        Err(error) => {
            let reason = "cannot check the records that the backup has in tiered storage";
            (Exit::Io, format!("{reason}: {error}"))
        }
    };
    let advice = "nothing is changed; add --allow-partial to restore the backup anyway";
    Err((exit, format!("{reason}\n{advice}")))
}

fn find_missing(backup: &Backup, config: &BrokerConfig) -> io::Result<Vec<String>> {
    let mut logs = backup.logs_with_remote_start(&OsFs)?;
    if !logs.is_empty() {
        let image = metadata(backup)?;
        logs.retain(|(log, _)| is_tiered(image.configs.topic(&log.partition.topic)));
    }
    if logs.is_empty() {
        return Ok(Vec::new());
    }
    let remote = config.remote_storage().ok_or_else(|| {
        io::Error::other("the configuration has no remote tier, see ottla.remote.storage.url")
    })?;
    let store = remote.open_for_command();
    missing_records(backup, &logs, &store, &remote.storage.prefix)
}
