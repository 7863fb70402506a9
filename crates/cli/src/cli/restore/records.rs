//! Hands the committed records of logs in a backup to a producer.

use std::fmt::Display;

use ottla_protocol::compression::Compression;
use ottla_protocol::record::ValidBatch;
use ottla_storage::backup::{BackupLog, Committed};
use ottla_storage::fs::OpenMode;
use ottla_storage::inspect::{Batch, BatchWalk};
use ottla_storage::{Fs, OsFs};

use crate::cli::connect::CommandError;
use crate::cli::progress::Progress;
use crate::client::producer::{Producer, ProducerRecord};

/// Decompressed records of a batch, bytes. They are read as a stream, so this is no matter of memory.
const MAX_CONTENT: usize = 2 << 30;

/// Writes each log to the partition with its index, and adds its number of records to `counts`.
pub(super) async fn write(
    producer: &mut Producer<'_>,
    logs: &[(BackupLog, Committed)],
    counts: &mut Vec<u64>,
) -> Result<(), CommandError> {
    let total: u64 = logs.iter().map(|(_, committed)| committed.bytes).sum();
    let (mut progress, mut read) = (Progress::new(true), 0);
    for (log, committed) in logs {
        let (mut count, mut codec_id) = (0, committed.codec_id);
        for (base, path) in &log.segments {
            let file = OsFs.open(path, OpenMode::Read)?;
            let mut walk = BatchWalk::new(&*file, *base)?;
            while let Some(batch) = committed.next_batch(&mut walk, path)? {
                if !committed.contains(&batch.header) {
                    continue;
                }
                // Producers leave a batch uncompressed if it is too small to gain. Here its records share a larger one.
                if batch.header.codec_id() != 0 {
                    codec_id = batch.header.codec_id();
                }
                let codec = Compression::from_id(codec_id).unwrap_or_default();
                producer.compress_with(codec).map_err(|error| error.error)?;
                count += append(producer, log, &batch, walk.body(&batch)?)?;
                read += batch.size;
                while !producer.has_room() {
                    producer.progress().await.map_err(|error| error.error)?;
                    producer.recover().await.map_err(|error| error.error)?;
                }
                progress.show(producer.written().records, read, Some((read, total)));
            }
        }
        counts.push(count);
    }
    Ok(producer.finish().await.map_err(|error| error.error)?)
}

/// Returns the number of records.
fn append(
    producer: &mut Producer<'_>,
    log: &BackupLog,
    batch: &Batch,
    body: Vec<u8>,
) -> Result<u64, CommandError> {
    let failed = |error: &dyn Display| {
        let (dir, offset) = (log.dir.display(), batch.header.base_offset());
        CommandError::Failed(format!("{dir}, offset {offset}: {error}"))
    };
    let valid = ValidBatch::from_body(batch.header, body.into()).map_err(|error| failed(&error))?;
    let header = valid.header();
    let mut records = valid.records(MAX_CONTENT).map_err(|error| failed(&error))?;
    let mut count = 0;
    while let Some(record) = records.next().map_err(|error| failed(&error))? {
        if header.base_offset().plus(record.offset_delta.into()) < log.start {
            continue;
        }
        let headers: Vec<_> = record.headers.collect();
        let record = ProducerRecord {
            partition: Some(log.partition.partition.0),
            timestamp: header.timestamp_of(&record),
            key: record.key,
            value: record.value,
            headers: &headers,
        };
        producer.append(&record).map_err(|error| error.error)?;
        count += 1;
    }
    Ok(count)
}
