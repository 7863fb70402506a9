//! Finds stored batches one by one, for share groups: they send only the batches with records that a member has
//! acquired.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::Offset;
use ottla_runtime::computation::spawn;
use ottla_storage::error::ReadError;
use ottla_storage::fs::Source;
use ottla_storage::read::{AbortedTransaction, FileRange, LogSlice, SliceBatch};
use ottla_tiering::reader::{Chunks, RemoteRead};

use crate::delayed_fetch::FetchParams;
use crate::{Isolation, Partition};

/// Batches in the log.
pub struct FetchedBatches {
    /// The batches, in order.
    pub batches: Vec<SliceBatch>,
    place: Place,
    aborted: Vec<AbortedTransaction>,
}

/// Where batches are.
enum Place {
    Local(LogSlice),
    Remote(LogSlice, Chunks),
    /// None was found in the remote tier. That may change after this time, or when the partition's waiters are woken.
    Nowhere(Option<Duration>),
}

impl FetchedBatches {
    /// Whether a batch belongs to an aborted transaction. Always false for read_uncommitted.
    pub fn is_aborted(&self, batch: &SliceBatch) -> bool {
        let header = &batch.header;
        let mut aborted = self.aborted.iter();
        header.is_transactional()
            && !header.is_control()
            && aborted.any(|transaction| {
                transaction.producer_id == header.producer_id()
                    && (transaction.first_offset..=transaction.last_offset)
                        .contains(&header.base_offset())
            })
    }

    /// The file ranges of the batches with these indexes, in order.
    pub fn ranges(&self, indexes: &[usize]) -> Vec<FileRange> {
        let batches = indexes.iter().filter_map(|index| self.batches.get(*index));
        match &self.place {
            Place::Local(slice) => slice.ranges_of(batches),
            Place::Remote(slice, chunks) => chunks.resolve(&slice.ranges_of(batches)),
            Place::Nowhere(_) => Vec::new(),
        }
    }

    /// When to look again, if the remote tier has asked for that.
    pub fn retry_after(&self) -> Option<Duration> {
        match self.place {
            Place::Nowhere(retry) => retry,
            _ => None,
        }
    }
}

impl Partition {
    /// Find batches like [`Self::fetch`], but at least one, and then only those that start below offset `until`.
    ///
    /// # Errors
    /// As [`Self::fetch`].
    pub async fn fetch_batches(
        self: &Arc<Self>,
        params: FetchParams,
        until: Offset,
    ) -> Result<FetchedBatches, ReadError> {
        let this = Arc::clone(self);
        self.without_blocking(move |partition, source| {
            match partition.local_batches(params, until, source) {
                Err(_) if partition.is_remote(params.from) => {
                    this.remote_batches(params, until, source)
                }
                found => found,
            }
        })
        .await
    }

    fn local_batches(
        &self,
        params: FetchParams,
        until: Offset,
        source: Source,
    ) -> Result<FetchedBatches, ReadError> {
        let FetchParams {
            from,
            below,
            isolation,
            max_bytes,
            whole_first_batch,
        } = params;
        let reader = self.reader();
        let slice = reader.read_via(source, from, below, max_bytes, whole_first_batch)?;
        Ok(FetchedBatches {
            batches: slice.batches_via(source, until)?,
            aborted: match isolation {
                Isolation::ReadCommitted => reader.aborted_transactions_via(source, &slice)?,
                Isolation::ReadUncommitted => Vec::new(),
            },
            place: Place::Local(slice),
        })
    }

    fn remote_batches(
        self: &Arc<Self>,
        params: FetchParams,
        until: Offset,
        source: Source,
    ) -> Result<FetchedBatches, ReadError> {
        let none = |retry| FetchedBatches {
            batches: Vec::new(),
            aborted: Vec::new(),
            place: Place::Nowhere(retry),
        };
        Ok(
            match self.read_remote(params, source, &Arc::clone(self).into())? {
                RemoteRead::Found(found) => FetchedBatches {
                    batches: found.slice.batches_via(source, until)?,
                    aborted: found.aborted,
                    place: Place::Remote(found.slice, found.chunks),
                },
                RemoteRead::Local(from) => {
                    self.local_batches(FetchParams { from, ..params }, until, source)?
                }
                RemoteRead::Nothing => none(None),
                RemoteRead::Pending(retry) => none(retry),
            },
        )
    }

    /// Read from the log: on this thread if everything is in memory, otherwise on a blocking thread.
    pub(super) async fn without_blocking<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl Fn(&Self, Source) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        match read(self, Source::PageCache) {
            Err(error) if error.needs_disk() => {}
            found => return found,
        }
        let partition = Arc::clone(self);
        let found = spawn::blocking(move || read(&partition, Source::Disk)).await;
        found.unwrap_or_else(|error| Err(ReadError::Io(std::io::Error::other(error))))
    }
}
