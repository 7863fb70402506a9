use futures_util::FutureExt;
use ottla_config::{BrokerConfig, TopicConfig};
use ottla_protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_storage::Fs;
use ottla_storage::append::AppendOrigin;
use ottla_storage::fs::crash::CrashFs;

use super::*;
use crate::tests::partition;
use crate::topic_rules::TopicRules;
use crate::waiters::Wakeup;

/// A partition of a topic with this delay.
fn delayed(ms: i64) -> Arc<Partition> {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let partition = partition(&fs);
    set_delay(&partition, ms);
    partition
}

fn set_delay(partition: &Partition, ms: i64) {
    let topic = TopicConfig {
        ottla_delivery_delay_ms: ms,
        ..TopicConfig::default()
    };
    partition.set_rules(Arc::new(TopicRules::new(&topic, &BrokerConfig::default())));
}

/// Append a record, with this log append time or with a timestamp of the producer.
fn append(partition: &Partition, appended: Option<i64>) {
    let mut batch = BatchBuilder::new();
    if let Some(at) = appended {
        batch = batch.log_append_time(Timestamp(at));
    }
    batch.append(Timestamp(i64::MAX / 2), None, Some(b"v"));
    let (batch, now) = (batch.build().unwrap(), Timestamp(0));
    partition
        .append(batch, AppendOrigin::Client, LeaderEpoch(0), now)
        .unwrap();
}

/// The end that consumers see at `now`, and when the next batch comes due.
fn seen(partition: &Partition, now: i64) -> (i64, Option<i64>) {
    let visible = partition.visible_via(Source::Disk, Timestamp(now)).unwrap();
    let PartitionOffsets {
        high_watermark,
        last_stable,
        ..
    } = visible.offsets;
    assert_eq!(high_watermark, last_stable);
    (high_watermark.0, visible.next_due.map(|due| due.0))
}

#[test]
fn batches_come_due_one_after_the_other() {
    let partition = delayed(100);
    assert_eq!(seen(&partition, 1000), (0, None));
    for at in [1000, 1000, 1040] {
        append(&partition, Some(at));
    }
    assert_eq!(seen(&partition, 1050), (0, Some(1100)));
    assert_eq!(seen(&partition, 1099), (0, Some(1100)));
    assert_eq!(seen(&partition, 1100), (2, Some(1140)));
    append(&partition, Some(1120));
    assert_eq!(seen(&partition, 1139), (2, Some(1140)));
    assert_eq!(seen(&partition, 1140), (3, Some(1220)));
    assert_eq!(seen(&partition, 5000), (4, None));
    append(&partition, Some(5000));
    assert_eq!(seen(&partition, 5000), (4, Some(5100)));
}

#[test]
fn a_changed_delay_applies_to_the_records_in_the_log() {
    let partition = delayed(100);
    append(&partition, Some(1000));
    append(&partition, Some(1050));
    assert_eq!(seen(&partition, 1100), (1, Some(1150)));
    set_delay(&partition, 1000);
    assert_eq!(seen(&partition, 1100), (0, Some(2000)));
    set_delay(&partition, 10);
    assert_eq!(seen(&partition, 1100), (2, None));
    set_delay(&partition, 0);
    append(&partition, Some(1100));
    assert_eq!(seen(&partition, 1100), (3, None));
}

#[test]
fn records_with_timestamps_of_the_producer_are_due() {
    let partition = delayed(100);
    append(&partition, None);
    assert_eq!(seen(&partition, 1000), (1, None));
    append(&partition, Some(1000));
    append(&partition, None);
    assert_eq!(
        seen(&partition, 1000),
        (1, Some(1100)),
        "but not out of order"
    );
    assert_eq!(seen(&partition, 1100), (3, None));
}

#[test]
fn a_record_waits_for_the_delay_at_most_if_the_clock_is_set_back() {
    let partition = delayed(100);
    for _ in 0..3 {
        append(&partition, Some(9_000_000));
    }
    assert_eq!(seen(&partition, 9_000_000), (0, Some(9_000_100)));
    assert_eq!(seen(&partition, 50_000), (0, Some(50_100)));
    append(&partition, Some(50_050));
    assert_eq!(seen(&partition, 50_060), (0, Some(50_100)));
    assert_eq!(seen(&partition, 50_100), (3, Some(50_150)));
    assert_eq!(seen(&partition, 50_150), (4, None));
}

#[test]
fn the_visible_end_is_never_below_the_log_start_offset() {
    let partition = delayed(100);
    append(&partition, Some(1000));
    append(&partition, Some(1000));
    assert_eq!(seen(&partition, 1000), (0, Some(1100)));
    partition.log().lock().advance_start(Offset(1)).unwrap();
    assert_eq!(seen(&partition, 1000), (1, Some(1100)));
}

#[test]
fn an_extreme_delay_does_not_overflow() {
    let partition = delayed(i64::MAX);
    append(&partition, Some(1000));
    assert_eq!(seen(&partition, 1000), (0, Some(i64::MAX)));
    assert_eq!(seen(&partition, i64::MAX - 1), (0, Some(i64::MAX)));
}

/// Whether `change` wakes the fetches that wait for the partition.
fn wakes(partition: &Partition, change: impl FnOnce()) -> bool {
    let wakeup = Arc::new(Wakeup::default());
    partition.waiters().register(&wakeup);
    change();
    wakeup.woken().now_or_never().is_some()
}

#[test]
fn an_append_wakes_no_consumer_while_an_earlier_batch_is_not_due() {
    let partition = delayed(100);
    let append_at = |at| append(&partition, Some(at));
    assert!(wakes(&partition, || append_at(1000)));
    assert!(
        wakes(&partition, || append_at(1000)),
        "nobody knows the first one"
    );
    assert_eq!(seen(&partition, 1050), (0, Some(1100)));
    assert!(!wakes(&partition, || append_at(1050)));
    assert_eq!(seen(&partition, 1100), (2, Some(1150)));
    assert!(!wakes(&partition, || append_at(1100)));
    assert_eq!(seen(&partition, 2000), (4, None));
    assert!(wakes(&partition, || append_at(2000)));
    assert_eq!(seen(&partition, 2000), (4, Some(2100)));
    assert!(wakes(&partition, || set_delay(&partition, 50)));
}

#[test]
fn the_end_of_a_transaction_shows_its_records_that_are_due() {
    let partition = delayed(100);
    let (id, epoch) = (ProducerId(1), ProducerEpoch(0));
    let mut data = BatchBuilder::new()
        .producer(id, epoch, Sequence(0))
        .transactional()
        .log_append_time(Timestamp(1000));
    data.append(Timestamp(1000), None, Some(b"v"));
    let append_batch = |batch, origin| {
        partition
            .append(batch, origin, LeaderEpoch(0), Timestamp(0))
            .unwrap();
    };
    append_batch(data.build().unwrap(), AppendOrigin::Client);
    append(&partition, Some(1090));
    let offsets = |now| {
        let visible = partition.visible_via(Source::Disk, Timestamp(now)).unwrap();
        let PartitionOffsets {
            high_watermark,
            last_stable,
            ..
        } = visible.offsets;
        (high_watermark.0, last_stable.0)
    };
    assert_eq!(offsets(1100), (1, 0));
    let marker = EndTxnMarker {
        committed: true,
        coordinator_epoch: 0,
    };
    let marker = marker.batch(id, epoch, Timestamp(1100)).unwrap();
    assert!(wakes(&partition, || append_batch(
        marker,
        AppendOrigin::Coordinator
    )));
    assert_eq!(offsets(1100), (1, 1));
    assert_eq!(offsets(1190), (3, 3));
}
