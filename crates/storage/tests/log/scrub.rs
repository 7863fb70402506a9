//! The scrubber finds damage, and a segment is mended from other replicas.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchHeader;
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::cleaner::LogCleaner;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{OpenMode, write_all_at, write_atomically};
use ottla_storage::scrub::{
    DamageKind, Fetched, Mended, Replicas, examine, gaps_at_start, mend, scrub, suspects_at_start,
    with_missing_files,
};
use ottla_storage::{
    AbortedTransaction, Disposition, Fs, LogConfig, LogDir, LogManager, PartitionLog,
};

use crate::manager::tp;
use crate::support::{batch, batches, bytes, end_txn, os_fs, produce, read_on, small_config};

struct Replica {
    fs: Arc<dyn Fs>,
    root: PathBuf,
    manager: LogManager,
    log: Arc<PartitionLog>,
}

impl Replica {
    fn open(fs: Arc<dyn Fs>, root: &Path) -> Self {
        Self::open_with(fs, root, small_config())
    }

    fn open_with(fs: Arc<dyn Fs>, root: &Path, config: LogConfig) -> Self {
        let dirs = vec![LogDir::open(Arc::clone(&fs), root).unwrap()];
        let manager = LogManager::find(Arc::clone(&fs), dirs, 1, Timestamp(0)).unwrap();
        manager.set_replicated([tp("t", 0)].into());
        let open = |_: &_, id| Disposition::Open(config.clone(), id);
        let report = manager.load(&|_| true, &open, &|_, _| {}, Timestamp(0));
        assert!(report.failed.is_empty(), "{:?}", report.failed);
        let log = manager.create(&tp("t", 0), None, config.clone(), Timestamp(0));
        Self {
            fs,
            root: root.to_owned(),
            log: log.unwrap(),
            manager,
        }
    }

    /// A replica with transactions of three producers, which are the same for the same seed.
    fn filled(fs: Arc<dyn Fs>, root: &Path, seed: u64) -> Self {
        let replica = Self::open(fs, root);
        let (mut random, mut sequences) = (Random(seed), [0; 3]);
        let mut log = replica.log.lock();
        for _ in 0..160 {
            let producer = random.below(3) as usize;
            if random.below(4) == 0 {
                end_txn(&mut log, producer as i64, random.below(2) == 0);
            } else {
                produce(&mut log, producer as i64, sequences[producer], true).unwrap();
                sequences[producer] += 1;
            }
        }
        (0..3).for_each(|producer| end_txn(&mut log, producer, true));
        drop(log);
        replica.manager.checkpoint().unwrap();
        replica
    }

    fn simulated(seed: u64) -> Self {
        Self::filled(Arc::new(CrashFs::default()), Path::new("/data"), seed)
    }

    fn restarted(self) -> Self {
        let config = self.log.lock().config().clone();
        self.manager.close(1).unwrap();
        drop((self.manager, self.log));
        Self::open_with(self.fs, &self.root, config)
    }

    fn bases(&self) -> Vec<Offset> {
        let segments = self.log.lock().segment_metas().unwrap();
        segments.iter().map(|it| it.base_offset).collect()
    }

    fn path(&self, base: Offset, suffix: &str) -> PathBuf {
        self.root.join(format!("t-0/{:020}.{suffix}", base.0))
    }

    fn flip(&self, base: Offset, position: u64, bit: u64) {
        let file = (self.fs.open(&self.path(base, "log"), OpenMode::Write)).unwrap();
        let (mut byte, position) = ([0], position % file.len().unwrap());
        file.read_at(&mut byte, position).unwrap();
        write_all_at(&*file, &[&[byte[0] ^ 1 << bit]], position).unwrap();
        file.sync_data().unwrap();
    }

    fn remove(&self, base: Offset) {
        for suffix in ["log", "index", "timeindex", "txnindex"] {
            let _may_not_exist = self.fs.remove_file(&self.path(base, suffix));
        }
        self.fs.sync_dir(&self.root.join("t-0")).unwrap();
    }

    /// All batches, and the aborted transactions.
    fn content(&self) -> (Vec<Vec<u8>>, Vec<AbortedTransaction>) {
        let reader = self.log.reader();
        let all = read_on(reader, reader.log_start_offset(), 1000);
        let slice = reader.read(reader.log_start_offset(), Offset(i64::MAX), u32::MAX, true);
        let aborted = reader.aborted_transactions(&slice.unwrap()).unwrap();
        (all.into_iter().map(|(_, bytes)| bytes).collect(), aborted)
    }

    /// What a pass in small steps finds.
    fn suspects(&self) -> Vec<Offset> {
        let (mut next, mut suspects) = (Some(self.log.reader().log_start_offset()), Vec::new());
        while let Some(from) = next {
            let scrubbed = scrub(&self.log, from, 700).unwrap();
            suspects.extend(scrubbed.suspect);
            assert!(scrubbed.next.is_none_or(|next| next > from));
            next = scrubbed.next;
        }
        suspects
    }

    fn mend(&self, offset: Offset, others: &[&Replica]) -> Mended {
        let others = Others(others);
        mend(
            &self.manager,
            &self.log,
            offset,
            &others,
            Timestamp(10),
            &|_| true,
        )
        .unwrap()
    }

    fn heal(&self, others: &[&Replica]) {
        for _ in 0..30 {
            let Some(suspect) = self.suspects().first().copied() else {
                return;
            };
            assert_eq!(self.mend(suspect, others), Mended::Changed);
        }
        panic!("still damaged: {:?}", self.suspects());
    }
}

struct Others<'a>(&'a [&'a Replica]);

impl Replicas for Others<'_> {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn fetch(&self, replica: usize, from: Offset) -> Fetched {
        let reader = self.0[replica].log.reader();
        let Ok(slice) = reader.read(from, Offset(i64::MAX), 900, true) else {
            return Fetched::Unavailable;
        };
        Fetched::Batches {
            records: bytes(&slice),
            aborted: Vec::new(),
        }
    }
}

#[test]
fn a_leader_epoch_with_a_flipped_sign_is_mended() {
    let (damaged, intact) = (Replica::simulated(1), Replica::simulated(1));
    damaged.flip(Offset(0), 12, 7);
    damaged.heal(&[&intact]);
    assert!(damaged.content() == intact.content());
}

#[test]
fn a_raised_leader_epoch_in_the_last_batch_is_not_taken_over() {
    let (damaged, intact) = (Replica::simulated(1), Replica::simulated(1));
    let last = damaged.content().0.pop().unwrap();
    let active = damaged.log.lock().segment_metas().unwrap().pop().unwrap();
    damaged.flip(active.base_offset, active.size - last.len() as u64 + 14, 0);
    let damaged = damaged.restarted();
    let epoch = |it: &Replica| it.log.reader().latest_epoch();
    assert_eq!(epoch(&damaged), epoch(&intact));
    damaged.heal(&[&intact]);
    assert!(damaged.content() == intact.content());
}

#[test]
fn three_replicas_with_damage_in_different_places_all_become_whole() {
    for seed in seeds(150) {
        let mut random = Random(seed);
        let mut replicas: Vec<_> = (0..3).map(|_| Replica::simulated(seed)).collect();
        let (whole, bases) = (replicas[0].content(), replicas[0].bases());
        assert_eq!(replicas[0].suspects(), []);
        let first = random.below(bases.len() as u64 - 3) as usize;
        for base in &bases[first..first + 3] {
            let mut replica = replicas.remove(0);
            match random.below(4) {
                0 => {
                    replica.remove(*base);
                    assert_eq!(with_missing_files(&replica.log).unwrap(), [*base]);
                }
                1 => {
                    replica.remove(*base);
                    replica = replica.restarted();
                    assert_eq!(suspects_at_start(&replica.log).unwrap().len(), 1);
                }
                _ => replica.flip(*base, random.bits(), random.below(8)),
            }
            replicas.push(replica);
        }
        // A replica that lacks a later transaction index cannot tell which earlier records were aborted.
        for (index, replica) in replicas.iter().enumerate().rev() {
            replica.heal(&[&replicas[(index + 1) % 3], &replicas[(index + 2) % 3]]);
        }
        for replica in replicas {
            assert!(replica.content() == whole, "seed {seed}");
            assert!(replica.restarted().content() == whole, "seed {seed}");
        }
    }
}

#[test]
fn what_a_start_has_derived_from_a_damaged_log_is_corrected_by_its_repair() {
    for seed in seeds(60) {
        let (one, other) = (Replica::simulated(seed), Replica::simulated(seed));
        let (mut random, bases) = (Random(seed), one.bases());
        one.log.save_segment_list().unwrap();
        one.manager.close(1).unwrap();
        let pick = |random: &mut Random| bases[random.below(bases.len() as u64 - 1) as usize];
        // The last byte of a producer id.
        one.flip(pick(&mut random), 50, 4);
        (0..random.below(3)).for_each(|_| one.remove(pick(&mut random)));
        let Replica { fs, root, .. } = { one };
        let (dir, lost) = (root.join("t-0"), ["snapshot", "index"]);
        let lost = &lost[..=random.below(2) as usize];
        for entry in fs.list(&dir).unwrap() {
            if lost.iter().any(|suffix| entry.name.ends_with(suffix)) {
                fs.remove_file(&dir.join(entry.name)).unwrap();
            }
        }
        let mut one = Replica::open(fs, &root);
        if random.below(2) == 0 {
            // The stop saves what was derived.
            one = one.restarted();
        }
        one.heal(&[&other]);
        let check = |one: &Replica| {
            assert_eq!(one.content().1, other.content().1, "seed {seed}");
            assert!(one.content().0 == other.content().0, "seed {seed}");
            assert_eq!(one.log.lock().producers().open_transactions().count(), 0);
        };
        check(&one);
        check(&one.restarted());
    }
}

#[test]
fn a_recovery_across_a_lost_segment_leaves_the_right_transactions() {
    let config = LogConfig {
        compact: true,
        ..small_config()
    };
    for seed in seeds(60) {
        let (mut one, other) = (Replica::simulated(seed), Replica::simulated(seed));
        let (mut random, bases) = (Random(seed), one.bases());
        one.log.save_segment_list().unwrap();
        let lost = random.index(bases.len() - 1);
        one.remove(bases[lost]);
        if random.below(2) == 0 {
            let snapshot = one.path(bases[lost + 1], "snapshot");
            one.fs.remove_file(&snapshot).unwrap();
        }
        for _ in 0..=random.below(2) {
            let Replica { fs, root, .. } = { one };
            let points = root.join("recovery-point-offset-checkpoint");
            write_atomically(&*fs, &points, b"0\n1\nt 0 0\n").unwrap();
            one = Replica::open_with(fs, &root, config.clone());
            assert_eq!(gaps_at_start(&one.log).len(), 1, "seed {seed}");
        }
        one.heal(&[&other]);
        assert_eq!(one.content().1, other.content().1, "seed {seed}");
        assert!(one.content().0 == other.content().0, "seed {seed}");
        assert_eq!(one.log.lock().producers().open_transactions().count(), 0);
    }
}

#[test]
fn every_byte_of_a_batch_is_checked_on_a_real_disk() {
    let dir = tempfile::tempdir().unwrap();
    let replica = Replica::filled(os_fs(), dir.path(), 1);
    let base = replica.bases()[1];
    let sizes = batches(&std::fs::read(replica.path(base, "log")).unwrap());
    let (second, end) = (sizes[0].1.len(), sizes[0].1.len() + sizes[1].1.len());
    for position in second as u64..end as u64 {
        replica.flip(base, position, 0);
        let found = examine(&replica.manager, &replica.log, base)
            .unwrap()
            .damage;
        let [damage] = found[..] else {
            panic!("byte {position}: {found:?}")
        };
        assert_eq!(
            (damage.kind, damage.from),
            (DamageKind::Corrupt, base.plus(1))
        );
        replica.flip(base, position, 0);
    }
    assert_eq!(replica.suspects(), []);
}

#[test]
fn a_last_batch_of_a_later_format_is_not_corrupt() {
    // The base offset, the length or the last offset becomes too large, or the magic becomes 3.
    for (position, is_corrupt) in [(6, true), (9, true), (25, true), (16, false)] {
        let one = Replica::simulated(2);
        let (base, last) = (*one.bases().last().unwrap(), one.content().0.pop().unwrap());
        one.manager.close(1).unwrap();
        let size = one.fs.stat(&one.path(base, "log")).unwrap().unwrap().len;
        one.flip(base, size - last.len() as u64 + position, 0);
        let Replica { fs, root, .. } = { one };
        let dirs = vec![LogDir::open(Arc::clone(&fs), &root).unwrap()];
        let open = |_: &_, id| Disposition::Open(small_config(), id);
        let manager = LogManager::find(fs, dirs, 1, Timestamp(0)).unwrap();
        manager.set_replicated([tp("t", 0)].into());
        let report = manager.load(&|_| true, &open, &|_, _| {}, Timestamp(0));
        assert_eq!(report.failed[0].1.has_corrupt_batch(), is_corrupt);
    }
}

#[test]
fn without_a_good_copy_nothing_changes() {
    let (one, other) = (Replica::simulated(2), Replica::simulated(2));
    let base = one.bases()[1];
    one.flip(base, 70, 0);
    other.flip(base, 71, 0);
    let damaged = one.content();
    assert_eq!(one.mend(base, &[]), Mended::NoCopy);
    assert_eq!(one.mend(base, &[&other]), Mended::NoCopyYet);
    assert!(one.content() == damaged);
}

#[test]
fn a_gap_that_all_replicas_have_has_no_copy() {
    let [one, other] = [3, 3].map(|seed| {
        let replica = Replica::simulated(seed);
        replica.remove(Offset(0));
        replica.restarted()
    });
    assert_eq!(
        suspects_at_start(&one.log).unwrap(),
        BTreeSet::from([Offset(0)])
    );
    assert_eq!(one.mend(Offset(0), &[&other]), Mended::NoCopy);
}

#[test]
fn the_active_segment_and_indexes_are_mended_too() {
    let (one, other) = (Replica::simulated(4), Replica::simulated(4));
    let bases = one.bases();
    one.fs.remove_file(&one.path(bases[0], "index")).unwrap();
    one.heal(&[]);
    one.flip(*bases.last().unwrap(), 70, 3);
    one.heal(&[&other]);
    assert!(one.content() == other.content());
}

#[test]
fn only_the_records_above_the_log_start_are_needed() {
    let (one, other) = (Replica::simulated(5), Replica::simulated(5));
    for replica in [&one, &other] {
        replica.log.lock().advance_start(Offset(9)).unwrap();
    }
    one.flip(Offset(0), 70, 0);
    assert_eq!(
        examine(&one.manager, &one.log, Offset(0)).unwrap().damage,
        []
    );
    one.remove(Offset(0));
    one.heal(&[&other]);
    let aborted_batches = |replica: &Replica| {
        let (all, aborted) = replica.content();
        let is_aborted = |(header, _): &(BatchHeader, _)| {
            let offset = header.base_offset();
            aborted.iter().any(|txn| {
                txn.producer_id == header.producer_id()
                    && (txn.first_offset..txn.last_offset).contains(&offset)
            })
        };
        Vec::from_iter(batches(&all.concat()).iter().map(is_aborted))
    };
    assert!(one.content().0 == other.content().0);
    assert_eq!(aborted_batches(&one), aborted_batches(&other));
}

/// A replica of a compacted topic with one batch of one record at each of these offsets. Their timestamps are 5.
fn compacted(offsets: &[i64], delete_retention_ms: i64) -> Replica {
    compacted_in(&[offsets], delete_retention_ms)
}

/// The same with several segments.
fn compacted_in(segments: &[&[i64]], delete_retention_ms: i64) -> Replica {
    let replica = Replica::open(Arc::new(CrashFs::default()), Path::new("/data"));
    let mut log = replica.log.lock();
    log.set_config(LogConfig {
        compact: true,
        delete_retention_ms,
        ..small_config()
    });
    for offsets in segments {
        for offset in *offsets {
            let mut bytes = batch(&mut Random(1), 1, 50, 5).to_bytes().to_vec();
            bytes[..8].copy_from_slice(&offset.to_be_bytes());
            bytes[12..16].fill(0);
            (log.append_as_follower(&bytes, LeaderEpoch(0), Timestamp(5))).unwrap();
        }
        log.roll(Timestamp(5)).unwrap();
    }
    drop(log);
    replica.manager.checkpoint().unwrap();
    replica
}

#[test]
fn recovery_keeps_a_log_that_was_compacted_earlier_whichever_checkpoint_is_gone() {
    let (compacted_below_9, older) = (Some("0\n1\nt 0 9\n"), Some("0\n1\nt 0 1\n"));
    let (whole, thinned) = (&[4, 5, 6, 7, 8][..], &[4, 8][..]);
    for (points, cleaned, third, end) in [
        (None, None, whole, 10),
        (Some(""), None, whole, 10),
        (older, compacted_below_9, whole, 10),
        (older, None, thinned, 10),
        // Nothing tells of a compaction, so a power cut has left the gap.
        (older, None, whole, 3),
    ] {
        let one = compacted_in(&[&[0, 1, 2], &[3], third, &[9]], 1_000);
        one.remove(Offset(3));
        let Replica { fs, root, .. } = { one };
        for (name, text) in [("recovery-point", points), ("cleaner", cleaned)] {
            let path = root.join(format!("{name}-offset-checkpoint"));
            match text {
                Some(text) => write_atomically(&*fs, &path, text.as_bytes()).unwrap(),
                None => drop(fs.remove_file(&path)),
            }
        }
        let after = Replica::open(fs, &root);
        assert_eq!(after.log.reader().log_end_offset().0, end, "{points:?}");
    }
}

#[test]
fn a_copy_that_was_compacted_further_replaces_earlier_records_if_a_tombstone_can_be_gone() {
    for (delete_retention_ms, expected) in [(1_000, &[0, 1, 2, 4][..]), (1, &[0, 2, 4])] {
        let one = compacted_in(&[&[0, 1], &[2, 3, 4]], delete_retention_ms);
        let other = compacted(&[0, 2, 4], 1);
        let size = one.content().0[0].len() as u64;
        one.flip(Offset(2), size + 70, 0);
        one.heal(&[&other]);
        assert!(one.content() == compacted(expected, 1).content());
    }
}

#[test]
fn a_copy_that_was_compacted_less_comes_with_the_tombstones_that_are_gone_here() {
    let one = compacted_in(&[&[0, 2], &[3, 5], &[6]], 1_000);
    let less = compacted(&[0, 1, 2, 3, 4, 5, 6], 1);
    let checkpoint = one.root.join("cleaner-offset-checkpoint");
    write_atomically(&*one.fs, &checkpoint, b"0\n1\nt 0 6\n").unwrap();
    one.remove(Offset(0));
    one.heal(&[&less]);
    assert!(one.content() == less.content());
    let one = one.restarted();
    assert_eq!(LogCleaner::new(&one.manager).cleaned_up_to(&one.log), None);
}

#[test]
fn a_compacted_log_gets_back_the_segments_that_it_has_lost_during_a_stop() {
    let segments: [&[i64]; 4] = [&[0, 2], &[5, 6, 9], &[12], &[20, 21]];
    for lost in [&[0][..], &[5], &[5, 12], &[0, 20], &[]] {
        let [one, other] = [(); 2].map(|()| compacted_in(&segments, 1_000));
        one.log.save_segment_list().unwrap();
        let bases = one.bases();
        for first in lost {
            one.remove(*bases.iter().rfind(|base| base.0 <= *first).unwrap());
        }
        let one = one.restarted();
        assert_eq!(gaps_at_start(&one.log).is_empty(), lost.is_empty());
        // What is lost is remembered until it is back.
        one.log.save_segment_list().unwrap();
        let one = one.restarted();
        gaps_at_start(&one.log);
        for _ in 0..10 {
            if let Some(range) = one.log.lost_ranges().first()
                && one.mend(range.start, &[&other]) == Mended::NoCopy
            {
                one.log.forget_lost(range.clone());
            }
        }
        assert!(one.content() == other.content(), "{lost:?}");
        assert_eq!(one.suspects(), []);
    }
}

#[test]
fn the_log_start_stays_if_the_first_segment_is_lost_with_the_leader_epochs() {
    let (one, other) = (Replica::simulated(1), Replica::simulated(1));
    one.log.save_segment_list().unwrap();
    one.remove(Offset(0));
    let epochs = one.root.join("t-0/leader-epoch-checkpoint");
    one.manager.close(1).unwrap();
    drop((one.manager, one.log));
    one.fs.remove_file(&epochs).unwrap();
    let one = Replica::open(one.fs, &one.root);
    assert_eq!(one.log.reader().log_start_offset(), Offset(0));
    one.heal(&[&other]);
    assert!(one.content() == other.content());
}

/// The replica after a restart, with `cleanup.policy=delete`.
fn no_longer_compacted(replica: Replica) -> Replica {
    replica.log.lock().set_config(small_config());
    replica.restarted()
}

#[test]
fn the_gaps_of_a_log_that_was_compacted_earlier_are_no_damage() {
    let less = compacted(&Vec::from_iter(0..22), 1_000);
    for is_listed in [false, true] {
        let mut one = compacted_in(&[&[3, 5], &[6], &[9, 12], &[20, 21]], 1_000);
        if is_listed {
            // Compaction has left a gap between two segments.
            one.remove(Offset(6));
            one = one.restarted();
            one.log.save_segment_list().unwrap();
        }
        let one = no_longer_compacted(one);
        assert_eq!((gaps_at_start(&one.log), one.suspects()), (vec![], vec![]));
        assert_eq!(one.mend(Offset(0), &[&less]), Mended::NoCopy);
    }
}

#[test]
fn a_repair_does_not_reopen_a_transaction_whose_marker_was_compacted_away() {
    let [one, other] = [(); 2].map(|()| {
        let replica = Replica::open(Arc::new(CrashFs::default()), Path::new("/data"));
        let mut log = replica.log.lock();
        produce(&mut log, 1, 0, true).unwrap();
        log.roll(Timestamp(5)).unwrap();
        end_txn(&mut log, 1, true);
        for sequence in 0..2 {
            log.roll(Timestamp(5)).unwrap();
            produce(&mut log, 2, sequence, false).unwrap();
        }
        drop(log);
        replica.manager.checkpoint().unwrap();
        replica
    });
    let bases = one.bases();
    let marker = one.fs.open(&one.path(bases[1], "log"), OpenMode::Write);
    marker.unwrap().set_len(0).unwrap();
    one.fs.remove_file(&one.path(bases[2], "snapshot")).unwrap();
    let one = one.restarted();
    one.flip(bases[2], 70, 0);
    assert_eq!(one.mend(bases[2], &[&other]), Mended::Changed);
    assert_eq!(one.log.lock().producers().open_transactions().count(), 0);
}

#[test]
fn a_log_that_was_compacted_earlier_gets_back_a_lost_segment() {
    for is_listed in [false, true] {
        let [one, other] = [(); 2].map(|()| compacted_in(&[&[3, 5], &[9, 12], &[20]], 1_000));
        if is_listed {
            one.log.save_segment_list().unwrap();
        }
        one.remove(Offset(6));
        let one = no_longer_compacted(one);
        assert_eq!(one.log.lost_ranges().len(), usize::from(is_listed));
        // Neither a loss nor a doubt is forgotten.
        one.log.save_segment_list().unwrap();
        let one = one.restarted();
        one.heal(&[&other]);
        assert!(one.content() == other.content());
    }
}

#[test]
fn a_segment_that_was_compacted_earlier_is_repaired_from_a_copy_that_differs() {
    let one = no_longer_compacted(compacted_in(&[&[0, 1], &[2, 3, 4]], 1_000));
    let checkpoint = one.root.join("cleaner-offset-checkpoint");
    write_atomically(&*one.fs, &checkpoint, b"0\n1\nt 0 5\n").unwrap();
    let size = one.content().0[0].len() as u64;
    one.flip(Offset(2), size + 70, 0);
    one.heal(&[&compacted(&[0, 2, 4], 1)]);
    assert!(one.content() == compacted(&[0, 1, 2, 4], 1).content());
}

#[test]
fn a_part_of_a_gap_is_not_given_up_while_a_replica_does_not_answer() {
    let [one, other, third] = [(); 3].map(|()| Replica::simulated(9));
    let bases = one.bases();
    one.remove(bases[1]);
    one.remove(bases[2]);
    other.remove(bases[1]);
    let (one, other) = (one.restarted(), other.restarted());
    third.log.reader().withhold(vec![bases[0]..bases[3]]);
    assert_eq!(one.mend(bases[0], &[&other, &third]), Mended::NoCopyYet);
    third.log.reader().withhold(Vec::new());
    one.heal(&[&other, &third]);
    assert!(one.content() == third.content());
}

#[test]
fn the_time_at_which_a_replica_was_current_outlasts_a_restart() {
    let one = compacted(&[0], 1_000);
    for now in [1_000, 1_100, 1_199] {
        one.log.set_current_at(Timestamp(now), 100);
        one.log.save_segment_list().unwrap();
    }
    assert_eq!(one.restarted().log.current_at(), Some(Timestamp(1_100)));
}

#[test]
fn segments_that_another_program_has_compacted_away_are_not_lost() {
    let one = compacted_in(&[&[0, 2], &[5, 6], &[12]], 1_000);
    one.log.save_segment_list().unwrap();
    let (bases, size) = (one.bases(), one.content().0[0].len() as u64);
    one.remove(bases[1]);
    let first = one.fs.open(&one.path(bases[0], "log"), OpenMode::Write);
    first.unwrap().set_len(size).unwrap();
    assert_eq!(gaps_at_start(&one.restarted().log), []);
}

#[test]
fn an_empty_segment_is_lost_unless_another_program_has_compacted_it() {
    for (listed_at, checkpoint, lost) in [(0, 0, 2), (0, 3, 1), (0, 7, 0), (7, 7, 2)] {
        let compacted_to = |replica: Replica, offset: i64| {
            let path = replica.root.join("cleaner-offset-checkpoint");
            let text = format!("0\n1\nt 0 {offset}\n");
            write_atomically(&*replica.fs, &path, text.as_bytes()).unwrap();
            replica.restarted()
        };
        let one = compacted_to(compacted_in(&[&[0, 2], &[5, 6], &[12]], 1_000), listed_at);
        one.log.save_segment_list().unwrap();
        for base in &one.bases()[..2] {
            let segment = one.fs.open(&one.path(*base, "log"), OpenMode::Write);
            segment.unwrap().set_len(0).unwrap();
        }
        assert_eq!(compacted_to(one, checkpoint).log.lost_ranges().len(), lost);
    }
}

#[test]
fn a_transaction_index_that_was_removed_during_a_stop_is_written_again() {
    for others_lack_it in [false, true] {
        let [one, other] = [(); 2].map(|()| Replica::simulated(3));
        let whole = one.content();
        let without_indexes = |replica: Replica| {
            for base in replica.bases() {
                let _may_not_exist = replica.fs.remove_file(&replica.path(base, "txnindex"));
            }
            replica.restarted()
        };
        let one = without_indexes(one);
        let other = if others_lack_it {
            without_indexes(other)
        } else {
            other
        };
        // Also if each step of the scrubber reads only one batch.
        let mut steps = (0..one.log.reader().log_end_offset().0).map(Offset);
        assert!(steps.any(|from| scrub(&one.log, from, 1).unwrap().suspect.is_some()));
        one.heal(&[&other]);
        let (batches, aborted) = one.content();
        assert!(batches == whole.0 && aborted == whole.1);
    }
}

#[test]
fn a_lowered_offset_in_a_compacted_log_does_not_cost_the_batch_before_it() {
    let [one, other] = [(); 2].map(|()| compacted(&[0, 65, 66, 67], 1_000));
    let size = one.content().0[0].len() as u64;
    one.flip(Offset(0), 2 * size + 7, 6);
    one.heal(&[&other]);
    assert!(one.content() == other.content());
}

#[test]
fn a_power_cut_during_a_mend_leaves_the_old_segment_or_the_new_one() {
    let (disk, other) = (CrashFs::default(), Replica::simulated(7));
    let one = Replica::filled(Arc::new(disk.clone()), Path::new("/data"), 7);
    let bases = one.bases();
    one.remove(bases[3]);
    let one = one.restarted();
    one.flip(bases[1], 70, 0);
    let images = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&images);
    disk.observe(Box::new(move |disk| {
        let mut images = taken.lock().unwrap();
        let seed = images.len() as u64;
        images.push(disk.crash(seed, 50));
    }));
    one.heal(&[&other]);
    let images = std::mem::take(&mut *images.lock().unwrap());
    assert!(images.len() > 20);
    for (step, image) in images.into_iter().enumerate() {
        let after = Replica::open(Arc::new(image), Path::new("/data"));
        after.heal(&[&other]);
        assert!(after.content() == other.content(), "step {step}");
    }
}

#[test]
fn reads_stop_before_withheld_offsets() {
    let replica = Replica::simulated(8);
    let reader = replica.log.reader();
    let read = |from| reader.read(Offset(from), Offset(i64::MAX), u32::MAX, true);
    reader.withhold(vec![Offset(5)..Offset(8)]);
    assert_eq!(read(0).unwrap().next_offset, Offset(5));
    assert!(read(7).is_err() && read(8).is_ok());
    reader.withhold(Vec::new());
    assert_eq!(read(0).unwrap().next_offset, reader.log_end_offset());
}
