//! Removes old backups from a store: first their indexes, then the objects that no other index needs.
//!
//! Every index in the folder of the node protects its objects, whatever it is called. If something may be an index but
//! cannot be read, all objects stay.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};
use std::io;

use ottla_storage::backup::Incarnation;
use ottla_storage::backup::keep::{Candidate, outdated};

use super::{FILES, Object, incarnation_in, is_name_of_backup, read_index};
use crate::store::directory::UNFINISHED;
use crate::store::{Sink, Store};

/// What [`prune_after`] has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The keys of the backups that are gone, the oldest first.
    pub removed: Vec<String>,
    /// Why each of some indexes cannot be read. If there is one, the files of the removed backups have stayed.
    pub unreadable: Vec<String>,
}

/// The folder of a node.
struct Folder<'a> {
    store: &'a dyn Store,
    key: &'a str,
    /// The size of each object in it.
    sizes: HashMap<String, u64>,
}

/// A backup in the folder.
struct Index<'a> {
    folder: &'a Folder<'a>,
    key: &'a str,
    /// Key and size of its objects.
    objects: Vec<(String, u64)>,
    /// Those with the small files from which its incarnation is read.
    of_identity: Vec<Object>,
    incarnation: OnceCell<Option<Incarnation>>,
}

impl Candidate for Index<'_> {
    fn name(&self) -> &str {
        &self.key[self.folder.key.len()..]
    }

    fn incarnation(&self) -> Option<Incarnation> {
        let read = || incarnation_in(self.folder.store, self.folder.key, &self.of_identity).ok();
        self.incarnation.get_or_init(read).clone()
    }

    fn is_complete(&self) -> bool {
        (self.objects.iter()).all(|(key, size)| self.folder.sizes.get(key) == Some(size))
    }
}

impl<'a> Folder<'a> {
    fn list(store: &'a dyn Store, key: &'a str) -> io::Result<Self> {
        let mut sizes = HashMap::new();
        store.list(key, &mut |key, size| _ = sizes.insert(key.to_owned(), size))?;
        Ok(Self { store, key, sizes })
    }

    /// The backups by key, and why other objects that may be indexes cannot be read.
    fn indexes(&'a self) -> io::Result<(Vec<Index<'a>>, Vec<String>)> {
        let (mut indexes, mut unreadable) = (Vec::new(), Vec::new());
        for (key, size) in &self.sizes {
            if !self.may_be_index(key, *size)? {
                continue;
            }
            match read_index(self.store, key) {
                Ok(objects) => indexes.push(self.index(key, objects)),
                Err(error) => unreadable.push(format!("{key}: {error}")),
            }
        }
        indexes.sort_unstable_by_key(|index| index.key);
        Ok((indexes, unreadable))
    }

    fn may_be_index(&self, key: &str, size: u64) -> io::Result<bool> {
        let name = &key[self.key.len()..];
        if name.starts_with(FILES) || name == UNFINISHED {
            return Ok(false);
        }
        let mut first = Vec::new();
        if size > 0 && !is_name_of_backup(name) {
            self.store.get(key, 0..1, &mut Sink::Memory(&mut first))?;
        }
        Ok(is_name_of_backup(name) || first == b"{")
    }

    fn index(&'a self, key: &'a str, mut objects: Vec<Object>) -> Index<'a> {
        let sizes = objects.iter().map(|one| (one.key(self.key), one.size()));
        let sizes = sizes.collect();
        // The indexes of many backups with many files are too large to keep them whole.
        for object in &mut objects {
            let last =
                (object.files.iter()).rposition(|(path, ..)| Incarnation::is_read_from(path));
            object.files.truncate(last.map_or(0, |last| last + 1));
        }
        objects.retain(|object| !object.files.is_empty());
        Index {
            folder: self,
            key,
            objects: sizes,
            of_identity: objects,
            incarnation: OnceCell::new(),
        }
    }

    /// Remove the backups `old` among `all`, and those of the objects `unwanted` that no other backup has.
    fn remove(
        &self,
        all: &[Index<'_>],
        old: &[&Index<'_>],
        mut unwanted: HashSet<&String>,
    ) -> io::Result<Vec<String>> {
        let removed: Vec<String> = old.iter().map(|index| index.key.to_owned()).collect();
        for index in all {
            if !removed.iter().any(|key| key == index.key) {
                (index.objects.iter()).for_each(|(key, _)| _ = unwanted.remove(key));
            }
        }
        self.store.delete(&removed)?;
        self.store
            .delete(&Vec::from_iter(unwanted.into_iter().cloned()))?;
        Ok(removed)
    }

    /// The objects with the files of backups.
    fn files(&self) -> HashSet<&String> {
        let is_sha256 =
            |name: &str| name.len() == 64 && name.bytes().all(|b| b.is_ascii_hexdigit());
        let is_file = |key: &&String| {
            key[self.key.len()..]
                .strip_prefix(FILES)
                .is_some_and(is_sha256)
        };
        self.sizes.keys().filter(is_file).collect()
    }
}

/// Remove the backups that are [`outdated`] by the one with the key `new` in the `folder` of a node, so that `keep`
/// remain. No other backup of this incarnation may be under way.
///
/// # Errors
/// The new backup is not whole in the store, in which case nothing is removed, or the store fails.
pub fn prune_after(store: &dyn Store, folder: &str, new: &str, keep: usize) -> io::Result<Pruned> {
    let folder = Folder::list(store, folder)?;
    let (all, unreadable) = folder.indexes()?;
    let new = (all.iter()).find(|index| index.key == new && index.is_complete());
    let new = new.ok_or_else(|| io::Error::other("the new backup is not whole in the store"))?;
    let old = outdated(new, &all, keep)?;
    let is_own = |index: &Index<'_>| {
        (new.incarnation().zip(index.incarnation())).is_some_and(|(own, other)| own.is_same(&other))
    };
    let mut unwanted = folder.files();
    if !unreadable.is_empty() {
        unwanted.clear();
    } else if !all.iter().all(is_own) {
        // An object that no index names is then not known to be left by an interrupted backup of this incarnation:
        // another copy of the node may be uploading.
        let of_old = old.iter().flat_map(|index| &index.objects);
        let of_old: HashSet<&String> = of_old.map(|(key, _)| key).collect();
        unwanted.retain(|key| of_old.contains(key));
    }
    let removed = folder.remove(&all, &old, unwanted)?;
    Ok(Pruned {
        removed,
        unreadable,
    })
}

/// Remove the oldest backups in the `folder` of a node that are not renamed, so that `keep` of them remain. Returns their
/// keys. Unlike [`prune_after`], this leaves it to the caller to know that all are of one incarnation, and complete.
///
/// # Errors
/// An index cannot be read, in which case nothing is removed, or the store fails.
pub fn prune(store: &dyn Store, folder: &str, keep: usize) -> io::Result<Vec<String>> {
    let folder = Folder::list(store, folder)?;
    let (all, mut unreadable) = folder.indexes()?;
    if let Some(error) = unreadable.pop() {
        return Err(io::Error::other(error));
    }
    let is_of_time = |c: char| c.is_ascii_digit() || "-TZ".contains(c);
    let mut old: Vec<_> = (all
        .iter()
        .filter(|index| index.name().chars().all(is_of_time)))
    .collect();
    old.truncate(old.len().saturating_sub(keep));
    folder.remove(&all, &old, folder.files())
}
