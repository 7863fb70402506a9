//! Checks that the tier still has the remote segments to which a backup refers.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;

use ottla_protocol::ids::Offset;
use ottla_storage::backup::{Backup, BackupLog};

use super::identify;
use crate::catalog::Catalog;
use crate::record::SegmentState;
use crate::store::Store;
use crate::verify::{find_damaged, read_catalog, recover_segments};

/// The records that these `logs` of a backup would lack after a restore, one line for each range. Each log comes with its
/// start offset, which is below its first local segment.
pub fn missing_records(
    backup: &Backup,
    logs: &[(BackupLog, Offset)],
    store: &Arc<dyn Store>,
    prefix: &str,
) -> io::Result<Vec<String>> {
    let mut catalog = read_catalog(&backup.dirs)?;
    let mut lines = Vec::new();
    for (log, start) in logs {
        lines.extend(missing_in(log, *start, &mut catalog, store, prefix)?);
    }
    Ok(lines)
}

fn missing_in(
    log: &BackupLog,
    start: Offset,
    catalog: &mut Catalog,
    store: &Arc<dyn Store>,
    prefix: &str,
) -> io::Result<Vec<String>> {
    let name = &log.partition;
    let (partition, history) = identify(log).ok_or_else(|| {
        io::Error::other(format!("{name} has no valid topic id or leader epochs"))
    })?;
    let folder = format!(
        "{prefix}{}-{}/{}/",
        name.topic, partition.topic, partition.index
    );
    let mut objects = Vec::new();
    store.list(&folder, &mut |key, size| {
        objects.push((key.to_owned(), size))
    })?;
    // A follower learns of a new log start offset after the leader has given up the segments below it.
    let mut next = start.max(catalog.for_partition(partition).deleted_below());
    if catalog
        .for_partition(partition)
        .copied_until(&history, next)
        < log.start
    {
        // In a cluster, the metadata of these segments may be in the backups of other brokers.
        for (segment, time) in recover_segments(store, prefix, &objects, &|_| true)? {
            catalog.apply(segment.copy_started(time));
            catalog.apply(segment.update(SegmentState::CopyFinished, segment.broker, time));
        }
    }
    let spans = catalog.for_partition(partition).spans(&history, next);
    let mut spans = Vec::from_iter(spans.take_while(|span| span.from < log.start));
    let segments = Vec::from_iter(spans.iter().map(|span| &*span.segment));
    let damaged = find_damaged(store, prefix, &HashMap::from_iter(objects), &segments)?;
    let damaged = HashSet::<_>::from_iter(damaged.iter().map(|(segment, _)| segment.id));
    spans.retain(|span| !damaged.contains(&span.segment.id));
    let present = spans.iter().map(|span| span.from..span.until);
    let mut lines = Vec::new();
    for range in present.chain(std::iter::once(log.start..log.end)) {
        if next < range.start {
            lines.push(format!(
                "{name}, offsets {next} to {}",
                range.start.plus(-1)
            ));
        }
        next = range.end;
    }
    Ok(lines)
}
