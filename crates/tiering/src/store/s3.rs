//! A bucket of S3 or a compatible store, through the crate `object_store`.
//!
//! HTTP, TLS and hashing run on a runtime of its own with one thread, which starts at the first use. Each request is
//! signed together with the SHA-256 of its body, which the store verifies.

use std::future::Future;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use object_store::aws::AmazonS3;
use object_store::client::HttpConnector;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, GetOptions, ObjectStore, PutMultipartOptions, PutOptions,
};
use ottla_storage::lock::lock;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use self::dialect::Dialect;
use self::options::S3Options;
use self::refusal::Refusal;
use super::{Content, PART, Pace, Sink, Store, StoreError, check_key};
use crate::object_key::OWN_FOLDER;
use crate::settings::S3Settings;

pub use ottla_http::aws::access_keys;

mod dialect;
mod http;
pub(crate) mod options;
mod refusal;

/// Parts that all uploads together have in memory.
const PARTS_IN_MEMORY: usize = 4;
/// How long a failed upload may take to give up its parts.
const ABORT_LIMIT: Duration = Duration::from_secs(2);
/// A download goes to its sink in multiples of this. The thread that waits for it is woken less often than for each packet,
/// and a file gets large pages.
const PIECE: usize = 512 << 10;

type Body = BoxStream<'static, object_store::Result<Bytes>>;
type Outcome<T> = Result<T, StoreError>;
type Part = JoinHandle<object_store::Result<PartId>>;

/// Why a request has failed, for a caller that may try it in another dialect.
struct Failure {
    error: StoreError,
    refusal: Option<Refusal>,
}

impl Failure {
    fn is(&self, kind: fn(&Refusal) -> bool) -> bool {
        self.refusal.as_ref().is_some_and(kind)
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self {
            error,
            refusal: None,
        }
    }
}

/// A bucket.
pub struct S3 {
    settings: S3Settings,
    options: S3Options,
    /// The bucket has refused an upload without a checksum, and taken it with one.
    needs_checksums: AtomicBool,
    /// The store has refused DeleteObjects, and deleted the objects one by one.
    lacks_bulk_delete: AtomicBool,
    prepare_thread: fn(),
    client: Mutex<Option<Arc<Client>>>,
    parts: Arc<Semaphore>,
    is_closed: watch::Sender<bool>,
}

struct Client {
    /// For the usual dialect.
    bucket: AmazonS3,
    dialects: Mutex<Vec<(Dialect, AmazonS3)>>,
    http: http::Http,
    /// `None` only while this is dropped.
    runtime: Option<Runtime>,
}

impl Client {
    fn runtime(&self) -> &Runtime {
        (self.runtime.as_ref()).expect("invariant: a client has its runtime")
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // This may be a thread of another runtime, which must not wait.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The client of a bucket, which makes its requests through `connector`.
///
/// Only [`Instance`](crate::settings::Credentials::Instance) leaves the library without another source, in which case it asks the instance metadata
/// service.
pub fn bucket(settings: &S3Settings, connector: impl HttpConnector) -> Outcome<AmazonS3> {
    dialect::build(
        (settings, &S3Options::default()),
        Dialect::default(),
        None,
        connector,
    )
}

impl S3 {
    pub(super) fn new(settings: S3Settings, options: S3Options, prepare_thread: fn()) -> Self {
        Self {
            needs_checksums: AtomicBool::new(settings.stores_checksums),
            lacks_bulk_delete: AtomicBool::new(false),
            settings,
            options,
            prepare_thread,
            client: Mutex::default(),
            parts: Arc::new(Semaphore::new(PARTS_IN_MEMORY)),
            is_closed: watch::Sender::new(false),
        }
    }

    /// The library's client for a dialect.
    fn speaking(&self, client: &Client, dialect: Dialect) -> Outcome<AmazonS3> {
        let mut built = lock(&client.dialects);
        if let Some((_, bucket)) = built.iter().find(|(other, _)| *other == dialect) {
            return Ok(bucket.clone());
        }
        let (all, keys) = ((&self.settings, &self.options), client.bucket.credentials());
        let bucket = dialect::build(all, dialect, Some(keys), client.http.clone())?;
        built.push((dialect, bucket.clone()));
        Ok(bucket)
    }

    fn client(&self) -> Outcome<Arc<Client>> {
        let mut known = lock(&self.client);
        if let Some(client) = &*known {
            return Ok(Arc::clone(client));
        }
        let (all, http) = (
            (&self.settings, &self.options),
            http::Http::new(&self.settings, &self.options)?,
        );
        let bucket = dialect::build(all, Dialect::default(), None, http.clone())?;
        http.sign_with(bucket.credentials());
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("remote-http")
            .on_thread_start(self.prepare_thread)
            .enable_all()
            .build();
        let runtime = Some(runtime.map_err(|error| failed(&self.settings, &error))?);
        let client = known.insert(Arc::new(Client {
            dialects: Mutex::new(vec![(Dialect::default(), bucket.clone())]),
            bucket,
            http,
            runtime,
        }));
        Ok(Arc::clone(client))
    }

    /// Wait for a future, unless the store is closed before.
    fn wait<T>(&self, client: &Client, future: impl Future<Output = T>) -> Outcome<T> {
        let mut result = None;
        self.wait_for_any(client, pin!(async { result = Some(future.await) }));
        result.ok_or(StoreError::Closed)
    }

    #[inline(never)]
    fn wait_for_any(&self, client: &Client, future: Pin<&mut dyn Future<Output = ()>>) {
        let mut is_closed = self.is_closed.subscribe();
        client.runtime().block_on(async {
            tokio::select! {
                biased;
                _ = is_closed.wait_for(|is_closed| *is_closed) => {}
                () = future => {}
            }
        });
    }

    fn failure(&self, error: &object_store::Error) -> Failure {
        Failure {
            error: failed(&self.settings, error),
            refusal: Refusal::from_error(error).cloned(),
        }
    }

    /// The error of a request that reads the object at `path`.
    fn read_error(&self, path: &Path, error: &object_store::Error) -> StoreError {
        if Refusal::from_error(error).is_some_and(Refusal::is_missing_key) {
            return StoreError::NotFound(path.to_string());
        }
        failed(&self.settings, error)
    }

    fn attributes(&self) -> Attributes {
        let class = self.settings.storage_class.iter();
        Attributes::from_iter(class.map(|class| (Attribute::StorageClass, class.clone())))
    }

    /// Wait for the turn of a part, and read it. It may be in memory while the permit is held.
    fn read_part(
        &self,
        client: &Client,
        (content, part): (Content<'_>, Range<u64>),
        pace: &Pace<'_>,
    ) -> Outcome<(Vec<u8>, impl Send + use<>)> {
        pace(part.end - part.start)?;
        let permit = self.wait(client, Arc::clone(&self.parts).acquire_owned())?;
        let unreadable =
            |error| StoreError::Invalid(format!("cannot read what to upload: {error}"));
        Ok((content.read(part).map_err(unreadable)?, permit))
    }

    /// Upload the parts, several at a time, and join them. `running` has those that are not done when this fails.
    fn put_parts(
        &self,
        client: &Client,
        (bucket, path, id): (&AmazonS3, &Path, &String),
        content: Content<'_>,
        pace: &Pace<'_>,
        running: &mut Vec<Part>,
    ) -> Result<(), Failure> {
        let mut done = Vec::new();
        let mut finish_first = |running: &mut Vec<Part>| {
            let part = self.wait(client, &mut running[0])?;
            drop(running.remove(0));
            let part = part.map_err(|error| failed(&self.settings, &error))?;
            done.push(part.map_err(|error| self.failure(&error))?);
            Ok::<_, Failure>(())
        };
        for (index, part) in content.parts().enumerate() {
            while running.first().is_some_and(Part::is_finished) {
                finish_first(running)?;
            }
            let (bytes, permit) = self.read_part(client, (content, part), pace)?;
            let (bucket, path, id) = (bucket.clone(), path.clone(), id.clone());
            running.push(client.runtime().spawn(async move {
                let _in_memory = permit;
                bucket.put_part(&path, &id, index, bytes.into()).await
            }));
        }
        while !running.is_empty() {
            finish_first(running)?;
        }
        let completed = self.wait(client, bucket.complete_multipart(path, id, done))?;
        completed.map(drop).map_err(|error| self.failure(&error))
    }

    fn put_in(
        &self,
        dialect: Dialect,
        key: &str,
        content: Content<'_>,
        pace: &Pace<'_>,
    ) -> Result<(), Failure> {
        let (client, path, attributes) = (self.client()?, path(key)?, self.attributes());
        let bucket = &self.speaking(&client, dialect)?;
        if content.size() <= PART {
            let (bytes, _in_memory) =
                self.read_part(&client, (content, 0..content.size()), pace)?;
            let put = bucket.put_opts(&path, bytes.into(), PutOptions::from(attributes));
            return (self.wait(&client, put)?.map(drop)).map_err(|error| self.failure(&error));
        }
        let created = bucket.create_multipart_opts(&path, PutMultipartOptions::from(attributes));
        let id = (self.wait(&client, created)?).map_err(|error| self.failure(&error))?;
        let mut running = Vec::new();
        let outcome = self.put_parts(&client, (bucket, &path, &id), content, pace, &mut running);
        if outcome.is_err() {
            running.iter().for_each(Part::abort);
            // If this fails too, a lifecycle rule of the bucket has to remove the parts.
            let abort: Pin<&mut dyn Future<Output = ()>> = pin!(async {
                drop(tokio::time::timeout(ABORT_LIMIT, bucket.abort_multipart(&path, &id)).await);
            });
            client.runtime().block_on(abort);
        }
        outcome
    }

    /// Delete objects whose keys all have this dialect.
    fn delete_in(&self, dialect: Dialect, keys: &[String]) -> Result<(), Failure> {
        let client = self.client()?;
        let bucket = self.speaking(&client, dialect)?;
        let paths: Vec<Path> = keys.iter().map(|key| path(key)).collect::<Outcome<_>>()?;
        let delete = async {
            let paths = futures_util::stream::iter(paths).map(Ok).boxed();
            let mut deleted = bucket.delete_stream(paths);
            while let Some(one) = deleted.next().await {
                match one {
                    Err(error) if !is_already_deleted(&error) => return Err(self.failure(&error)),
                    _ => {}
                }
            }
            Ok(())
        };
        self.wait(&client, delete)?
    }
}

impl Store for S3 {
    fn check(&self, prefix: &str) -> Outcome<()> {
        let key = format!("{prefix}{OWN_FOLDER}check");
        match self.get(&key, 0..1, &mut Sink::Memory(&mut Vec::new())) {
            Ok(_) | Err(StoreError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn put(&self, key: &str, content: Content<'_>, pace: &Pace<'_>) -> Outcome<()> {
        let put = |has_checksums| {
            self.put_in(
                Dialect {
                    has_checksums,
                    ..dialect_of(key)
                },
                key,
                content,
                pace,
            )
        };
        let has_checksums = self.needs_checksums.load(Ordering::Relaxed);
        let outcome = match put(has_checksums) {
            Err(failure) if !has_checksums && failure.is(Refusal::asks_for_checksum) => {
                put(true).inspect(|()| self.needs_checksums.store(true, Ordering::Relaxed))
            }
            outcome => outcome,
        };
        outcome.map_err(|failure| failure.error)
    }

    fn get(&self, key: &str, range: Range<u64>, to: &mut Sink<'_>) -> Outcome<u64> {
        let (client, path) = (self.client()?, path(key)?);
        let bucket = self.speaking(&client, dialect_of(key))?;
        let download = async {
            let options = GetOptions::new().with_range(Some(range));
            let answer = bucket.get_opts(&path, options).await;
            let answer = answer.map_err(|error| self.read_error(&path, &error))?;
            let (size, expected) = (answer.meta.size, answer.range.end - answer.range.start);
            let (mut body, mut received) = (Some(answer.into_stream()), 0);
            let mut bytes = Vec::with_capacity(expected.min(2 * PIECE as u64) as usize);
            while let Some(rest) = body.take() {
                let gathered = client.runtime().spawn(gather(rest, bytes)).await;
                let gathered = gathered.map_err(|error| failed(&self.settings, &error))?;
                (body, bytes) = gathered.map_err(|error| self.read_error(&path, &error))?;
                let len = bytes.len() - body.as_ref().map_or(0, |_| bytes.len() % PIECE);
                received += len as u64;
                if received > expected {
                    break;
                }
                to.put(&bytes[..len])?;
                bytes.drain(..len);
            }
            match received == expected {
                true => Ok(size),
                false => Err(failed(
                    &self.settings,
                    &format_args!("received {received} bytes of {key} instead of {expected}"),
                )),
            }
        };
        self.wait(&client, download)?
    }

    fn delete(&self, keys: &[String]) -> Outcome<()> {
        keys.chunk_by(|one, next| dialect_of(one) == dialect_of(next))
            .try_for_each(|keys| {
                let of_keys = dialect_of(&keys[0]);
                let delete = |deletes_singly| {
                    self.delete_in(
                        Dialect {
                            deletes_singly,
                            ..of_keys
                        },
                        keys,
                    )
                };
                // The library would put the keys into DeleteObjects without their slash.
                let is_single = of_keys.is_rooted || self.lacks_bulk_delete.load(Ordering::Relaxed);
                match delete(is_single) {
                    Err(failure) if !is_single && failure.is(Refusal::may_be_unsupported) => {
                        delete(true)
                            .inspect(|()| self.lacks_bulk_delete.store(true, Ordering::Relaxed))
                    }
                    outcome => outcome,
                }
            })
            .map_err(|failure| failure.error)
    }

    fn list(&self, prefix: &str, visit: &mut dyn FnMut(&str, u64)) -> Outcome<()> {
        let client = self.client()?;
        // The library removes it from the keys in the answer.
        let slash = if dialect_of(prefix).is_rooted {
            "/"
        } else {
            ""
        };
        let list = async {
            let mut page_token = None;
            loop {
                let options = PaginatedListOptions {
                    page_token,
                    ..Default::default()
                };
                let wanted = Some(prefix).filter(|prefix| !prefix.is_empty());
                let page = client.bucket.list_paginated(wanted, options).await;
                let page = page.map_err(|error| failed(&self.settings, &error))?;
                for object in page.result.objects {
                    let key = format!("{slash}{}", object.location);
                    if key.starts_with(prefix) {
                        visit(&key, object.size);
                    }
                }
                page_token = page.page_token.filter(|token| !token.is_empty());
                if page_token.is_none() {
                    return Ok(());
                }
            }
        };
        self.wait(&client, list)?
    }

    fn close(&self) {
        self.is_closed.send_replace(true);
    }
}

/// Add to `bytes` until they are a [`PIECE`] at least. Returns them, and the body unless it has ended.
async fn gather(
    mut body: Body,
    mut bytes: Vec<u8>,
) -> object_store::Result<(Option<Body>, Vec<u8>)> {
    while bytes.len() < PIECE {
        match body.next().await {
            Some(more) => bytes.extend_from_slice(&more?),
            None => return Ok((None, bytes)),
        }
    }
    // With several downloads this thread never waits, and a request on its CPU would wait for the end of its time slice.
    std::thread::yield_now();
    Ok((Some(body), bytes))
}

fn dialect_of(key: &str) -> Dialect {
    Dialect {
        is_rooted: key.starts_with('/'),
        ..Dialect::default()
    }
}

/// The key without the slash that its [`Dialect`] adds.
fn path(key: &str) -> Outcome<Path> {
    let key = key.strip_prefix('/').unwrap_or(key);
    check_key(key)?;
    Path::parse(key).map_err(|error| StoreError::Invalid(error.to_string()))
}

/// Whether a deletion has failed only because the object is not there.
fn is_already_deleted(error: &object_store::Error) -> bool {
    match Refusal::from_error(error) {
        Some(refusal) => refusal.is_missing_key(),
        // The library has the error for one key of DeleteObjects only in its message.
        None => error.to_string().ends_with("(code: NoSuchKey)"),
    }
}

fn failed(settings: &S3Settings, error: &dyn std::fmt::Display) -> StoreError {
    StoreError::Failed(format!("bucket {}: {error}", settings.bucket))
}
