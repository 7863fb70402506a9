//! `ottla backup list`: the backups in a directory.

use std::io;
use std::path::Path;

use ottla_config::topic_name::CLUSTER_METADATA;
use ottla_storage::backup::Backup;
use ottla_storage::{Fs, OsFs};
use serde_json::json;

use crate::table::Table;

/// Prints the backups, the oldest first, with the sums over all topics or over one.
pub(super) fn run(dir: &Path, topic: Option<&str>, json: bool) -> io::Result<()> {
    let columns = &[
        "backup",
        "cluster",
        "node",
        "partitions",
        "offsets",
        "bytes",
        "state",
    ];
    let mut table = Table::new(json, columns);
    let backups = match Backup::at(&OsFs, dir)? {
        Some(backup) => vec![backup],
        None => Backup::list(&OsFs, dir)?,
    };
    for backup in backups {
        let meta = backup.meta(&OsFs);
        let (cluster, node) = match &meta {
            Ok(meta) => (json!(meta.cluster_id), json!(meta.node_id.0)),
            Err(_) => Default::default(),
        };
        let mut sums = [0; 3];
        let checked = (add_up(&backup, topic, &mut sums).and(meta))
            .and_then(|_| backup.check_complete(&OsFs, topic));
        let state = match checked {
            Ok(()) => "complete",
            Err(error) => {
                eprintln!("ottla: {error}");
                "incomplete"
            }
        };
        let [partitions, offsets, bytes] = sums.map(|sum| json!(sum));
        let path = backup.path.display().to_string();
        table.row([
            path.into(),
            cluster,
            node,
            partitions,
            offsets,
            bytes,
            state.into(),
        ]);
    }
    table.print()
}

/// Counts partitions, the offsets in them, and the bytes of their segments.
fn add_up(backup: &Backup, topic: Option<&str>, sums: &mut [u64; 3]) -> io::Result<()> {
    for log in backup.logs(&OsFs, topic)? {
        if log.partition.topic != CLUSTER_METADATA {
            sums[0] += 1;
            sums[1] += u64::try_from(log.end.0 - log.start.0).unwrap_or(0);
            for (_, path) in &log.segments {
                sums[2] += OsFs.stat(path)?.map_or(0, |stat| stat.len);
            }
        }
    }
    Ok(())
}
