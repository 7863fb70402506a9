//! Which copy of a node may delete objects.
//!
//! A node that was restored from a backup has the same cluster id and node id as the original, which may come back.
//! `ottla remote adopt` writes a random id to the object `_ottla/CLUSTER-NODE/owner` and to the file `remote-owner` in the
//! data directories. A node deletes only if there is no such object, or it has the id in it. The last adoption wins.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::BrokerId;
use ottla_storage::backup::read_only_tier;
use ottla_storage::fs::{read_small, write_atomically};
use ottla_storage::{Fs, OsFs};
use uuid::Uuid;

pub use crate::object_key::OWN_FOLDER;
use crate::store::{Content, Store, StoreError};

const FILE_NAME: &str = ottla_storage::own_files::REMOTE_OWNER;
const MAX_ID: usize = 1024;

/// A node with its data directories.
#[derive(Clone, Debug)]
pub struct Node {
    /// Id of its cluster.
    pub cluster: String,
    /// Its id.
    pub id: BrokerId,
    /// Its data directories.
    pub dirs: Vec<PathBuf>,
}

impl Node {
    /// The beginning of the keys of its own objects.
    pub fn folder(&self, prefix: &str) -> String {
        format!("{prefix}{OWN_FOLDER}{}-{}/", self.cluster, self.id)
    }

    /// Make this copy of the node the owner, and end the read-only state after a restore.
    pub fn adopt(&self, store: &dyn Store, prefix: &str) -> io::Result<()> {
        let id = Uuid::new_v4().to_string();
        let write = |dir: &PathBuf| write_atomically(&OsFs, &dir.join(FILE_NAME), id.as_bytes());
        self.dirs.iter().try_for_each(write)?;
        store.put(
            &self.key(prefix),
            Content::Bytes(id.as_bytes()),
            &|_| Ok(()),
        )?;
        (self.dirs.iter()).try_for_each(|dir| read_only_tier::unmark(&OsFs, dir))
    }

    /// An error if another copy of the node is the owner.
    pub fn check_owner(&self, store: &dyn Store, prefix: &str) -> Result<(), StoreError> {
        let owner = match store.get_small(&self.key(prefix), MAX_ID as u64) {
            Err(StoreError::NotFound(_)) => return Ok(()),
            owner => owner?,
        };
        match self
            .dirs
            .iter()
            .any(|dir| id_in(&OsFs, dir).as_ref() == Some(&owner))
        {
            true => Ok(()),
            false => Err(StoreError::Invalid(
                "a restored copy of this node has adopted the tier, so this one must not change it"
                    .into(),
            )),
        }
    }

    fn key(&self, prefix: &str) -> String {
        self.folder(prefix) + "owner"
    }
}

fn id_in(fs: &dyn Fs, dir: &Path) -> Option<Vec<u8>> {
    read_small(fs, &dir.join(FILE_NAME), MAX_ID).ok()?
}
