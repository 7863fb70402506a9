use ottla_config::{BrokerConfig, TopicConfig};
use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence};
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{Disposition, Fs, LogConfig, LogDir, LogManager};

use super::*;

pub(super) fn partition(fs: &Arc<dyn Fs>) -> Arc<Partition> {
    let dir = LogDir::open(Arc::clone(fs), std::path::Path::new("/data")).unwrap();
    let decide = |_: &TopicPartition, id| Disposition::Open(LogConfig::default(), id);
    let now = Timestamp(0);
    let (manager, _) = LogManager::open(Arc::clone(fs), vec![dir], &decide, 1, now).unwrap();
    let id = TopicPartition {
        topic: "t".to_owned(),
        partition: PartitionIndex(0),
    };
    let log = manager
        .create(&id, None, LogConfig::default(), now)
        .unwrap();
    let rules = TopicRules::new(&TopicConfig::default(), &BrokerConfig::default());
    let flusher =
        Arc::new(Flusher::start(1, 1, Arc::new(ottla_runtime::clock::SystemClock)).unwrap());
    Partition::new(
        id,
        TopicId::METADATA,
        log,
        Arc::new(rules),
        flusher,
        Arc::new(DiskSpace::new(0, u64::MAX)),
    )
    .led()
}

#[test]
fn the_last_stable_offset_stays_at_an_open_transaction_and_passes_ended_ones() {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let first = partition(&fs);
    let (id, epoch) = (ProducerId(1), ProducerEpoch(0));
    let mut data = BatchBuilder::new()
        .producer(id, epoch, Sequence(0))
        .transactional();
    data.append(Timestamp(5), None, Some(b"v"));
    let append = |batch, origin| {
        first
            .append(batch, origin, LeaderEpoch(0), Timestamp(5))
            .unwrap()
    };
    append(data.build().unwrap(), AppendOrigin::Client);
    assert_eq!(first.offsets().last_stable, Offset(0));
    let marker = EndTxnMarker {
        committed: true,
        coordinator_epoch: 0,
    };
    let end = marker.batch(id, epoch, Timestamp(6)).unwrap();
    append(end, AppendOrigin::Coordinator);
    assert_eq!(first.offsets().last_stable, Offset(2));
    // After a kill and a restart, everything in the log is committed.
    let again = partition(&fs);
    assert_eq!(again.offsets().last_stable, Offset(2));
    assert_eq!(again.offsets().end_for(Isolation::ReadCommitted), Offset(2));
}

#[test]
fn a_marker_that_waits_for_its_flush_holds_back_no_consumer_once_a_later_batch_is_committed() {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let partition = partition(&fs);
    let (id, epoch, now) = (ProducerId(1), ProducerEpoch(0), Timestamp(5));
    let mut data = BatchBuilder::new()
        .producer(id, epoch, Sequence(0))
        .transactional();
    data.append(now, None, Some(b"v"));
    let data = data.build().unwrap();
    partition
        .append(data, AppendOrigin::Client, LeaderEpoch(0), now)
        .unwrap();
    let marker = EndTxnMarker {
        committed: true,
        coordinator_epoch: 0,
    };
    let marker = marker.batch(id, epoch, now).unwrap();
    let appended = partition.append_marker(marker, now).unwrap();
    assert!(appended.commit_upto.is_some());
    let mut plain = BatchBuilder::new();
    plain.append(now, None, Some(b"v"));
    let plain = plain.build().unwrap();
    partition.produce(plain, None, false, now).unwrap();
    assert_eq!(partition.offsets().last_stable, Offset(3));
}

/// A partition with one record that waits for its flush, and so is not committed.
fn with_uncommitted_record() -> Arc<Partition> {
    let partition = partition(&(Arc::new(CrashFs::default()) as Arc<dyn Fs>));
    let produced = partition.produce(testing::batch(), None, true, Timestamp(0));
    assert!(produced.unwrap().commit_upto.is_some());
    assert_eq!(partition.offsets().high_watermark, Offset(0));
    partition
}

/// What has expired is found without the log's lock, and a truncation may replace those records before they are deleted.
#[test]
fn retention_deletes_no_uncommitted_record_whatever_it_has_found_before() {
    let partition = with_uncommitted_record();
    let outdated = ottla_storage::Expiry {
        start: Offset(1),
        roll: false,
        looked: true,
    };
    partition.apply_expiry(outdated, Timestamp(0)).unwrap();
    assert_eq!(partition.reader().log_start_offset(), Offset(0));
}

/// A reader can see a high watermark from before a record was committed, and a log start from after it was deleted.
#[test]
fn offsets_are_in_order_even_if_the_high_watermark_was_read_early() {
    let partition = with_uncommitted_record();
    partition.log.lock().advance_start(Offset(1)).unwrap();
    let offsets = partition.offsets();
    let found = [
        offsets.log_start,
        offsets.last_stable,
        offsets.high_watermark,
    ];
    assert_eq!(found, [Offset(1); 3]);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "high watermark 2 <= log end 1")]
fn a_high_watermark_beyond_the_log_end_is_noticed() {
    let partition = with_uncommitted_record();
    partition.raise_high_watermark(&mut partition.log.lock(), Offset(2));
}
