//! Compares a store with the metadata topic, and finds the segments that the topic has lost. Brokers may be running.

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
use crate::object_key::OWN_FOLDER;
use crate::object_key::{ObjectKind, object_key};
use crate::record::{SegmentState, TOPIC};
use crate::segment::RemoteSegment;
use crate::segment_objects::SegmentObjects;
use crate::store::{Sink, Store, StoreError};

/// Manifests that are downloaded at the same time.
const THREADS: usize = 8;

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
                if let FileKind::Log(_) = FileKind::from_path(&path) {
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
    let copied = after
        .partitions()
        .flat_map(|(_, segments)| segments.copied());
    let copied: Vec<&RemoteSegment> = copied.map(|segment| &**segment).collect();
    report.segments = copied.len();
    report.bytes = copied.iter().map(|segment| u64::from(segment.size)).sum();
    let damaged = find_damaged(store, prefix, &objects, &copied)?;
    if !damaged.is_empty() {
        // Retention may have deleted a segment while the manifests were read.
        let latest = read_catalog()?;
        for (segment, error) in damaged {
            let entry = latest.for_partition(segment.partition).get(segment.id);
            if entry.is_some_and(|entry| entry.state == SegmentState::CopyFinished) {
                let (topic, index) = (&segment.topic, segment.partition.index);
                let (start, last) = (segment.start, segment.end.0 - 1);
                (report.damaged).push(format!(
                    "{topic}-{index}, offsets {start} to {last}: {error}"
                ));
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

/// The segments whose objects are missing or wrong, each with what is wrong. `listed` has the sizes of objects.
pub(crate) fn find_damaged<'a>(
    store: &Arc<dyn Store>,
    prefix: &str,
    listed: &HashMap<String, u64>,
    segments: &[&'a RemoteSegment],
) -> io::Result<Vec<(&'a RemoteSegment, StoreError)>> {
    let check_all = |share: &[&'a RemoteSegment]| {
        let mut damaged = Vec::new();
        for segment in share {
            match check_segment(store, prefix, listed, segment) {
                Err(error @ (StoreError::NotFound(_) | StoreError::Invalid(_))) => {
                    damaged.push((*segment, error));
                }
                checked => checked?,
            }
        }
        io::Result::Ok(damaged)
    };
    std::thread::scope(|scope| {
        let shares = segments.chunks(segments.len().div_ceil(THREADS).max(1));
        let threads: Vec<_> = shares
            .map(|share| scope.spawn(move || check_all(share)))
            .collect();
        let mut damaged = Vec::new();
        for thread in threads {
            damaged.extend(
                thread
                    .join()
                    .map_err(|_| io::Error::other("a check has panicked"))??,
            );
        }
        Ok(damaged)
    })
}

/// Read the manifest of a segment, and compare the sizes in it with those of the two other objects.
fn check_segment(
    store: &Arc<dyn Store>,
    prefix: &str,
    listed: &HashMap<String, u64>,
    segment: &RemoteSegment,
) -> Result<(), StoreError> {
    let key = |kind| object_key(prefix, segment, kind);
    let manifest = key(ObjectKind::Manifest);
    // A bucket refuses to return any range of an empty object.
    if listed.get(&manifest) == Some(&0) {
        return Err(StoreError::Invalid(format!("{manifest} is empty")));
    }
    let objects = SegmentObjects::find(store, prefix, segment)?;
    for (kind, object) in [
        (ObjectKind::Log, &objects.log),
        (ObjectKind::Indexes, &objects.indexes),
    ] {
        let (key, expected) = (key(kind), object.stored_size());
        let size = match listed.get(&key) {
            Some(size) if *size == expected => continue,
            Some(0)
                if store
                    .get(&key, 0..1, &mut Sink::Memory(&mut Vec::new()))
                    .is_err() =>
            {
                0
            }
            // The object may have been written since the listing, or be under another prefix.
            _ => store.get(&key, 0..1, &mut Sink::Memory(&mut Vec::new()))?,
        };
        if size != expected {
            let what = format!("{key} has {size} bytes instead of {expected}");
            return Err(StoreError::Invalid(what));
        }
    }
    Ok(())
}

/// The complete segments among `orphans` for which `is_wanted` holds, by their manifests, each with the start of its copy.
pub fn recover_segments(
    store: &Arc<dyn Store>,
    prefix: &str,
    orphans: &[(String, u64)],
    is_wanted: &dyn Fn(&RemoteSegment) -> bool,
) -> io::Result<Vec<(RemoteSegment, Timestamp)>> {
    let mut found = Vec::new();
    for (key, _) in orphans.iter().filter(|(key, size)| {
        key.ends_with(ObjectKind::Manifest.suffix()) && (1..=MAX_MANIFEST).contains(size)
    }) {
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
