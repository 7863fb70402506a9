//! Shared test code: batches, and a reader that copies slices into memory.

use std::path::Path;
use std::sync::Arc;

use ottla_protocol::compression::Compression;
use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::{BatchBuilder, BatchHeader, EndTxnMarker, ValidBatch};
use ottla_protocol::testing::Random;
use ottla_storage::error::AppendError;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::inspect::verify::Finding;
use ottla_storage::inspect::verify::dir::verify_dir;
use ottla_storage::{AppendInfo, AppendOrigin};
use ottla_storage::{Fs, Log, LogConfig, LogManager, LogReader, LogSlice, OsFs};

pub(crate) use ottla_storage::Opening;

pub(crate) fn os_fs() -> Arc<dyn Fs> {
    Arc::new(OsFs)
}

/// A log with small segments, so that a few batches fill one.
pub(crate) fn small_config() -> LogConfig {
    LogConfig {
        segment_bytes: 4096,
        index_interval_bytes: 256,
        ..LogConfig::default()
    }
}

pub(crate) fn open(dir: &Path, config: LogConfig, opening: Opening) -> Log {
    Log::open(os_fs(), dir, None, config, opening, Timestamp(0))
        .unwrap()
        .0
}

/// A batch of `count` records of about `size` bytes each.
pub(crate) fn batch(random: &mut Random, count: usize, size: usize, at: i64) -> ValidBatch {
    let codecs = [
        Compression::None,
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];
    let codec = codecs[random.below(codecs.len() as u64) as usize];
    let mut builder = BatchBuilder::new().codec(codec);
    for index in 0..count {
        let value: Vec<u8> = (0..size).map(|_| random.bits() as u8).collect();
        builder.append(Timestamp(at + index as i64), None, Some(&value));
    }
    builder.build().unwrap()
}

pub(crate) fn append(log: &mut Log, batch: ValidBatch) -> AppendInfo {
    log.append(batch, LeaderEpoch(1), AppendOrigin::Client, Timestamp(0))
        .unwrap()
}

/// Appends a batch with one record of an idempotent producer, in a transaction if `txn`. Returns its offset.
pub(crate) fn produce(
    log: &mut Log,
    id: i64,
    sequence: i32,
    txn: bool,
) -> Result<Offset, AppendError> {
    let mut builder =
        BatchBuilder::new().producer(ProducerId(id), ProducerEpoch(0), Sequence(sequence));
    if txn {
        builder = builder.transactional();
    }
    builder.append(Timestamp(5), None, Some(&[0; 100]));
    let batch = builder.build().unwrap();
    let info = log.append(batch, LeaderEpoch(0), AppendOrigin::Client, Timestamp(5))?;
    Ok(info.base_offset)
}

/// Appends the marker that ends a producer's transaction.
pub(crate) fn end_txn(log: &mut Log, id: i64, committed: bool) {
    let marker = EndTxnMarker {
        committed,
        coordinator_epoch: 1,
    };
    let batch: ValidBatch = marker
        .batch(ProducerId(id), ProducerEpoch(0), Timestamp(6))
        .unwrap();
    log.append(
        batch,
        LeaderEpoch(0),
        AppendOrigin::Coordinator,
        Timestamp(6),
    )
    .unwrap();
}

/// The bytes of a slice.
pub(crate) fn bytes(slice: &LogSlice) -> Vec<u8> {
    let mut all = Vec::new();
    for range in &slice.ranges {
        let mut bytes = vec![0; range.len as usize];
        let read = ottla_storage::fs::read_up_to(&*range.file, &mut bytes, range.position).unwrap();
        assert_eq!(read, bytes.len(), "a slice ends with its file");
        all.extend(bytes);
    }
    assert_eq!(all.len(), slice.len as usize);
    all
}

/// The complete batches in `bytes`.
pub(crate) fn batches(mut bytes: &[u8]) -> Vec<(BatchHeader, Vec<u8>)> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let header = BatchHeader::read(bytes).expect("a complete header");
        let (batch, rest) = bytes
            .split_at_checked(header.size().unwrap())
            .expect("a complete batch");
        found.push((header, batch.to_vec()));
        bytes = rest;
    }
    found
}

/// Reads from `from` to the log end offset, `max_bytes` at a time, as a consumer does.
pub(crate) fn read_on(
    reader: &LogReader,
    from: Offset,
    max_bytes: u32,
) -> Vec<(BatchHeader, Vec<u8>)> {
    let mut all = Vec::new();
    let mut next = from;
    while next < reader.log_end_offset() {
        let slice = reader
            .read(next, Offset(i64::MAX), max_bytes, true)
            .unwrap();
        let found = batches(&bytes(&slice));
        let Some((last, _)) = found.last() else { break };
        assert_eq!(found[0].0.base_offset(), slice.first_batch_base_offset);
        assert!(
            slice.len <= max_bytes || found.len() == 1,
            "above the limit"
        );
        assert!(slice.next_offset >= last.next_offset());
        next = last.next_offset();
        all.extend(found);
    }
    all
}

/// Stops cleanly and cuts the power. `ottla log verify` must then find nothing in any data directory.
pub(crate) fn stop_and_verify(manager: &LogManager, disk: &CrashFs) {
    manager.checkpoint().unwrap();
    manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    manager.close(1).unwrap();
    let image = disk.crash(0, 0);
    let is_compacted = |finding: &Finding| {
        let logs = manager.list();
        let mut logs = logs.iter().map(|log| log.lock());
        logs.any(|log| log.config().compact && finding.path.starts_with(&*log.dir()))
    };
    // These directories are not formatted, and deleted or moving logs may wait for the broker.
    let is_expected = |finding: &&Finding| {
        let what = &finding.what;
        finding.path.ends_with("meta.properties")
            || what.contains("removed by compaction") && is_compacted(finding)
            || what.contains("renamed for deletion")
            || what.contains("a deleted log")
            || finding.path.to_string_lossy().contains("-future")
    };
    for dir in manager.dirs() {
        let report = verify_dir(&image, dir.path(), 1).unwrap();
        let findings: Vec<_> = (report.all_findings().filter(|it| !is_expected(it))).collect();
        assert!(report.clean && findings.is_empty(), "{findings:#?}");
    }
}
