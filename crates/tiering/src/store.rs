//! An object store. All calls block until the store has answered, or retries have not helped.

use std::io::{self, Write};
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;

use ottla_storage::File;
use ottla_storage::fs::read_up_to;
use ottla_storage::platform;

use crate::object_key::is_plain;
use crate::settings::Location;

pub(crate) mod directory;
pub mod s3;

pub use s3::options::S3Options;

/// Size of the parts of an upload.
pub const PART: u64 = 8 << 20;

/// Why a store has not done something. The messages have no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store is there, but has no object with this key.
    #[error("the object {0} is missing")]
    NotFound(String),
    /// An object is not what it should be.
    #[error("{0}")]
    Invalid(String),
    /// The store cannot be reached, fails, or refuses.
    #[error("{0}")]
    Failed(String),
    /// The broker is stopping.
    #[error("the broker is stopping")]
    Closed,
}

/// Never of the kinds `NotFound` or `WouldBlock`, which mean something to the reader of a log.
impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        Self::other(error)
    }
}

/// Is called before each part of an upload with its size, and may wait or end the upload.
pub type Pace<'a> = dyn Fn(u64) -> Result<(), StoreError> + 'a;

/// An object store.
pub trait Store: Send + Sync {
    /// Find out whether the store can be reached, with nothing but reads.
    fn check(&self, prefix: &str) -> Result<(), StoreError>;
    /// An error if the store has no segment at all, and that may be for a while only: a volume that is not mounted.
    fn check_not_empty(&self) -> Result<(), StoreError> {
        Ok(())
    }
    /// Write an object durably. After an error, a part of it may be there.
    fn put(&self, key: &str, content: Content<'_>, pace: &Pace<'_>) -> Result<(), StoreError>;
    /// Read the bytes of `range`, which must not be empty, or those up to the end of the object. Returns the size of the
    /// object.
    fn get(&self, key: &str, range: Range<u64>, to: &mut Sink<'_>) -> Result<u64, StoreError>;
    /// The object itself, with `range` in the page cache, if it is a file on a local disk. `None` also after any error, which
    /// [`Self::get`] then reports.
    fn load_in_place(&self, _key: &str, _range: Range<u64>) -> Option<std::fs::File> {
        None
    }
    /// Delete objects. Those that do not exist are no error.
    fn delete(&self, keys: &[String]) -> Result<(), StoreError>;
    /// Visit key and size of each object whose key begins with `prefix`, in no particular order. Keys that
    /// [`Self::put`] would refuse may be left out.
    fn list(&self, prefix: &str, visit: &mut dyn FnMut(&str, u64)) -> Result<(), StoreError>;
    /// Make all calls fail soon.
    fn close(&self) {}
}

impl dyn Store + '_ {
    /// Read a whole object of at most `limit` bytes that is not empty.
    pub fn get_small(&self, key: &str, limit: u64) -> Result<Vec<u8>, StoreError> {
        let mut bytes = Vec::new();
        match self.get(key, 0..limit, &mut Sink::Memory(&mut bytes))? {
            size if size > limit => Err(StoreError::Invalid(format!(
                "{key} has {size} bytes, more than {limit}"
            ))),
            _ => Ok(bytes),
        }
    }
}

/// The store at `location`. It does no I/O before its first use. Its threads call `prepare_thread` first.
pub fn open(location: &Location, options: &S3Options, prepare_thread: fn()) -> Arc<dyn Store> {
    match location {
        Location::Directory(root) => Arc::new(directory::Directory::new(root)),
        Location::S3(settings) => Arc::new(s3::S3::new(
            settings.clone(),
            options.clone(),
            prepare_thread,
        )),
    }
}

/// What is uploaded.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    /// Bytes in memory.
    Bytes(&'a [u8]),
    /// This many bytes at the start of a file.
    File(&'a dyn File, u64),
}

impl Content<'_> {
    /// Size in bytes.
    pub fn size(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File(_, len) => *len,
        }
    }

    /// Its parts. There is at least one.
    pub fn parts(&self) -> impl Iterator<Item = Range<u64>> + use<> {
        let size = self.size();
        (0..size.div_ceil(PART).max(1)).map(move |index| index * PART..size.min((index + 1) * PART))
    }

    /// Read a part.
    pub fn read(&self, part: Range<u64>) -> io::Result<Vec<u8>> {
        let file = match *self {
            Self::Bytes(bytes) => return Ok(bytes[part.start as usize..part.end as usize].to_vec()),
            Self::File(file, _) => file,
        };
        let mut bytes = vec![0; (part.end - part.start) as usize];
        let cold = ColdPages::for_range(file, &part);
        let read = read_up_to(file, &mut bytes, part.start)?;
        drop(cold);
        match read == bytes.len() {
            true => Ok(bytes),
            false => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

/// Pages that are read only for an upload. They leave the page cache again when this is dropped.
struct ColdPages<'a>(&'a dyn File, Range<u64>);

impl<'a> ColdPages<'a> {
    /// `None` if the part is in the page cache, where consumers may need it. Its start may be there by read-ahead.
    fn for_range(file: &'a dyn File, part: &Range<u64>) -> Option<Self> {
        let last = part.end.saturating_sub(1);
        let is_cold = file.read_cached_at(&mut [0], last).is_err() && file.tells_cached();
        is_cold.then(|| Self(file, part.clone()))
    }
}

impl Drop for ColdPages<'_> {
    fn drop(&mut self) {
        if let Some(fd) = self.0.fd() {
            let len = NonZeroU64::new(self.1.end - self.1.start);
            platform::current().drop_pages(fd, self.1.start, len);
        }
    }
}

/// Where downloaded bytes go.
#[derive(Debug)]
pub enum Sink<'a> {
    /// To the end of a vector.
    Memory(&'a mut Vec<u8>),
    /// To a file, at its position.
    File(&'a std::fs::File),
}

impl Sink<'_> {
    /// Add bytes.
    pub fn put(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let written = match self {
            Self::Memory(memory) => memory.write_all(bytes),
            Self::File(file) => file.write_all(bytes),
        };
        written.map_err(|error| StoreError::Failed(format!("cannot write a download: {error}")))
    }
}

fn check_key(key: &str) -> Result<(), StoreError> {
    match is_plain(key) {
        true => Ok(()),
        false => Err(StoreError::Invalid(format!("{key:?} is not a valid key"))),
    }
}
