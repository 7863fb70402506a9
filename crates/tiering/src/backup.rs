//! Backups in a store, below `_ottla/CLUSTER-NODE/`.
//!
//! | Object | Content |
//! |---|---|
//! | `files/SHA256` | a large file, or small ones one after the other. Backups share what is equal |
//! | `NAME` | the index of a backup, in JSON: `version` 1, and `objects`, each with its `sha256` and its `files` as path, size and modification time |
//!
//! The index is written last, so a backup exists only when it is complete.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use ottla_protocol::ids::{Timestamp, TopicId};
use ottla_storage::backup::{Backup, BackupLog, Incarnation};
use ottla_storage::fs::{EntryKind, OpenMode, write_all_at};
use ottla_storage::log_dir::DirName;
use ottla_storage::{Fs, LeaderEpochs, OsFs, leader_epoch, partition_metadata};
use serde_json::{Value, json};

use crate::object_key::OWN_FOLDER;
use crate::object_key::is_plain;
use crate::segment::PartitionId;
use crate::segment_objects::SegmentObjects;
use crate::store::{Content, PART, Sink, Store};
use crate::verify::read_catalog;

mod pruning;
mod references;

pub use pruning::{Pruned, prune, prune_after};
pub use references::missing_records;

/// Smaller files share objects.
const SMALL: u64 = 256 << 10;
/// Enough for several million files.
const MAX_INDEX: u64 = 1 << 30;
const FILES: &str = "files/";

/// A file of a backup: its path, size and modification time.
type Entry = (String, u64, i64);

/// An object of a backup.
struct Object {
    sha256: String,
    files: Vec<Entry>,
}

impl Object {
    /// Its key in the folder of a node.
    fn key(&self, folder: &str) -> String {
        format!("{folder}{FILES}{}", self.sha256)
    }

    fn size(&self) -> u64 {
        self.files.iter().map(|file| file.1).sum()
    }
}

/// What an upload has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uploaded {
    /// Size of the new objects.
    pub new_bytes: u64,
    /// Size of those that earlier backups have already.
    pub shared_bytes: u64,
}

/// The keys of all backups below `prefix`, those of each node the oldest first.
pub fn list(store: &dyn Store, prefix: &str) -> io::Result<Vec<String>> {
    let (own, mut keys) = (format!("{prefix}{OWN_FOLDER}"), Vec::new());
    store.list(&own, &mut |key, _| {
        let name = key[own.len()..].split_once('/').map(|(_, name)| name);
        if name.is_some_and(is_name_of_backup) {
            keys.push(key.to_owned());
        }
    })?;
    keys.sort_unstable();
    Ok(keys)
}

/// Backups are named after their time.
fn is_name_of_backup(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_digit()) && !name.contains('/')
}

/// Upload the files in `dir` as the backup `name` in the `folder` of a node. Returns its key, which has a number at its end
/// if the name was taken. `progress` is called after each object.
pub fn upload(
    store: &dyn Store,
    dir: &Path,
    (folder, name): (&str, &str),
    progress: &mut dyn FnMut(&Uploaded),
) -> io::Result<(String, Uploaded)> {
    let mut existing = HashSet::new();
    store.list(folder, &mut |key, size| {
        _ = existing.insert((key.to_owned(), size))
    })?;
    let mut files = Vec::new();
    walk(dir, "", &mut files)?;
    files.sort_unstable();
    let (mut objects, mut uploaded) = (Vec::new(), Uploaded::default());
    let mut put = |content: Content<'_>, files: Vec<Entry>| {
        let mut digest = Context::new(&SHA256);
        for part in content.parts() {
            digest.update(&content.read(part)?);
        }
        let (sha256, size) = (hex(digest), content.size());
        let key = format!("{folder}{FILES}{sha256}");
        if existing.insert((key.clone(), size)) {
            store.put(&key, content, &|_| Ok(()))?;
            uploaded.new_bytes += size;
        } else {
            uploaded.shared_bytes += size;
        }
        progress(&uploaded);
        objects.push(json!({"sha256": sha256, "files": files}));
        io::Result::Ok(())
    };
    let (mut pack, mut packed) = (Vec::new(), Vec::new());
    for entry in files {
        let file = OsFs.open(&dir.join(&entry.0), OpenMode::Read)?;
        let content = Content::File(&*file, entry.1);
        if entry.1 >= SMALL {
            put(content, vec![entry])?;
            continue;
        }
        if pack.len() as u64 + entry.1 > PART {
            put(
                Content::Bytes(&std::mem::take(&mut pack)),
                std::mem::take(&mut packed),
            )?;
        }
        pack.append(&mut content.read(0..entry.1)?);
        packed.push(entry);
    }
    put(Content::Bytes(&pack), packed)?;
    let is_free = |key: &String| !existing.iter().any(|(other, _)| other == key);
    let numbered = (2..).map(|number| format!("{folder}{name}-{number}"));
    let mut keys = std::iter::once(format!("{folder}{name}")).chain(numbered);
    let key = keys.find(is_free).unwrap_or_default();
    let index = json!({"version": 1, "objects": objects}).to_string();
    store.put(&key, Content::Bytes(index.as_bytes()), &|_| Ok(()))?;
    Ok((key, uploaded))
}

/// Download the backup with this key into the empty directory `dir`, and check it. `progress` gets the bytes so far and
/// those of all files.
pub fn download(
    store: &dyn Store,
    key: &str,
    dir: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> io::Result<()> {
    let objects = read_index(store, key)?;
    let folder = key.rsplit_once('/').map_or("", |(folder, _)| folder);
    let (mut done, total) = (0, objects.iter().map(Object::size).sum());
    for object in &objects {
        let key = format!("{folder}/{FILES}{}", object.sha256);
        let damaged = || io::Error::other(format!("the object {key} is damaged"));
        let (mut digest, size) = (Context::new(&SHA256), object.size());
        let (mut part, mut used, mut next) = (Vec::new(), 0, 0);
        for (name, len, modified) in &object.files {
            let path = dir.join(name);
            OsFs.create_dir(path.parent().unwrap_or(dir))?;
            let (file, mut written) = (OsFs.open(&path, OpenMode::Truncate)?, 0);
            while written < *len {
                if used == part.len() {
                    (part, used) = (Vec::new(), 0);
                    store.get(
                        &key,
                        next..size.min(next + 4 * PART),
                        &mut Sink::Memory(&mut part),
                    )?;
                    if part.is_empty() {
                        return Err(damaged());
                    }
                    digest.update(&part);
                    (next, done) = (next + part.len() as u64, done + part.len() as u64);
                    progress(done, total);
                }
                let count = (len - written).min((part.len() - used) as u64);
                write_all_at(&*file, &[&part[used..][..count as usize]], written)?;
                (written, used) = (written + count, used + count as usize);
            }
            file.set_modified(Timestamp(*modified))?;
        }
        if hex(digest) != object.sha256 {
            return Err(damaged());
        }
    }
    Ok(())
}

/// The incarnation of which the backup with this key is.
pub fn incarnation(store: &dyn Store, key: &str) -> io::Result<Incarnation> {
    let folder = key.rsplit_once('/').map_or("", |(folder, _)| folder);
    incarnation_in(store, &format!("{folder}/"), &read_index(store, key)?)
}

/// As [`incarnation`], for the backup in `folder` that has these objects.
fn incarnation_in(store: &dyn Store, folder: &str, objects: &[Object]) -> io::Result<Incarnation> {
    Incarnation::read(&|wanted| read_small(store, folder, objects, &|name| name == wanted))
}

/// The id of `topic` in the backup with this key, if it has a partition of that topic.
pub fn topic_id(store: &dyn Store, key: &str, topic: &str) -> io::Result<Option<TopicId>> {
    let folder = key.rsplit_once('/').map_or("", |(folder, _)| folder);
    let is_wanted = |path: &str| {
        let mut names = path.rsplit('/');
        names.next() == Some(partition_metadata::FILE_NAME)
            && matches!(names.next().map(DirName::parse), Some(DirName::Log(it)) if it.topic == topic)
    };
    let objects = read_index(store, key)?;
    let bytes = read_small(store, &format!("{folder}/"), &objects, &is_wanted)?;
    Ok(bytes.and_then(|it| partition_metadata::parse(&String::from_utf8_lossy(&it))))
}

/// The first small file in `objects` whose path is wanted.
fn read_small(
    store: &dyn Store,
    folder: &str,
    objects: &[Object],
    is_wanted: &dyn Fn(&str) -> bool,
) -> io::Result<Option<Vec<u8>>> {
    for object in objects {
        let mut position = 0;
        for (name, size, _) in &object.files {
            if is_wanted(name) && (1..SMALL).contains(size) {
                let mut bytes = Vec::new();
                let range = position..position + size;
                store.get(&object.key(folder), range, &mut Sink::Memory(&mut bytes))?;
                return Ok(Some(bytes));
            }
            position += size;
        }
    }
    Ok(None)
}

/// Remove the segments from a backup that its own metadata and `store` show to be in the tier, of the topics for which
/// `is_tiered` holds. Returns their size.
pub fn leave_out_tiered(
    backup: &Backup,
    (store, prefix): (&Arc<dyn Store>, &str),
    is_tiered: &dyn Fn(&str) -> bool,
) -> io::Result<u64> {
    let (catalog, mut ends) = (read_catalog(&backup.dirs)?, Vec::new());
    for log in backup.logs(&OsFs, None)? {
        if !is_tiered(&log.partition.topic) {
            continue;
        }
        let Some((partition, history)) = identify(&log) else {
            continue;
        };
        let mut copied = log.start;
        for span in catalog.for_partition(partition).spans(&history, log.start) {
            let objects = || SegmentObjects::find(store, prefix, &span.segment);
            if span.from > copied || objects().and_then(|objects| objects.check()).is_err() {
                break;
            }
            copied = span.until;
        }
        ends.push((log, copied));
    }
    backup.leave_out(&OsFs, &ends)
}

fn identify(log: &BackupLog) -> Option<(PartitionId, LeaderEpochs)> {
    let read = |name| std::fs::read_to_string(log.dir.join(name)).ok();
    let partition = PartitionId {
        topic: partition_metadata::parse(&read(partition_metadata::FILE_NAME)?)?,
        index: log.partition.partition,
    };
    let epochs = LeaderEpochs::parse(read(leader_epoch::FILE_NAME)?.as_bytes());
    Some((partition, epochs.ok()?))
}

fn read_index(store: &dyn Store, key: &str) -> io::Result<Vec<Object>> {
    let file = |file: &Value| {
        let path = file[0].as_str().filter(|path| is_plain(path))?;
        let size = file[1].as_u64().filter(|size| *size <= u32::MAX.into())?;
        Some((path.to_owned(), size, file[2].as_i64()?))
    };
    let object = |object: &Value| {
        Some(Object {
            sha256: object["sha256"].as_str()?.to_owned(),
            files: object["files"]
                .as_array()?
                .iter()
                .map(file)
                .collect::<Option<_>>()?,
        })
    };
    let index: Value =
        serde_json::from_slice(&store.get_small(key, MAX_INDEX)?).unwrap_or_default();
    let objects = index["objects"]
        .as_array()
        .filter(|_| index["version"] == 1);
    (objects.and_then(|objects| objects.iter().map(object).collect())).ok_or_else(|| {
        io::Error::other(format!("{key} is damaged, or a backup of a later release"))
    })
}

fn walk(root: &Path, below: &str, files: &mut Vec<Entry>) -> io::Result<()> {
    for entry in OsFs.list(&root.join(below))? {
        let name = format!("{below}{}", entry.name);
        if entry.kind == EntryKind::Dir {
            walk(root, &format!("{name}/"), files)?;
        } else {
            let stat = OsFs
                .stat(&root.join(&name))?
                .ok_or(io::ErrorKind::NotFound)?;
            files.push((name, stat.len, stat.modified.0));
        }
    }
    Ok(())
}

fn hex(digest: Context) -> String {
    hex::encode(digest.finish())
}
