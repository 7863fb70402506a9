//! Compares a store with the metadata topic, as it is in the files of a single node. The broker may be running.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::inspect::FileKind;
use ottla_storage::{Fs, OsFs};

use crate::catalog::Catalog;
use crate::manifest::{MAX_MANIFEST, Manifest};
use crate::metadata_log::decode;
use crate::object_key::{ObjectKind, object_key};
use crate::owner::OWN_FOLDER;
use crate::record::TOPIC;
use crate::remote_object::SegmentObjects;
use crate::segment::RemoteSegment;
use crate::store::{Store, StoreError};

/// The result of a comparison.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Number of segments that are copied.
    pub segments: usize,
    /// Their size.
    pub bytes: u64,
    /// What is wrong with the objects of such segments, one line each.
    pub damaged: Vec<String>,
    /// Key and size of the objects that belong to no segment in the metadata, by key.
    pub orphans: Vec<(String, u64)>,
}

/// The segments in the logs of the metadata topic in these data directories.
pub fn read_catalog(dirs: &[PathBuf]) -> io::Result<Catalog> {
    let mut catalog = Catalog::default();
    for dir in dirs {
        for log in OsFs.list(dir)? {
            let index = log
                .name
                .strip_prefix(TOPIC)
                .and_then(|rest| rest.strip_prefix('-'));
            if index.is_none_or(|index| index.parse::<u32>().is_err()) {
                continue;
            }
            let mut files: Vec<_> = OsFs
                .list(&dir.join(&log.name))?
                .into_iter()
                .map(|file| file.name)
                .collect();
            files.sort_unstable();
            for path in files.iter().map(|name| dir.join(&log.name).join(name)) {
                if let FileKind::Log(_) = FileKind::of(&path) {
                    let named = |error| io::Error::other(format!("{}: {error}", path.display()));
                    let (records, _) = decode(&std::fs::read(&path)?, Offset(0)).map_err(named)?;
                    records
                        .into_iter()
                        .flatten()
                        .for_each(|record| _ = catalog.apply(record));
                }
            }
        }
    }
    Ok(catalog)
}

/// Compare the objects below `prefix` with the catalog, which is read before and after they are listed.
pub fn verify(
    store: &Arc<dyn Store>,
    prefix: &str,
    read_catalog: &dyn Fn() -> io::Result<Catalog>,
) -> io::Result<Report> {
    let before = read_catalog()?;
    let (mut objects, own) = (HashMap::new(), format!("{prefix}{OWN_FOLDER}"));
    store.list(prefix, &mut |key, size| {
        if !key.starts_with(&own) {
            objects.insert(key.to_owned(), size);
        }
    })?;
    let (after, mut report, mut known) = (read_catalog()?, Report::default(), HashSet::new());
    let keys =
        |segment: &RemoteSegment| ObjectKind::ALL.map(|kind| object_key(prefix, segment, kind));
    for (_, segments) in before.partitions().chain(after.partitions()) {
        let unfinished = segments.unfinished().map(|entry| &entry.segment);
        known.extend(
            segments
                .copied()
                .chain(unfinished)
                .flat_map(|segment| keys(segment)),
        );
    }
    for (partition, segments) in after.partitions() {
        for segment in segments.copied() {
            (report.segments, report.bytes) =
                (report.segments + 1, report.bytes + u64::from(segment.size));
            let sizes = keys(segment).map(|key| objects.get(&key).copied());
            let looks_whole =
                matches!(sizes, [Some(log), Some(_), Some(_)] if log == u64::from(segment.size));
            // It may be new, compressed, or under another prefix.
            if !looks_whole {
                match SegmentObjects::find(store, prefix, segment).and_then(|found| found.check()) {
                    Err(error @ (StoreError::NotFound(_) | StoreError::Invalid(_))) => {
                        let (topic, index, start, last) = (
                            &segment.topic,
                            partition.index,
                            segment.start,
                            segment.end.0 - 1,
                        );
                        report.damaged.push(format!(
                            "{topic}-{index}, offsets {start} to {last}: {error}"
                        ));
                    }
                    checked => checked?,
                }
            }
        }
    }
    report
        .orphans
        .extend(objects.into_iter().filter(|(key, _)| !known.contains(key)));
    report.orphans.sort_unstable();
    report.damaged.sort_unstable();
    Ok(report)
}

/// The complete segments among `orphans` for which `is_wanted` holds, by their manifests, each with the start of its copy.
pub fn recover_segments(
    store: &Arc<dyn Store>,
    prefix: &str,
    orphans: &[(String, u64)],
    is_wanted: &dyn Fn(&RemoteSegment) -> bool,
) -> io::Result<Vec<(RemoteSegment, Timestamp)>> {
    let mut found = Vec::new();
    for (key, _) in orphans
        .iter()
        .filter(|(key, _)| key.ends_with(ObjectKind::Manifest.suffix()))
    {
        let manifest = Manifest::parse(&store.get_small(key, MAX_MANIFEST)?);
        let Some((segment, started)) = manifest.ok().and_then(|manifest| manifest.segment) else {
            continue;
        };
        if is_wanted(&segment) && object_key(prefix, &segment, ObjectKind::Manifest) == *key {
            match SegmentObjects::find(store, prefix, &segment).and_then(|objects| objects.check())
            {
                Ok(()) => found.push((segment, started)),
                Err(StoreError::NotFound(_) | StoreError::Invalid(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(found)
}
