//! Pages over real logs, with all that a log can have in it.

use std::sync::Arc;

use ottla_protocol::compression::{Codec, Compression};
use ottla_protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::{Log, LogConfig, Opening, OsFs};

use super::*;

/// A log that has these batches as they are.
struct Stored {
    log: Arc<LogReader>,
    _owner: (Log, tempfile::TempDir),
}

fn stored(batches: &[Vec<u8>], segment_bytes: u32) -> Stored {
    let dir = tempfile::tempdir().unwrap();
    let config = LogConfig {
        segment_bytes,
        segment_ms: i64::MAX,
        index_interval_bytes: 200,
        ..LogConfig::default()
    };
    let (path, now) = (dir.path().join("t-0"), Timestamp(0));
    let opened = Log::open(Arc::new(OsFs), &path, None, config, Opening::UNKNOWN, now);
    let (mut log, _) = opened.unwrap();
    for batch in batches {
        let appended = log.append_as_follower(batch, LeaderEpoch(0), now);
        assert_eq!(appended.unwrap(), batch.len());
    }
    Stored {
        log: log.reader(),
        _owner: (log, dir),
    }
}

fn builder(base: i64) -> BatchBuilder {
    BatchBuilder::new()
        .base_offset(Offset(base))
        .leader_epoch(LeaderEpoch(0))
}

fn batch(mut builder: BatchBuilder, time: i64, values: &[&[u8]]) -> Vec<u8> {
    for value in values {
        builder.append(Timestamp(time), None, Some(value));
    }
    builder.build().unwrap().to_bytes().to_vec()
}

/// A message of format v1.
fn message(offset: i64, codec: Compression, time: i64, value: &[u8]) -> Vec<u8> {
    let len = |bytes: usize| i32::try_from(bytes).unwrap().to_be_bytes();
    let body = [
        &[1, codec.id()][..],
        &time.to_be_bytes(),
        &[0xff; 4],
        &len(value.len()),
        value,
    ];
    let body = body.concat();
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &body) as u32;
    let head = [
        &offset.to_be_bytes()[..],
        &len(body.len() + 4),
        &crc.to_be_bytes(),
    ];
    [head.concat(), body].concat()
}

fn wrapper(base: i64, time: i64, values: &[&[u8]]) -> Vec<u8> {
    let mut inner = Vec::new();
    for (delta, value) in (0..).zip(values) {
        inner.extend(message(delta, Compression::None, time, value));
    }
    let mut compressed = Vec::new();
    let codec = Codec::from(Compression::Snappy);
    codec.compress(&inner, &mut compressed).unwrap();
    let last = base + values.len() as i64 - 1;
    message(last, Compression::Snappy, time, &compressed)
}

/// What a leader with this log answers. As Apache Kafka does, it ends with a part of the next batch.
fn fetch(log: &LogReader, from: i64, room: u32) -> Result<Fetched, ReadError> {
    let end = log.log_end_offset();
    let (slice, mut bytes) = (log.read(Offset(from), end, room, true)?, Vec::new());
    load(&slice, &mut bytes)?;
    let (whole, aborted) = (bytes.len(), log.aborted_transactions(&slice)?);
    if whole > 0 {
        load(&log.read(slice.next_offset, end, 0, true)?, &mut bytes)?;
        bytes.truncate(whole + (bytes.len() - whole) / 2);
    }
    let aborted = aborted
        .iter()
        .map(|it| (it.producer_id.0, it.first_offset.0));
    Ok(Fetched {
        bytes,
        aborted: aborted.collect(),
    })
}

/// The entries of all pages from one end of the logs to the other. Each page has new cursors, as each request does. The
/// partitions with odd numbers are on another broker.
fn pages(logs: &[Stored], search: &Search<'_>) -> Vec<Entry> {
    let of_leader = |index: i32, from, _, room| fetch(&logs[index as usize].log, from, room);
    let end = |stored: &Stored| stored.log.log_end_offset().0;
    let mut positions: Vec<_> = (logs.iter())
        .map(|stored| end(stored) * i64::from(search.direction == Direction::Older))
        .collect();
    let mut entries = Vec::new();
    for _ in 0..2000 {
        let mut cursors = Vec::new();
        for ((index, stored), at) in (0..).zip(logs).zip(&positions) {
            let origin = match index % 2 {
                0 => Origin::Disk(&stored.log),
                _ => Origin::Leader(&of_leader),
            };
            cursors.push(Cursor::new(index, origin, 0..end(stored), end(stored), *at));
        }
        if !cursors.iter().any(|one| one.has_more(search.direction)) {
            return entries;
        }
        let page = scan(&mut cursors, search);
        assert!(page.len() <= search.wanted);
        assert!(cursors.iter().all(|one| one.error.is_none()));
        entries.extend(page);
        let next: Vec<_> = cursors
            .iter()
            .map(|one| one.position(search.direction))
            .collect();
        assert_ne!(next, positions, "no progress");
        positions = next;
    }
    panic!("too many pages; they are at {positions:?}");
}

fn all(logs: &[Stored], direction: Direction) -> Vec<Entry> {
    let search = Search {
        decode: &|_| Decoded::default(),
        direction,
        filter: &Filter::default(),
        wanted: 3,
        is_whole: false,
        is_late: &|| false,
    };
    pages(logs, &search)
}

/// A log with gaps, old formats, clocks that jump and some large batches; and its offsets, with whether they have a needle.
fn random_log(random: &mut Random) -> (Stored, Vec<(i64, bool)>) {
    let (mut batches, mut records, mut next) = (Vec::new(), Vec::new(), 0);
    let large = vec![b'x'; 400_000];
    for _ in 0..random.below(25) {
        next += [0, 0, 0, 1, 50, 3_000_000_000][random.index(6)];
        let mut values: Vec<&[u8]> = Vec::new();
        for delta in 0..=random.below_i64(8) {
            let has_needle = random.chance(20);
            values.push(if has_needle { b"needle" } else { b"hay" });
            records.push((next + delta, has_needle));
        }
        let time = random.below_i64(5);
        batches.push(match random.below(12) {
            0..=2 => wrapper(next, time, &values),
            3 if values.len() == 1 => message(next, Compression::None, time, values[0]),
            4 | 5 => batch(builder(next).codec(Compression::Lz4), time, &values),
            6 => {
                records.push((next + values.len() as i64, false));
                values.push(&large);
                batch(builder(next), time, &values)
            }
            _ => batch(builder(next), time, &values),
        });
        next += values.len() as i64;
    }
    (stored(&batches, [1000, 1 << 30][random.index(2)]), records)
}

#[test]
fn pages_have_each_record_once_wherever_they_stop() {
    for seed in seeds(12) {
        let mut random = Random(seed);
        let (logs, records): (Vec<_>, Vec<_>) = (0..2).map(|_| random_log(&mut random)).unzip();
        for direction in [Direction::Older, Direction::Newer] {
            let (is_search, is_late) = (random.chance(30), random.chance(50));
            let search = Search {
                decode: &|_| Decoded::default(),
                direction,
                filter: &Filter::new("", if is_search { "needle" } else { "" }).unwrap(),
                wanted: 1 + random.index(7),
                is_whole: false,
                is_late: &|| is_late,
            };
            let entries = pages(&logs, &search);
            assert!(entries.iter().all(|entry| entry.contents.is_ok()));
            for (index, records) in (0..).zip(&records) {
                let found = entries.iter().filter(|entry| entry.partition == index);
                let mut found: Vec<_> = found.map(|entry| entry.offset).collect();
                if direction == Direction::Older {
                    found.reverse();
                }
                let wanted = records
                    .iter()
                    .filter(|(_, has_needle)| *has_needle || !is_search);
                let wanted: Vec<_> = wanted.map(|(offset, _)| *offset).collect();
                assert_eq!(found, wanted, "{direction:?}");
            }
        }
    }
}

#[test]
fn partitions_are_merged_by_time() {
    let log = |times: &[i64]| {
        let batches = (0..).zip(times);
        let batches = batches.map(|(offset, time)| batch(builder(offset), *time, &[b"v"]));
        stored(&batches.collect::<Vec<_>>(), 1 << 20)
    };
    let logs = [log(&[1, 2, 3, 4, 9]), log(&[]), log(&[5, 6, 7, 8, 10])];
    let times = |direction| all(&logs, direction).into_iter().map(|one| one.timestamp);
    assert!(times(Direction::Newer).eq(1..=10));
    assert!(times(Direction::Older).eq((1..=10).rev()));
}

#[test]
fn aborted_records_are_marked_and_markers_left_out() {
    let (id, epoch) = (ProducerId(7), ProducerEpoch(0));
    let records = |base, sequence| {
        let builder = builder(base).producer(id, epoch, Sequence(sequence));
        batch(builder.transactional(), 0, &[b"v"])
    };
    let marker = |base, committed| {
        let marker = EndTxnMarker {
            committed,
            coordinator_epoch: 0,
        };
        let mut batch = marker.batch(id, epoch, Timestamp(0)).unwrap();
        batch.header_mut().set_base_offset(Offset(base));
        batch.header_mut().set_leader_epoch(LeaderEpoch(0));
        batch.to_bytes().to_vec()
    };
    let plain = batch(builder(1), 0, &[b"v"]);
    let log = [
        records(0, 0),
        plain,
        marker(2, false),
        records(3, 1),
        marker(4, true),
    ];
    let logs = [stored(&log, 1 << 20), stored(&log, 1 << 20)];
    let entries = all(&logs, Direction::Older);
    for index in 0..2 {
        let found = entries.iter().filter(|one| one.partition == index);
        let found: Vec<_> = found.map(|one| (one.offset, one.is_aborted)).collect();
        assert_eq!(found, [(3, false), (1, false), (0, true)]);
    }
    let last = |count| {
        let cursor = Cursor::new(0, Origin::Disk(&logs[0].log), 0..5, 5, 5);
        back(cursor, count, &|| false)
    };
    assert_eq!([1, 2, 5000].map(last), [(3, true), (1, true), (0, true)]);
}

#[test]
fn what_cannot_be_read_is_named_and_passed() {
    let with_body = |builder: BatchBuilder, body: &[u8]| {
        let mut bytes = batch(builder, 0, &[b"a", b"b"]);
        bytes.truncate(HEADER_LEN);
        let length = i32::try_from(HEADER_LEN - 12 + body.len()).unwrap();
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        let mut header = BatchHeader::read(&bytes).unwrap();
        header.seal(body);
        [&header.as_bytes()[..], body].concat()
    };
    let huge = vec![0; MAX_BATCH];
    let log = [
        with_body(builder(0), &[0x7f; 30]),
        with_body(builder(2).codec(Compression::Gzip), b"no gzip"),
        batch(builder(4).codec(Compression::Zstd), 0, &[b"small", &huge]),
        batch(builder(6), 0, &[b"good"]),
    ];
    let logs = [stored(&log, 1 << 20)];
    for direction in [Direction::Older, Direction::Newer] {
        let mut entries = all(&logs, direction);
        entries.sort_by_key(|entry| entry.offset);
        let first = |entry: &Entry| entry.contents.as_ref().err().map(|(first, _)| *first);
        let found: Vec<_> = entries.iter().map(|one| (one.offset, first(one))).collect();
        let expected = [
            (1, Some(0)),
            (3, Some(2)),
            (4, None),
            (5, Some(5)),
            (6, None),
        ];
        assert_eq!(found, expected);
        assert!(
            entries[3]
                .contents
                .as_ref()
                .unwrap_err()
                .1
                .contains("64 MiB")
        );
    }
    let mut damaged = log[3].clone();
    *damaged.last_mut().unwrap() ^= 1;
    let header = BatchHeader::read(&damaged).unwrap();
    let decoded = batch::decode(&header, &damaged, &mut |_, _, _| panic!("it is damaged"));
    assert!(decoded.error.unwrap().contains("checksum"));
}
