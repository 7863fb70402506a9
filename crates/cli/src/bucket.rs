//! Backups in a store: the URL in place of a directory in `ottla backup` and `ottla restore`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_config::remote_storage::s3_options;
use ottla_config::topic::is_tiered;
use ottla_config::{BrokerConfig, key_name};
use ottla_protocol::ids::TopicId;
use ottla_storage::OsFs;
use ottla_storage::backup::{Backup, read_only_tier};
use ottla_text::size;
use ottla_tiering::owner::{Node, OWN_FOLDER};
use ottla_tiering::settings::{Location, Storage};
use ottla_tiering::{Store, StoreError, backup, store, verify};
use serde_json::json;

use super::backup_metadata::metadata;
use super::download::Download;
use super::exit::Exit;
use super::progress::Progress;

/// The directory in the first data directory in which a backup is put together. With this name, it is deleted at the next
/// start if it is left behind, also by Apache Kafka.
pub(super) const STAGING: &str = "ottla-backup-0.00000000000000000000000000000001-delete";

type Failure = (Exit, String);

/// A store with backups.
pub(super) struct Bucket {
    storage: Storage,
    store: Arc<dyn Store>,
    /// What the URL names below the folder `_ottla`: a node, or one of its backups.
    selected: String,
}

impl Bucket {
    /// The store that `place` names; `None` if it is a directory. The bucket of the broker's tier is reached in the same way
    /// as that, any other one by the `AWS_*` variables.
    pub(super) fn at(place: &Path, config: Option<&BrokerConfig>) -> Result<Option<Self>, Failure> {
        let Some(url) = place.to_str().filter(|place| place.contains("://")) else {
            return Ok(None);
        };
        let (url, selected) = url
            .split_once(&format!("/{OWN_FOLDER}"))
            .unwrap_or((url, ""));
        let tier = config.and_then(BrokerConfig::remote_storage);
        let of_tier = tier.and_then(|tier| tier.storage.in_same_bucket(url));
        let environment = |name: &str| std::env::var(name).ok();
        let storage = of_tier.map_or_else(|| Storage::new(Some(url), &|_| None, &environment), Ok);
        let storage = storage.map_err(|error| (Exit::Config, error.to_string()))?;
        let options = s3_options(&storage, &environment)
            .map_err(|error| (Exit::Config, error.to_string()))?;
        if let Location::Directory(root) = &storage.location
            && !root.is_dir()
        {
            return Err((Exit::Config, format!("{} is no directory", root.display())));
        }
        Ok(Some(Self {
            store: store::open(&storage.location, &options.for_command(), || {}),
            storage,
            selected: selected.trim_end_matches('/').to_owned(),
        }))
    }

    /// The directory that the URL names, unless it names a bucket.
    pub(super) fn directory(&self) -> Option<&Path> {
        match &self.storage.location {
            Location::Directory(root) => Some(root),
            Location::S3(_) => None,
        }
    }

    /// Upload a backup that was put together at `path`, without what is in the tier. Returns the line to print.
    pub(super) fn upload(
        &self,
        path: &Path,
        config: &BrokerConfig,
        keep: Option<usize>,
        json: bool,
    ) -> io::Result<String> {
        let staged = Backup::at(&OsFs, path)?.ok_or(io::ErrorKind::NotFound)?;
        let (meta, partitions) = (staged.meta(&OsFs)?, staged.logs(&OsFs, None)?.len() - 1);
        let node = Node {
            cluster: meta.cluster_id.to_string(),
            id: meta.node_id,
            dirs: config.log_dirs(),
        };
        let (tiered_bytes, keep) = match check_is_live(&node, config)? {
            None => (leave_out_tiered(&staged, config)?, keep),
            Some(outage) => {
                eprintln!(
                    "ottla: the remote tier cannot be reached, so this backup has all local segments and removes no older one: {outage}"
                );
                (0, None)
            }
        };
        let folder = node.folder(&self.storage.prefix);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut progress = Progress::new(true);
        let uploaded = backup::upload(&*self.store, path, (&folder, &name), &mut |uploaded| {
            progress.show(0, uploaded.new_bytes, None);
        });
        progress.clear();
        let (
            key,
            backup::Uploaded {
                new_bytes,
                shared_bytes,
            },
        ) = uploaded?;
        let url = self.url(&key);
        let prune = |keep| {
            let damaged = |error| io::Error::other(format!("the new backup is damaged: {error}"));
            staged.check_batches(&OsFs).map_err(damaged)?;
            backup::prune_after(&*self.store, &folder, &key, keep)
        };
        let removed = keep.map(prune).transpose();
        let stay =
            |error| io::Error::other(format!("{url} is written, but older backups stay: {error}"));
        let pruned = removed.map_err(stay)?.unwrap_or_default();
        for error in &pruned.unreadable {
            eprintln!(
                "ottla: {error}; the files of removed backups stay until you have removed it"
            );
        }
        let removed: Vec<String> = pruned.removed.iter().map(|key| self.url(key)).collect();
        if json {
            let object = json!({
                "backup": url,
                "partitions": partitions,
                "uploaded_bytes": new_bytes,
                "shared_bytes": shared_bytes,
                "tiered_bytes": tiered_bytes,
                "removed": removed,
            });
            return Ok(format!("{object}\n"));
        }
        let [new, shared, tiered] =
            [new_bytes, shared_bytes, tiered_bytes].map(|bytes| size(bytes as f64));
        let mut text = format!(
            "{url}: {partitions} partitions, {new} uploaded, {shared} shared with earlier backups, {tiered} in the tier\n"
        );
        removed
            .iter()
            .for_each(|url| text += &format!("removed {url}\n"));
        Ok(text)
    }

    /// The URLs of the backups, the oldest first.
    pub(super) fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.keys()?.iter().map(|key| self.url(key)).collect())
    }

    /// The id of `topic` in each backup that has the topic and can be read.
    pub(super) fn topic_ids(&self, topic: &str) -> io::Result<Vec<TopicId>> {
        let keys = self.keys()?.into_iter();
        let ids = keys.filter_map(|key| backup::topic_id(&*self.store, &key, topic).ok()?);
        Ok(ids.collect())
    }

    /// Download the newest backup to the directory that `place` makes. Returns its URL, and that directory.
    pub(super) fn download(
        &self,
        place: &dyn Fn() -> io::Result<Download>,
    ) -> Result<(String, Download), Failure> {
        let failed = |error: io::Error| (Exit::Io, error.to_string());
        let keys = self.keys().map_err(failed)?;
        let (Some(oldest), Some(key)) = (keys.first(), keys.last()) else {
            return Err((Exit::Config, format!("{} has no such backup", self.storage)));
        };
        // After the loss of a disk, the newest ones may be of the empty broker that has replaced it.
        let lives = keys
            .iter()
            .filter_map(|key| backup::incarnation(&*self.store, key).ok());
        if Path::new(oldest).parent() != Path::new(key).parent()
            || !ottla_storage::backup::Incarnation::is_one_history(&lives.collect::<Vec<_>>())
        {
            let what = "has backups of several brokers, or from before and after the loss of a disk: name one of those \
                        that `ottla backup list` shows";
            return Err((Exit::Config, format!("{} {what}", self.storage)));
        }
        eprintln!("Restoring from {}.", self.url(key));
        let dir = place().map_err(failed)?;
        let mut progress = Progress::new(true);
        let downloaded = backup::download(&*self.store, key, dir.path(), &mut |done, total| {
            progress.show(0, done, Some((done, total)));
        });
        progress.clear();
        downloaded.map(|()| (self.url(key), dir)).map_err(failed)
    }

    fn keys(&self) -> io::Result<Vec<String>> {
        let selected = format!("{}{OWN_FOLDER}{}", self.storage.prefix, self.selected);
        let mut keys = Vec::new();
        match self.selected.contains('/') {
            // A backup is found under any name that it was given.
            true => (self.store).list(&selected, &mut |key, _| {
                keys.extend((key == selected).then(|| key.to_owned()))
            })?,
            false => keys = backup::list(&*self.store, &self.storage.prefix)?,
        }
        keys.retain(|key| Path::new(key).starts_with(&selected));
        Ok(keys)
    }

    fn url(&self, key: &str) -> String {
        let below = key.strip_prefix(&self.storage.prefix).unwrap_or(key);
        format!("{}{below}", self.storage)
    }
}

/// Refuse to write to `dir` if it is in the directory of the tier, and the volume of that is not mounted. The mount would
/// hide what is written, and the broker could take the mount point for the tier.
pub(super) fn check_is_mounted(dir: &Path, config: &BrokerConfig) -> Result<(), Failure> {
    let Some(location @ Location::Directory(root)) =
        config.remote_storage().map(|tier| &tier.storage.location)
    else {
        return Ok(());
    };
    let is_in_tier = (dir.canonicalize().ok().zip(root.canonicalize().ok()))
        .is_some_and(|(dir, root)| dir.starts_with(root));
    let may_have_copies =
        || verify::read_catalog(&config.log_dirs()).map_or(true, |catalog| catalog.has_copies());
    match store::open(location, &Default::default(), || {}).check_not_empty() {
        Err(error) if is_in_tier && may_have_copies() => Err((Exit::Io, error.to_string())),
        _ => Ok(()),
    }
}

/// All copies of a node have the same folder, so only the one that owns the tier may add and remove backups. Returns why
/// the tier cannot say who that is: while it is down, new records are only on this disk, and need a backup most.
fn check_is_live(node: &Node, config: &BrokerConfig) -> io::Result<Option<String>> {
    let Some(remote) = config.remote_storage() else {
        return Ok(None);
    };
    if (node.dirs.iter()).any(|dir| read_only_tier::is_marked(&OsFs, dir)) {
        return Err(io::Error::other(
            "this node runs on a backup, and writes nothing to a store before `ottla remote adopt`",
        ));
    }
    match node.check_owner(&*remote.open(|| {}), &remote.storage.prefix) {
        Err(StoreError::Failed(outage)) => Ok(Some(outage)),
        checked => Ok(checked.map(|()| None)?),
    }
}

/// The records of a topic with a delay may not be due yet, so they have to stay local.
fn leave_out_tiered(staged: &Backup, config: &BrokerConfig) -> io::Result<u64> {
    let Some(remote) = config.remote_storage() else {
        return Ok(0);
    };
    let image = metadata(staged)?;
    let may_go = |topic: &str| {
        let configs = image.configs.topic(topic);
        is_tiered(configs) && !configs.contains_key(key_name!("ottla.delivery.delay.ms"))
    };
    let store = remote.open(|| {});
    backup::leave_out_tiered(staged, (&store, &remote.storage.prefix), &may_go)
}
