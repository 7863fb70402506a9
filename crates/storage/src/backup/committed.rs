//! Which batches of a log in a backup a consumer with `read_committed` would get.
//!
//! Transactions are found from their markers, not from the transaction index. One that is open at the end of the log
//! counts as aborted, as after the restore of a whole backup.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::BatchHeader;

use super::finished::{BackupLog, next_intact};
use crate::fs::{Fs, OpenMode};
use crate::inspect::{Batch, BatchWalk};

/// The result of reading a log once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    start: Offset,
    /// For each producer, the first and last offsets of its transactions that are not committed, in order.
    hidden: BTreeMap<i64, Vec<(Offset, Offset)>>,
    /// Number of transactions that were open.
    pub open_transactions: usize,
    /// Size of the batches with records in bytes, including those of aborted transactions.
    pub bytes: u64,
    /// The lowest and the highest maximum timestamp of these batches; `None` if they have no timestamps.
    pub times: Option<(Timestamp, Timestamp)>,
    /// Id of the codec of the largest compressed batch, or 0.
    pub codec_id: u8,
    /// The files are those of a replica, which may end with preallocated space or a torn write.
    may_be_torn: bool,
}

impl Committed {
    /// Read all batches of a log and check their checksums.
    ///
    /// # Errors
    /// A segment cannot be read or is damaged.
    pub fn scan(fs: &dyn Fs, log: &BackupLog) -> io::Result<Self> {
        Self::scan_files(fs, log, false)
    }

    /// As [`Self::scan`], for the files of a replica. Each of them ends with its last whole batch.
    pub fn scan_replica(fs: &dyn Fs, log: &BackupLog) -> io::Result<Self> {
        Self::scan_files(fs, log, true)
    }

    /// The next batch of the file at `path`, which must be one of those that were scanned.
    pub fn next_batch(&self, walk: &mut BatchWalk<'_>, path: &Path) -> io::Result<Option<Batch>> {
        let position = walk.position();
        let is_fault = |error: &io::Error| error.kind() == io::ErrorKind::InvalidData;
        match next_intact(walk, path) {
            // A batch with a wrong checksum has moved the walk on.
            Err(error) if self.may_be_torn && is_fault(&error) && walk.position() == position => {
                Ok(None)
            }
            next => next,
        }
    }

    fn scan_files(fs: &dyn Fs, log: &BackupLog, may_be_torn: bool) -> io::Result<Self> {
        let mut found = Self {
            start: log.start,
            may_be_torn,
            ..Self::default()
        };
        let (mut open, mut largest) = (BTreeMap::<i64, Offset>::new(), 0);
        for (base, path) in &log.segments {
            let file = fs.open(path, OpenMode::Read)?;
            let mut walk = BatchWalk::new(&*file, *base)?;
            while let Some(batch) = found.next_batch(&mut walk, path)? {
                let header = batch.header;
                let (producer, offset) = (header.producer_id().0, header.base_offset());
                if header.is_control() {
                    if let Some(marker) = walk.marker(&batch)?
                        && let Some(first) = open.remove(&producer)
                        && !marker.committed
                    {
                        found.hide(producer, first, offset);
                    }
                    continue;
                }
                if header.is_transactional() {
                    open.entry(producer).or_insert(offset);
                }
                if header.next_offset() > log.start {
                    found.count(&batch);
                    if header.codec_id() != 0 && batch.size > largest {
                        (largest, found.codec_id) = (batch.size, header.codec_id());
                    }
                }
            }
        }
        found.open_transactions = open.len();
        for (producer, first) in open {
            found.hide(producer, first, Offset(i64::MAX));
        }
        Ok(found)
    }

    fn hide(&mut self, producer: i64, first: Offset, last: Offset) {
        self.hidden.entry(producer).or_default().push((first, last));
    }

    fn count(&mut self, batch: &Batch) {
        self.bytes += batch.size;
        let time = batch.header.max_timestamp();
        if time.0 >= 0 {
            let (oldest, newest) = self.times.unwrap_or((time, time));
            self.times = Some((oldest.min(time), newest.max(time)));
        }
    }

    /// Whether consumers get the records of this batch of the log, as far as they are not before its start offset.
    pub fn contains(&self, header: &BatchHeader) -> bool {
        if header.is_control() || header.next_offset() <= self.start {
            return false;
        }
        let hidden = self.hidden.get(&header.producer_id().0);
        let Some(hidden) = hidden.filter(|_| header.is_transactional()) else {
            return true;
        };
        let offset = header.base_offset();
        let next = hidden.partition_point(|(_, last)| *last < offset);
        hidden.get(next).is_none_or(|(first, _)| offset < *first)
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{
        PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition,
    };
    use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::fs::OsFs;

    #[test]
    fn exactly_the_batches_of_committed_transactions_and_of_none_are_contained() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("00000000000000000000.log");
        for seed in seeds(40) {
            let mut random = Random(seed);
            let (mut bytes, mut headers, mut expected) = (Vec::new(), Vec::new(), Vec::new());
            let mut open = [const { Vec::new() }; 3];
            for offset in 0..60 {
                let producer = random.index(open.len());
                let (id, epoch) = (ProducerId(producer as i64), ProducerEpoch(0));
                let mut batch = if random.chance(25) {
                    let committed = random.chance(50);
                    let written = std::mem::take(&mut open[producer]);
                    expected.extend(written.into_iter().filter(|_| committed));
                    let marker = EndTxnMarker {
                        committed,
                        coordinator_epoch: 0,
                    };
                    marker.batch(id, epoch, Timestamp(1)).unwrap()
                } else {
                    let mut builder = BatchBuilder::new().producer(id, epoch, Sequence(0));
                    if random.chance(70) {
                        builder = builder.transactional();
                        open[producer].push(offset);
                    } else {
                        expected.push(offset);
                    }
                    builder.append(Timestamp(1), None, Some(b"value".as_slice()));
                    builder.build().unwrap()
                };
                batch.header_mut().set_base_offset(Offset(offset));
                bytes.extend_from_slice(&batch.to_bytes());
                headers.push(*batch.header());
            }
            let log = BackupLog {
                partition: TopicPartition {
                    topic: "t".to_owned(),
                    partition: PartitionIndex(0),
                },
                dir: dir.path().to_owned(),
                segments: vec![(Offset(0), path.clone())],
                start: Offset(random.index(20) as i64),
                end: Offset(60),
            };
            std::fs::write(&path, &bytes).unwrap();
            let committed = Committed::scan(&OsFs, &log).unwrap();
            headers.retain(|header| committed.contains(header));
            let found: Vec<i64> = headers.iter().map(|one| one.base_offset().0).collect();
            expected.retain(|offset| *offset >= log.start.0);
            expected.sort_unstable();
            assert_eq!(found, expected);
            *bytes.last_mut().unwrap() ^= 1;
            std::fs::write(&path, &bytes).unwrap();
            let error = Committed::scan(&OsFs, &log).unwrap_err().to_string();
            assert!(error.contains("checksum"), "{error}");
        }
    }
}
