//! Which life of a node a backup is from.
//!
//! Cluster id and node id do not tell: a node whose configuration names both keeps them when it starts on an empty disk.
//! Its data directories get new ids, however. A restore keeps those too, so the first start after a restore writes a
//! random id to the file `restore-id`, which later backups contain. Apache Kafka ignores the file.

use std::io;
use std::path::Path;

use uuid::Uuid;

use super::{Backup, invalid};
use crate::fs::{Fs, read_small, write_atomically};
use crate::log_dir::meta_properties::{FILE_NAME as META, MetaProperties};

pub(super) const FILE_NAME: &str = crate::own_files::RESTORE_ID;
const MAX_FILE: usize = 64 << 10;

/// Returns the content of a small file of a backup by its path in that; `None` if the backup has no such file.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> io::Result<Option<Vec<u8>>>;

/// A node between two losses of a disk or restores.
#[derive(Clone, Debug)]
pub struct Incarnation {
    /// Of each data directory.
    metas: Vec<MetaProperties>,
    restore: Option<Vec<u8>>,
}

impl Incarnation {
    /// That of the backup whose files `read` returns.
    ///
    /// # Errors
    /// A `meta.properties` is missing or damaged.
    pub fn read(read: ReadFile<'_>) -> io::Result<Self> {
        let meta = |dir: &str| {
            let parse = |bytes: Vec<u8>| MetaProperties::parse(&String::from_utf8_lossy(&bytes));
            let parsed = read(&format!("{dir}{META}"))?.map(parse).transpose();
            parsed.map_err(|error| invalid(format!("{dir}{META}: {error}")))
        };
        let (mut metas, mut first) = (Vec::from_iter(meta("")?), "");
        if metas.is_empty() {
            first = "1/";
            while let Some(next) = meta(&format!("{}/", metas.len() + 1))? {
                metas.push(next);
            }
        }
        if metas.is_empty() {
            return Err(invalid(format!("{META} is missing")));
        }
        let restore = read(&format!("{first}{FILE_NAME}"))?;
        Ok(Self { metas, restore })
    }

    /// Whether [`Self::read`] may ask for the file with this path.
    pub fn is_read_from(path: &str) -> bool {
        [META, FILE_NAME].iter().any(|name| path.ends_with(name))
    }

    /// Whether both are known to be the same.
    pub fn is_same(&self, other: &Self) -> bool {
        let has_ids = self.metas.iter().all(|meta| meta.directory_id.is_some());
        has_ids && self.metas == other.metas && self.restore == other.restore
    }

    /// Whether backups of these incarnations, the oldest first, are all of one node that has not lost a disk in between.
    pub fn is_one_history(lives: &[Self]) -> bool {
        (lives.last()).is_none_or(|newest| lives.iter().all(|older| older.lives_on_in(newest)))
    }

    /// Whether `later` is the same node with all the data directories of this one, or with restored copies of them.
    pub(crate) fn lives_on_in(&self, later: &Self) -> bool {
        self.metas.iter().all(|meta| {
            later.metas.iter().any(|other| {
                (&meta.cluster_id, meta.node_id) == (&other.cluster_id, other.node_id)
                    && (meta.directory_id.is_none() || meta.directory_id == other.directory_id)
            })
        })
    }
}

impl Backup {
    /// The incarnation of which it is a backup.
    ///
    /// # Errors
    /// A `meta.properties` is missing or damaged.
    pub fn incarnation(&self, fs: &dyn Fs) -> io::Result<Incarnation> {
        Incarnation::read(&|name| read_small(fs, &self.path.join(name), MAX_FILE))
    }
}

/// Begin a new incarnation in the restored data directory `dir`.
pub(super) fn begin(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    write_atomically(
        fs,
        &dir.join(FILE_NAME),
        Uuid::new_v4().to_string().as_bytes(),
    )
}
