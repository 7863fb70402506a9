//! Compaction, retention, transactions and damage at the source.

use ottla_client::mirror::batches::{ProducerIds, is_mirrored};
use ottla_metadata::record::ConfigRecord;
use ottla_partition::testing::Node;
use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence};
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_protocol::testing::{Random, seeds};

use super::*;
use crate::mirror::open_transactions::abort_all;
use crate::mirror::progress::Condition::{Copying, Stopped, Waiting};
use crate::mirror::progress::Stop;

const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const NOW: Timestamp = Timestamp(5);

fn configure(node: &mut Node, name: &str, value: Option<&str>) {
    node.publish(&[ConfigRecord {
        resource_type: 2,
        resource_name: "t".into(),
        name: name.into(),
        value: value.map(Into::into),
    }
    .into()]);
}

fn mirror(configs: &[(&str, &str)]) -> (Node, Arc<Partition>, Leader) {
    let mut node = Node::new();
    node.create_topic("t", 1);
    for (name, value) in AS_MIRROR.iter().chain(configs) {
        configure(&mut node, name, Some(value));
    }
    let partition = Arc::clone(
        node.partitions
            .topic("t")
            .unwrap()
            .partition(PartitionIndex(0))
            .unwrap(),
    );
    partition.hold_flushes();
    let leader = Leader::new(&partition, &Arc::new(ManualClock::new(NOW)));
    (node, partition, leader)
}

fn producer(sequence: i32) -> BatchBuilder {
    BatchBuilder::new().producer(ProducerId(0), ProducerEpoch(0), Sequence(sequence))
}

/// A batch with a record for each letter. Compaction has removed those at the end that are `-`.
fn batch(builder: BatchBuilder, values: &str) -> ValidBatch {
    let mut builder = builder.last_offset_delta(values.len() as i32 - 1);
    for value in values.trim_end_matches('-').as_bytes().chunks(1) {
        builder.append(NOW, Some(value), Some(value));
    }
    builder.build().unwrap()
}

fn marker(id: ProducerId, committed: bool) -> ValidBatch {
    EndTxnMarker {
        committed,
        coordinator_epoch: 3,
    }
    .batch(id, ProducerEpoch(0), NOW)
    .unwrap()
}

fn source_of(start: i64, batches: impl IntoIterator<Item = ValidBatch>) -> Visible {
    let mut source = Visible {
        start,
        end: start,
        batches: Vec::new(),
    };
    for mut batch in batches {
        batch.header_mut().set_base_offset(Offset(source.end));
        batch.header_mut().set_leader_epoch(LeaderEpoch(77));
        source.end = batch.header().next_offset().0;
        source
            .batches
            .extend(Some(batch).filter(|it| it.header().records_count() > 0));
    }
    source
}

/// Spaces separate the batches.
fn source(start: i64, values: &str) -> Visible {
    source_of(
        start,
        values
            .split_whitespace()
            .map(|it| batch(BatchBuilder::new(), it)),
    )
}

#[test]
fn a_trimmed_or_empty_source_gives_its_offsets() {
    for start in [0, 1, 500, 1 << 33] {
        for (values, trimmed) in [("", 0), ("abc de", 0), ("abc de", 2)] {
            let (_node, partition, mut leader) = mirror(&[]);
            for values in [values.to_owned(), format!("{values} f")] {
                let source = Visible {
                    start: start + trimmed,
                    ..source(start, &values)
                };
                leader.fetcher.reconnect();
                assert_eq!(leader.copy(&source), Copying);
                let copied = Visible::from_partition(&partition);
                assert_eq!(
                    (copied.start, copied.end, copied.records()),
                    (source.start, source.end, source.records())
                );
            }
        }
    }
}

#[test]
fn a_source_that_has_changed_is_followed_only_if_that_is_explained() {
    let (last, end) = (Offset(3), Offset(4));
    for (configs, later, expected) in [
        (&[][..], source(0, "ab cd e"), Copying),
        (&[], source(4, "e"), Copying),
        (&[COMPACT], source(0, "ab c- e"), Copying),
        (&[COMPACT], source(0, "ab -- e"), Copying),
        (&[], source(0, "ab -- e"), Stopped(Stop::Unproven(last))),
        (
            &[COMPACT],
            source(0, "ab x- e"),
            Stopped(Stop::Differs(last)),
        ),
        (&[], source(0, "ab cx e"), Stopped(Stop::Differs(last))),
        (&[], source(0, "ab cde"), Stopped(Stop::Differs(last))),
        (
            &[],
            Visible {
                start: 4,
                ..source(2, "xyz")
            },
            Stopped(Stop::Differs(last)),
        ),
        (
            &[],
            source(0, "ab"),
            Stopped(Stop::Shorter {
                source_end: Offset(2),
                end,
            }),
        ),
        (
            &[],
            source(0, "ab c"),
            Stopped(Stop::Shorter {
                source_end: last,
                end,
            }),
        ),
        (
            &[],
            source(6, "g"),
            Stopped(Stop::Overtaken {
                first: end,
                last: Offset(5),
            }),
        ),
    ] {
        let (_node, partition, mut leader) = mirror(configs);
        let first = source(0, "ab cd");
        leader.copy(&first);
        leader.follow(LeaderEpoch(1));
        // Once the source was seen to differ, a later check can fail to compare.
        let found = leader.copy(&later);
        assert!(
            found == expected
                || later.start == 4 && expected != Copying && matches!(found, Stopped(_)),
            "{found:?}, not {expected:?}"
        );
        match expected {
            Copying => assert_eq!(Visible::from_partition(&partition).end, 5),
            _ => assert_eq!(
                Visible::from_partition(&partition).records(),
                first.records()
            ),
        }
    }
}

#[test]
fn a_diverged_partition_needs_proof_to_go_on() {
    let (mut node, partition, mut leader) = mirror(&[COMPACT]);
    leader.copy(&source(0, "ab cd"));
    configure(&mut node, "ottla.mirror.diverged", Some("0"));
    let mut next = Leader::new(&partition, &leader.clock);
    for without_evidence in [source(0, "ab -- y"), source(4, "y")] {
        assert_eq!(
            next.copy(&without_evidence),
            Stopped(Stop::Unproven(Offset(3)))
        );
    }
    assert_eq!(next.copy(&source(0, "ab cd e")), Copying);
    assert!(!next.led.progress().has_diverged);
}

#[test]
fn a_gap_stops_a_compacted_mirror_that_was_behind_for_too_long() {
    for (hours, later, stops) in [
        (23, "ab - d", false),
        (25, "ab c d", false),
        (25, "ab - d", true),
        (25, "ab c-", true),
    ] {
        let (_node, partition, mut leader) = mirror(&[COMPACT]);
        leader.copy(&source(0, "ab"));
        leader.clock.advance(Duration::from_secs(hours * 3600));
        let mut next = Leader::new(&partition, &leader.clock);
        assert_eq!(
            next.copy(&source(0, later)) == Stopped(Stop::Compacted(Offset(2))),
            stops
        );
        next.led.resume();
        assert_eq!(
            (
                next.copy(&source(0, later)),
                partition.offsets().high_watermark
            ),
            (Copying, Offset(4))
        );
    }
}

/// Handles one response, which has only the first batches of a long source.
fn step(leader: &mut Leader, source: &Visible) {
    let data = leader.ask(source).unwrap();
    leader.receive(data);
    leader.led.partition.run_flushes();
}

#[test]
fn records_that_expire_during_the_first_copy_are_counted() {
    for is_inherited in [false, true] {
        let (mut node, partition, mut leader) = mirror(&[]);
        step(&mut leader, &source(0, "a b c d e f"));
        assert_eq!(partition.offsets().high_watermark, Offset(2));
        if is_inherited {
            configure(&mut node, "ottla.mirror.first.copy", Some("0"));
            leader = Leader::new(&partition, &leader.clock);
        }
        let later = source(5, "f g");
        assert_eq!(leader.copy(&later), Copying);
        assert_eq!(
            Visible::from_partition(&partition).records(),
            later.records()
        );
        assert_eq!(leader.led.progress().expired, 3);
        assert!(matches!(
            leader.copy(&source(9, "j")),
            Stopped(Stop::Overtaken { .. })
        ));
    }
}

#[test]
fn a_short_delete_retention_stops_a_first_copy_only_if_the_source_is_written() {
    for (later, stops) in [("a b c - e - g", false), ("a b c - e - g h", true)] {
        let (_node, _partition, mut leader) = mirror(&[COMPACT, ("delete.retention.ms", "0")]);
        step(&mut leader, &source(0, "a b c - e - g"));
        assert_eq!(
            matches!(leader.copy(&source(0, later)), Stopped(Stop::Compacted(_))),
            stops
        );
    }
}

#[test]
fn no_later_marker_decides_a_transaction_whose_own_can_be_gone() {
    let data = |sequence| batch(producer(sequence).transactional(), "a");
    let (gap, commit) = (
        || batch(BatchBuilder::new(), "-"),
        || marker(ProducerId(0), true),
    );
    for (later, is_safe) in [
        ([gap(), gap(), data(1), commit()], false),
        (
            [data(0), commit(), gap(), batch(BatchBuilder::new(), "b")],
            true,
        ),
    ] {
        let (_node, partition, mut leader) = mirror(&[COMPACT]);
        leader.copy(&source_of(0, [data(0)]));
        leader.clock.advance(Duration::from_secs(25 * 3600));
        let (mut next, later) = (Leader::new(&partition, &leader.clock), source_of(0, later));
        assert!(matches!(next.copy(&later), Stopped(_)));
        next.led.resume();
        let expected = match is_safe {
            true => (Copying, Offset(4)),
            false => (Stopped(Stop::MarkerGone(Offset(1))), Offset(0)),
        };
        assert_eq!(
            (next.copy(&later), partition.offsets().last_stable),
            expected
        );
    }
}

#[test]
fn a_batch_above_an_older_high_watermark_is_fetched_again_at_once() {
    let (_node, partition, mut leader) = mirror(&[]);
    leader.copy(&source(0, "a"));
    let whole = source(0, "a bc");
    let data = leader.ask(&whole).unwrap();
    leader.receive(data.with_high_watermark(1));
    assert_eq!(leader.led.progress().condition, Copying);
    assert_eq!(partition.reader().log_end_offset(), Offset(1));
    step(&mut leader, &whole);
    assert_eq!(
        Visible::from_partition(&partition).records(),
        whole.records()
    );
}

#[test]
fn a_batch_that_has_lost_its_transactional_bit_is_the_same() {
    let (_node, _partition, mut leader) = mirror(&[COMPACT]);
    leader.copy(&source_of(0, [batch(producer(0).transactional(), "ab")]));
    for (values, expected) in [("ab", Copying), ("ax", Stopped(Stop::Differs(Offset(1))))] {
        leader.fetcher.reconnect();
        assert_eq!(
            leader.copy(&source_of(0, [batch(producer(0), values)])),
            expected
        );
    }
}

#[test]
fn resuming_skips_once_and_ends_the_transactions_whose_markers_are_gone() {
    for start in [3, 9, 1 << 33] {
        let (_node, partition, mut leader) = mirror(&[]);
        leader.copy(&source_of(0, [batch(producer(0).transactional(), "ab")]));
        assert!(matches!(
            leader.copy(&source(start, "x")),
            Stopped(Stop::Overtaken { .. })
        ));
        leader.led.resume();
        assert_eq!(leader.copy(&source(start, "x")), Copying);
        assert_eq!(partition.offsets().last_stable, Offset(start + 1));
        assert!(matches!(
            leader.copy(&source(start + 2, "z")),
            Stopped(Stop::Overtaken { .. })
        ));
    }
}

#[test]
fn a_skip_waits_until_all_open_transactions_can_be_aborted() {
    let (_node, partition, mut leader) = mirror(&[]);
    let open = [1, 2].map(|id| {
        let builder = BatchBuilder::new().producer(ProducerId(id), ProducerEpoch(0), Sequence(0));
        batch(builder.transactional(), "a")
    });
    leader.copy(&source_of(0, open));
    leader.copy(&source(3, "x y"));
    leader.led.resume();
    let stop = Stop::NoRoomForAborts(Offset(2));
    (0..2).for_each(|_| step(&mut leader, &source(3, "x y")));
    assert_eq!(leader.led.progress().condition, Stopped(stop));
    // The operator has not accepted the larger loss.
    leader.copy(&source(4, "y"));
    assert_eq!(partition.offsets().high_watermark, Offset(2));
    leader.led.resume();
    assert_eq!(leader.copy(&source(4, "y")), Copying);
    assert_eq!(partition.offsets().last_stable, Offset(5));
}

#[test]
fn only_a_promotion_lets_this_cluster_write() {
    let (mut node, partition, mut leader) = mirror(&[]);
    let open = |sequence| batch(producer(sequence).transactional(), "a");
    leader.copy(&source_of(
        0,
        [open(0), marker(ProducerId(0), true), open(1)],
    ));
    let copied_id = partition.producers()[0].0;
    assert!(
        partition
            .produce(batch(producer(0), "b"), None, false, NOW)
            .is_err()
    );
    assert!(
        partition
            .append_marker(marker(ProducerId(0), false), NOW)
            .is_ok()
    );
    assert!(
        partition
            .append_marker(marker(copied_id, false), NOW)
            .is_err()
    );
    abort_all(&node.partitions);
    assert_eq!(
        (
            partition.offsets().last_stable,
            partition.reader().log_end_offset()
        ),
        (Offset(2), Offset(3))
    );

    configure(&mut node, SOURCE, None);
    leader.copy(&source_of(2, [open(1), open(2)]));
    abort_all(&node.partitions);
    let own = partition
        .produce(batch(producer(0), "b"), None, true, NOW)
        .unwrap();
    assert_eq!(
        (own.info.duplicate, own.info.base_offset),
        (false, Offset(4))
    );
    partition.run_flushes();
    assert_eq!(
        (
            partition.offsets().log_start,
            partition.offsets().last_stable
        ),
        (Offset(0), Offset(5))
    );
}

#[test]
fn the_mapping_of_producer_ids_never_changes() {
    // SHA-256 of "abc" begins with ba7816bf8f01cfea.
    let ids = ProducerIds::for_cluster("abc");
    let mapped = ids.map(ProducerId(1));
    assert_eq!(mapped, ProducerId(0x7a78_16bf_8f01_cfeb));
    assert!(is_mirrored(ids.map(ProducerId((1 << 62) - 1))));
    assert_eq!(
        (ids.map(mapped), ids.map(ProducerId::NONE)),
        (mapped, ProducerId::NONE)
    );
}

#[test]
fn damaged_records_are_never_stored() {
    let whole = source_of(0, [batch(producer(0), "abc")]);
    for seed in seeds(150) {
        let ((_node, partition, mut leader), mut random) = (mirror(&[]), Random(seed));
        let mut data = leader.ask(&whole).unwrap();
        let mut bytes = data.records.take().unwrap().to_vec();
        let at = random.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1 << random.below(8);
        leader.receive(data.with_records(Some(bytes.into())));
        let is_in_epoch = (12..16).contains(&at);
        assert_eq!(
            matches!(leader.led.progress().condition, Waiting(_)),
            !is_in_epoch,
            "byte {at}"
        );
        assert_eq!(
            (
                leader.copy(&whole),
                Visible::from_partition(&partition).records()
            ),
            (Copying, whole.records())
        );
    }
}

#[test]
fn offsets_that_are_damaged_in_one_response_change_nothing() {
    let whole = source(0, "a b c d e f");
    for (at, offset) in [(2, 3), (2, 1), (3, 4), (3, 2)] {
        let (_node, partition, mut leader) = mirror(&[]);
        leader.copy(&source(0, "a b"));
        let mut damaged = whole.clone();
        damaged.batches[at]
            .header_mut()
            .set_base_offset(Offset(offset));
        let data = leader.ask(&damaged).unwrap();
        leader.receive(data.with_log_start_offset(1 << 40));
        assert_eq!(
            (
                leader.copy(&whole),
                Visible::from_partition(&partition).records()
            ),
            (Copying, whole.records())
        );
    }
}

#[test]
fn a_topic_that_was_compacted_earlier_keeps_its_gaps() {
    let ((_node, partition, mut leader), source) = (mirror(&[]), source(0, "- a - b- c - d - e"));
    assert_eq!(
        (
            leader.copy(&source),
            Visible::from_partition(&partition).records()
        ),
        (Copying, source.records())
    );
}

#[test]
fn retention_waits_for_the_promotion() {
    let (mut node, partition, mut leader) = mirror(&[("retention.bytes", "0")]);
    leader.copy(&source(0, "a b"));
    node.partitions.apply_retention();
    assert_eq!(partition.offsets().log_start, Offset(0));
    configure(&mut node, SOURCE, None);
    node.partitions.apply_retention();
    assert_eq!(partition.offsets().log_start, Offset(2));
}
