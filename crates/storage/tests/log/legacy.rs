//! Logs with messages of the formats v0 and v1 among batches of the current one, compared with the records that were
//! written. `compat-tests/tools/old-formats` does the same with messages that Apache Kafka's classes have made.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use ottla_protocol::compression::{Codec, Compression};
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::stored::split_stored;
use ottla_protocol::record::{BatchBuilder, BatchHeader, LegacyBatch, ValidBatch};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::fs::Source;
use ottla_storage::inspect::verify::{Severity, verify_log};
use ottla_storage::{
    AppendError, CleanerLimits, Disposition, LogCleaner, LogConfig, LogManager, LogReader, OsFs,
    Retention,
};

use crate::manager::{start_with, tp};
use crate::support::{Opening, append, batch, bytes, open, small_config};

const NOW: Timestamp = Timestamp(1_000_000);
const END: Offset = Offset(i64::MAX);
const LOG_APPEND_TIME: u8 = 8;
const CODECS: [Compression; 4] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
];

#[derive(Clone, Debug, PartialEq, Eq)]
struct Written {
    offset: i64,
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

/// A message or batch, and its records.
struct Entry {
    bytes: Vec<u8>,
    records: Vec<Written>,
    is_log_append_time: bool,
}

impl Entry {
    fn first(&self) -> i64 {
        self.records[0].offset
    }

    fn last(&self) -> i64 {
        self.records.last().unwrap().offset
    }
}

fn message(magic: u8, attributes: u8, record: &Written) -> Vec<u8> {
    let mut body = vec![magic, attributes];
    if magic == 1 {
        body.extend(record.timestamp.to_be_bytes());
    }
    for field in [&record.key, &record.value] {
        let length = field.as_ref().map_or(-1, |bytes| bytes.len() as i32);
        body.extend(length.to_be_bytes());
        body.extend(field.iter().flatten());
    }
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, &body) as u32;
    let length = body.len() as i32 + 4;
    let offset = record.offset.to_be_bytes();
    [
        &offset[..],
        &length.to_be_bytes(),
        &crc.to_be_bytes(),
        &body,
    ]
    .concat()
}

fn wrapper(magic: u8, codec: Compression, inner: &[u8], last: i64, at: (u8, i64)) -> Vec<u8> {
    let mut value = Vec::new();
    Codec::from(codec).compress(inner, &mut value).unwrap();
    if (magic, codec) == (0, Compression::Lz4) {
        // The checksum of the frame's header.
        value[6] ^= 0x55;
    }
    let outer = Written {
        offset: last,
        timestamp: at.1,
        key: None,
        value: Some(value),
    };
    message(magic, codec.id() | at.0, &outer)
}

fn entry(random: &mut Random, magic: u8, mut next: i64) -> Entry {
    let codec = CODECS[random.below(4) as usize];
    let is_single = magic < 2 && codec == Compression::None;
    let is_log_append_time = magic == 1 && random.chance(30);
    let appended = 10 * next + 5;
    let mut records = Vec::new();
    for _ in 0..if is_single { 1 } else { 1 + random.below(5) } {
        next += random.below(3) as i64 / 2;
        records.push(Written {
            offset: next,
            timestamp: match magic {
                0 => -1,
                _ if is_log_append_time => appended,
                _ => 10 * next + random.below(100) as i64,
            },
            key: random.chance(95).then(|| vec![random.below(200) as u8]),
            value: (random.chance(80)).then(|| vec![next as u8; random.below(70) as usize]),
        });
        next += 1;
    }
    let (first, last) = (records[0].offset, next - 1);
    let kind = LOG_APPEND_TIME * u8::from(is_log_append_time);
    let bytes = if magic == 2 {
        let builder = BatchBuilder::new().base_offset(Offset(first));
        let mut builder = builder.codec(codec);
        for (offset, record) in (first..).zip(&mut records) {
            record.offset = offset;
            let at = Timestamp(record.timestamp);
            builder.append(at, record.key.as_deref(), record.value.as_deref());
        }
        builder.build().unwrap().to_bytes().to_vec()
    } else if is_single {
        message(magic, kind, &records[0])
    } else {
        // Compaction may have removed the first messages of a wrapper.
        let shift = i64::from(magic) * (first - random.below(3) as i64).max(0);
        let inner = records.iter().flat_map(|record| {
            let own = Written {
                offset: record.offset - shift,
                timestamp: if is_log_append_time {
                    1
                } else {
                    record.timestamp
                },
                ..record.clone()
            };
            message(magic, 0, &own)
        });
        let max = records.iter().map(|record| record.timestamp).max().unwrap();
        wrapper(magic, codec, &inner.collect::<Vec<_>>(), last, (kind, max))
    };
    Entry {
        bytes,
        records,
        is_log_append_time,
    }
}

/// Write segments without indexes, and an empty active one.
fn write_log(dir: &Path, random: &mut Random, magics: &[u8]) -> Vec<Entry> {
    fs::create_dir_all(dir).unwrap();
    let (mut entries, mut next) = (Vec::new(), 0);
    for count in [30, 1, 25, 0] {
        let (path, mut content) = (dir.join(format!("{next:020}.log")), Vec::new());
        for _ in 0..count {
            let magic = magics[random.below(magics.len() as u64) as usize];
            let entry = entry(random, magic, next);
            next = entry.last() + 1;
            content.extend(&entry.bytes);
            entries.push(entry);
        }
        fs::write(path, content).unwrap();
    }
    entries
}

fn mixed_log(dir: &Path, seed: u64) -> (Vec<Entry>, Random) {
    let mut random = Random(seed);
    let magics: [&[u8]; 4] = [&[0, 1, 2], &[0], &[1], &[0, 1]];
    let entries = write_log(dir, &mut random, magics[seed as usize % 4]);
    (entries, random)
}

fn config() -> LogConfig {
    LogConfig {
        compact: true,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 1000,
        ..small_config()
    }
}

fn content(entries: &[Entry]) -> Vec<u8> {
    entries.iter().flat_map(|it| it.bytes.clone()).collect()
}

/// Everything from `from` on, continuing at each slice's next offset.
fn read_all(reader: &LogReader, mut from: Offset, max_bytes: u32) -> Vec<u8> {
    let mut all = Vec::new();
    loop {
        let slice = reader.read(from, END, max_bytes, true).unwrap();
        if slice.is_empty() {
            return all;
        }
        all.extend(bytes(&slice));
        from = slice.next_offset;
    }
}

fn decode(mut bytes: &[u8]) -> Vec<(BatchHeader, Vec<Written>)> {
    let mut all = Vec::new();
    while !bytes.is_empty() {
        let (header, whole, rest) = split_stored(bytes).unwrap();
        assert!(header.matches_crc(whole));
        let batch = match header.is_legacy() {
            true => LegacyBatch::parse(whole).unwrap().up_convert().unwrap(),
            false => ValidBatch::from_trusted_bytes(whole.to_vec().into()).unwrap(),
        };
        let (new, mut records) = (batch.header(), Vec::new());
        let mut reader = batch.records(1 << 20).unwrap();
        while let Some(record) = reader.next().unwrap() {
            records.push(Written {
                offset: new.base_offset().0 + i64::from(record.offset_delta),
                timestamp: new.base_timestamp().0 + record.timestamp_delta,
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
            });
        }
        all.push((header, records));
        bytes = rest;
    }
    all
}

fn records_of(bytes: &[u8]) -> Vec<Written> {
    decode(bytes).into_iter().flat_map(|it| it.1).collect()
}

fn written(entries: &[Entry]) -> Vec<Written> {
    entries.iter().flat_map(|it| it.records.clone()).collect()
}

#[test]
fn old_messages_are_recovered_and_served_whole() {
    for seed in seeds(12) {
        let dir = tempfile::tempdir().unwrap();
        let (entries, mut random) = mixed_log(dir.path(), seed);
        let mut log = open(dir.path(), config(), Opening::UNKNOWN);
        let (reader, end) = (log.reader(), log.log_end_offset().0);
        assert_eq!(end, entries.last().unwrap().last() + 1);
        assert_eq!(records_of(&content(&entries)), written(&entries));
        for from in 0..end {
            let rest = &entries[entries.partition_point(|entry| entry.last() < from)..];
            let (below, max_bytes) = (from + random.below(60) as i64, random.below(1500) as u32);
            let slice = reader.read(Offset(from), Offset(below), max_bytes, true);
            let slice = slice.unwrap();
            let found = slice.batches_via(Source::Disk, END).unwrap();
            let offsets = |it: &BatchHeader| (it.base_offset().0, it.last_offset().0);
            let found: Vec<_> = found.iter().map(|batch| offsets(&batch.header)).collect();
            let sent = &rest[..found.len()];
            let expected: Vec<_> = sent.iter().map(|it| (it.first(), it.last())).collect();
            assert_eq!((found, bytes(&slice)), (expected, content(sent)));
            assert_eq!(sent.is_empty(), rest[0].last() >= below, "{from}..{below}");
            assert!(sent.iter().all(|entry| entry.last() < below));
            assert!(sent.len() <= 1 || slice.len <= max_bytes);
            if from % 20 == 0 {
                assert_eq!(read_all(&reader, Offset(from), max_bytes), content(rest));
            }
        }
        log.close().unwrap();
        let clean = Opening {
            clean: true,
            ..Opening::UNKNOWN
        };
        let report = verify_log(&OsFs, dir.path(), &clean).unwrap();
        assert_eq!(report.findings, []);
        assert_eq!(report.records, written(&entries).len() as u64);
        let log = open(dir.path(), config(), clean);
        assert_eq!(read_all(&log.reader(), Offset(0), 700), content(&entries));
    }
}

/// Old releases of Apache Kafka indexed a wrapper by its first offset.
#[test]
fn indexes_of_old_releases_lead_to_the_right_messages() {
    for (seed, clean) in [(1, true), (1, false), (3, true), (3, false)] {
        let dir = tempfile::tempdir().unwrap();
        let (entries, _) = mixed_log(dir.path(), seed);
        open(dir.path(), config(), Opening::UNKNOWN)
            .close()
            .unwrap();
        let index = (1..30).flat_map(|at| {
            let position = content(&entries[..at]).len() as u32;
            [entries[at].first() as u32, position].map(u32::to_be_bytes)
        });
        let index: Vec<u8> = index.flatten().collect();
        fs::write(dir.path().join(format!("{:020}.index", 0)), index).unwrap();
        let opening = Opening {
            clean,
            recovery_point: Offset(entries[20].first()),
            ..Opening::UNKNOWN
        };
        let reader = open(dir.path(), config(), opening).reader();
        for from in 0..entries[30].first() {
            let rest = &entries[entries.partition_point(|entry| entry.last() < from)..];
            assert_eq!(
                read_all(&reader, Offset(from), 400),
                content(rest),
                "{from}"
            );
        }
    }
}

#[test]
fn old_messages_are_found_by_time() {
    for seed in seeds(8) {
        let dir = tempfile::tempdir().unwrap();
        let (entries, mut random) = mixed_log(dir.path(), seed);
        let reader = open(dir.path(), config(), Opening::UNKNOWN).reader();
        let (all, end) = (written(&entries), reader.log_end_offset());
        let place = |record: &Written| (record.offset, record.timestamp);
        for _ in 0..60 {
            let at = random.below(10 * end.0 as u64 + 200) as i64;
            let found = reader.offset_for_timestamp(Timestamp(at), END).unwrap();
            let expected = all.iter().find(|record| record.timestamp >= at);
            let found = found.map(|it| (it.offset.0, it.timestamp.0));
            assert_eq!(found, expected.map(place), "at {at}");
            let is_later = |it: &&Entry| it.is_log_append_time && it.records[0].timestamp > at;
            let due = reader.appended_until(Timestamp(at), Offset(0), end, Source::Disk);
            let expected = entries.iter().find(is_later).map_or(end.0, Entry::first);
            assert_eq!(due.unwrap().end.0, expected, "at {at}");
        }
        let latest = all.iter().rev().max_by_key(|record| record.timestamp);
        let found = reader.max_timestamp_offset(END).unwrap();
        assert_eq!(
            found.map(|it| (it.offset.0, it.timestamp.0)),
            latest.filter(|it| it.timestamp >= 0).map(place)
        );
    }
}

#[test]
fn a_follower_copies_old_messages_and_truncates_them() {
    for seed in seeds(8) {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (entries, mut random) = mixed_log(one.path(), seed);
        let leader = open(one.path(), config(), Opening::UNKNOWN).reader();
        let config = LogConfig {
            segment_bytes: 900,
            ..config()
        };
        let mut follower = open(two.path(), config.clone(), Opening::UNKNOWN);
        for _ in 0..3 {
            while follower.log_end_offset() < leader.log_end_offset() {
                let slice = leader.read(follower.log_end_offset(), END, 3000, true);
                let mut response = bytes(&slice.unwrap());
                let first = split_stored(&response).unwrap().1.len();
                response.truncate(first.max(random.below(2000) as usize));
                let appended = follower.append_as_follower(&response, LeaderEpoch(3), NOW);
                assert!(appended.unwrap() >= first);
            }
            // No segment begins within a wrapper.
            for segment in follower.segment_metas().unwrap().iter().skip(1) {
                let base = segment.base_offset.0;
                assert!(
                    entries
                        .iter()
                        .all(|it| base <= it.first() || it.last() < base)
                );
            }
            drop(follower);
            follower = open(two.path(), config.clone(), Opening::UNKNOWN);
            assert_eq!(
                read_all(&follower.reader(), Offset(0), 500),
                content(&entries)
            );
            let kept = &entries[..1 + random.below(entries.len() as u64) as usize];
            let to = Offset(kept.last().unwrap().last() + 1);
            follower.truncate_to(to, NOW).unwrap();
            assert_eq!(read_all(&follower.reader(), Offset(0), 500), content(kept));
        }
    }
}

#[test]
fn a_follower_refuses_a_damaged_message_and_forgets_its_epochs_at_a_valid_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), config(), Opening::UNKNOWN);
    append(&mut log, batch(&mut Random(1), 1, 10, 0));
    let old = entry(&mut Random(1), 1, 1).bytes;
    for at in 12..old.len() {
        let mut damaged = old.clone();
        damaged[at] ^= 1;
        let refused = log.append_as_follower(&damaged, LeaderEpoch(3), NOW);
        assert!(matches!(refused, Err(AppendError::CorruptBatch { .. })));
    }
    assert!(log.epochs().latest().is_some());
    log.append_as_follower(&old, LeaderEpoch(3), NOW).unwrap();
    assert_eq!(log.epochs().latest(), None);
    log.close().unwrap();
    let report = verify_log(&OsFs, dir.path(), &Opening::UNKNOWN).unwrap();
    assert_eq!(report.findings, []);
}

#[test]
fn retention_by_size_keeps_whole_wrappers() {
    let dir = tempfile::tempdir().unwrap();
    let (entries, _) = mixed_log(dir.path(), 3);
    let reader = open(dir.path(), config(), Opening::UNKNOWN).reader();
    for (index, entry) in entries.iter().enumerate() {
        let bytes = content(&entries[index..]).len() as i64;
        let expiry = reader.expired(&Retention { ms: -1, bytes }, END, NOW);
        assert_eq!(expiry.unwrap().start.0, entry.first());
    }
}

fn manager(dirs: &[&Path]) -> LogManager {
    start_with(dirs, &|_, id| Disposition::Open(config(), id)).0
}

fn clean(manager: &LogManager, now: Timestamp) -> Vec<u8> {
    let limits = CleanerLimits {
        map_bytes: 1 << 20,
        map_load_factor: 0.9,
        io_buffer_bytes: 300,
        max_content: 1 << 20,
    };
    let (cleaner, log) = (LogCleaner::new(manager), manager.get(&tp("t", 0)).unwrap());
    let target = cleaner.next([(Arc::clone(&log), END)].into_iter(), now);
    let cleaned = cleaner.clean(manager, &target.unwrap(), &limits, now, &|_| true);
    cleaned.unwrap();
    read_all(log.reader(), log.reader().log_start_offset(), 900)
}

/// The last record of each key.
fn latest(records: Vec<Written>) -> Vec<Written> {
    let keyed = records
        .into_iter()
        .filter_map(|it| Some((it.key.clone()?, it)));
    let mut latest: Vec<_> = keyed.collect::<BTreeMap<_, _>>().into_values().collect();
    latest.sort_by_key(|record| record.offset);
    latest
}

fn set_modified(path: &Path, ms: u64) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.set_modified(UNIX_EPOCH + Duration::from_millis(ms))
        .unwrap();
}

#[test]
fn compaction_converts_what_it_keeps() {
    for seed in seeds(8) {
        let dir = tempfile::tempdir().unwrap();
        let (entries, _) = mixed_log(&dir.path().join("t-0"), seed);
        let cleaned = clean(&manager(&[dir.path()]), NOW);
        assert_eq!(records_of(&cleaned), latest(written(&entries)));
        for (header, records) in decode(&cleaned).iter().filter(|it| !it.1.is_empty()) {
            let origin = entries.iter().find(|it| it.last() >= records[0].offset);
            let origin = BatchHeader::read_stored(&origin.unwrap().bytes).unwrap();
            let kind = |it: &BatchHeader| (it.codec_id(), it.is_log_append_time());
            assert_eq!((header.magic(), kind(header)), (2, kind(&origin)));
            let has_tombstone = records.iter().any(|record| record.value.is_none());
            let horizon = header.has_delete_horizon().then(|| header.base_timestamp());
            assert_eq!(horizon, has_tombstone.then_some(Timestamp(NOW.0 + 1000)));
        }
        let report = verify_log(&OsFs, &dir.path().join("t-0"), &Opening::UNKNOWN).unwrap();
        assert!(
            report
                .findings
                .iter()
                .all(|it| it.severity == Severity::Warning)
        );
        let again = manager(&[dir.path()]).get(&tp("t", 0)).unwrap();
        assert_eq!(read_all(again.reader(), Offset(0), 900), cleaned);
    }
}

#[test]
fn old_tombstones_expire_by_the_times_of_the_clean_segments() {
    for (age, is_expired) in [(999, false), (1000, true)] {
        let dir = tempfile::tempdir().unwrap();
        let (entries, _) = mixed_log(&dir.path().join("t-0"), 3);
        let [second, third] = [29, 30].map(|index| entries[index].last() + 1);
        let segment = |base: i64| dir.path().join(format!("t-0/{base:020}.log"));
        set_modified(&segment(0), 5000);
        set_modified(&segment(second), 5000 + age);
        let checkpoint = format!("0\n1\nt 0 {third}\n");
        fs::write(dir.path().join("cleaner-offset-checkpoint"), checkpoint).unwrap();
        let found = records_of(&clean(&manager(&[dir.path()]), NOW));
        let is_old_tombstone = |it: &Written| it.offset < second && it.value.is_none();
        assert_eq!(found.iter().any(is_old_tombstone), !is_expired);
    }
}

#[test]
fn records_without_timestamps_expire_by_the_time_of_their_file_after_a_move_and_a_compaction() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (entries, _) = mixed_log(&one.path().join("t-0"), 1);
    for file in fs::read_dir(one.path().join("t-0")).unwrap() {
        set_modified(&file.unwrap().path(), 5000);
    }
    let manager = manager(&[one.path(), two.path()]);
    let log = manager.get(&tp("t", 0)).unwrap();
    manager.begin_move(&log, 1).unwrap();
    let future = manager.future_logs().remove(0);
    let moved = manager.move_log(&future, NOW, &|_| Ok(()), &|_| Ok(()));
    assert!(moved.unwrap());
    assert_eq!(read_all(log.reader(), Offset(0), 900), content(&entries));
    clean(&manager, NOW);
    let policy = Retention { ms: 100, bytes: -1 };
    let start = |now| {
        log.reader()
            .expired(&policy, END, Timestamp(now))
            .unwrap()
            .start
    };
    assert_eq!(start(5100), Offset(0));
    assert_eq!(start(5102), log.reader().log_end_offset());
}

#[test]
fn the_compaction_lag_of_records_without_timestamps_counts_from_the_time_of_their_file() {
    let dir = tempfile::tempdir().unwrap();
    mixed_log(&dir.path().join("t-0"), 1);
    for file in fs::read_dir(dir.path().join("t-0")).unwrap() {
        set_modified(&file.unwrap().path(), 5000);
    }
    let manager = manager(&[dir.path()]);
    let log = manager.get(&tp("t", 0)).unwrap();
    log.lock().set_config(LogConfig {
        min_compaction_lag_ms: 100,
        ..config()
    });
    let is_due = |now| {
        let logs = [(Arc::clone(&log), END)].into_iter();
        LogCleaner::new(&manager)
            .next(logs, Timestamp(now))
            .is_some()
    };
    assert_eq!([5099, 5100].map(is_due), [false, true]);
}

#[test]
fn a_follower_that_began_within_a_wrapper_compacts_it() {
    let dir = tempfile::tempdir().unwrap();
    let records = [5, 6, 7].map(|offset| Written {
        offset,
        timestamp: -1,
        key: Some(vec![offset as u8]),
        value: Some(Vec::new()),
    });
    let inner: Vec<u8> = records.iter().flat_map(|it| message(0, 0, it)).collect();
    let manager = manager(&[dir.path()]);
    let log = manager.create(&tp("t", 0), None, config(), NOW).unwrap();
    manager.truncate_fully(&log, Offset(6), NOW).unwrap();
    let wrapper = wrapper(0, Compression::Gzip, &inner, 7, (0, -1));
    let appended = log.lock().append_as_follower(&wrapper, LeaderEpoch(0), NOW);
    assert_eq!(appended.unwrap(), wrapper.len());
    log.lock().roll(NOW).unwrap();
    assert_eq!(records_of(&clean(&manager, NOW)), records[1..]);
}

#[test]
fn malformed_wrappers_are_errors() {
    let at = |offset| Written {
        offset,
        timestamp: 7,
        key: None,
        value: None,
    };
    let one = message(1, 0, &at(1));
    let gzip = |magic, inner: &[u8], last| wrapper(magic, Compression::Gzip, inner, last, (0, 7));
    for (bytes, reason) in [
        (gzip(1, &[], 9), "not a whole message"),
        (gzip(1, &one[..30], 9), "not a whole message"),
        (gzip(1, &[&one[..], &one].concat(), 9), "out of order"),
        (gzip(1, &one, 0), "above its wrapper's"),
        (gzip(0, &one, 1 << 40), "too far below"),
        (gzip(1, &gzip(1, &one, 1), 9), "a wrapper in a wrapper"),
        (message(1, 1, &at(9)), "has no value"),
        (wrapper(1, Compression::Zstd, &one, 9, (0, 7)), "codec 4"),
    ] {
        let error = LegacyBatch::parse(&bytes).unwrap_err().to_string();
        assert!(error.contains(reason), "{error} instead of {reason}");
    }
    // The cleaner of Kafka 0.10.0 wrote messages of v1 into wrappers of v0.
    assert_eq!(records_of(&gzip(0, &one, 1)), [at(1)]);
    let mut random = Random(1);
    for round in 0..3000 {
        let mut bytes = entry(&mut random, (round % 2) as u8, 100).bytes;
        let at = random.below(bytes.len() as u64) as usize;
        bytes[at] = random.bits() as u8;
        if let Ok(message) = LegacyBatch::parse(&bytes) {
            let count = message.up_convert().unwrap().header().records_count();
            assert_eq!(count, message.header().records_count());
        }
    }
}
