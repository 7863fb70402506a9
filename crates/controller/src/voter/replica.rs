//! The state machine of a voter: applies committed entries to the metadata log and the image.
//!
//! A snapshot of Raft is Kafka's `.checkpoint` file. That does not say who leads its last epoch, so the name that Raft
//! knows it by is that of the file, a dot, and the id of that node or -1.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ottla_config::BrokerConfig;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{MetadataImage, ReplayError};
use ottla_metadata::loader::MetadataLoader;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::quorum_state::{QuorumState, REPLACED};
use ottla_metadata::raft_batch::Content;
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::record::control::ControlRecord;
use ottla_metadata::restore;
use ottla_metadata::snapshot::SnapshotId;
use ottla_metadata::snapshot::download::SnapshotDownload;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_quorum::{Founded, KafkaLog, Origin, SnapshotWriter, StateMachine};
use ottla_runtime::clock::Clock;
use ottla_storage::fs::{EntryKind, File, Fs, OpenMode, read_up_to};
use ottla_storage::inspect::FileKind;
use ottla_storage::kafka_barrier::KafkaBarrier;
use ottla_storage::lock::lock;
use tokio::sync::watch;

use super::applied::Applied;
use super::counters::VoterCounters;
use super::entry::{Entry, LogEnd};
use super::quorum_recovery::revert_uncommitted;
use super::voter_state::{Recovery, VoterState};
use crate::raft_log::MetadataLogConfig;
use crate::raft_log::voter_log::{VoterLog, io_error, kind_of};

/// The answer to an entry that has taken effect. One that was skipped gets none.
pub(super) const APPLIED: &[u8] = &[1];
/// Number of entries whose offsets are remembered, to tell how far another voter is.
const MAX_POSITIONS: usize = 8192;
/// Bytes of a snapshot that are copied at a time.
const PIECE_LEN: usize = 1 << 20;

/// The data directories of a voter, which are formatted only when it gets a cluster.
pub trait DataDirectories: Send {
    /// The cluster that they are formatted for.
    fn cluster_id(&self) -> Option<String>;

    /// See [`StateMachine::kafka_log`].
    fn kafka_log(&self) -> Option<KafkaLog> {
        None
    }

    /// See [`StateMachine::take_over`].
    fn take_over(&mut self, _epoch: u32) -> io::Result<()> {
        Ok(())
    }

    /// Format those that are new, write the first records unless there are some, and then a snapshot.
    fn found(&mut self) -> io::Result<(String, SnapshotId)>;

    /// Format those that are new for this cluster.
    fn join(&mut self, cluster_id: &str) -> io::Result<()>;
}

/// What a replica needs.
pub struct Dependencies {
    pub fs: Arc<dyn Fs>,
    /// The directory of the metadata log.
    pub dir: PathBuf,
    pub limits: MetadataLogConfig,
    pub config: Arc<BrokerConfig>,
    pub clock: Arc<dyn Clock>,
    /// Those of the controller. Raft waits for them, so they must be quick.
    pub publishers: Vec<Arc<dyn MetadataPublisher>>,
}

/// This voter's copy of the metadata.
pub struct Replica {
    with: Dependencies,
    /// Has the image of [`Self::applied`].
    pub cache: Arc<MetadataCache>,
    pub counters: Arc<VoterCounters>,
    /// Never goes back, even if an older snapshot is loaded after a full disk.
    applied: watch::Sender<Option<Arc<Applied>>>,
    loaded: Mutex<Option<Loaded>>,
    /// The last entries, oldest first.
    positions: Mutex<VecDeque<Position>>,
    /// Held while a snapshot is written: one of the leader can have the same name.
    writing: Mutex<()>,
    is_recovered: AtomicBool,
    recovery: Mutex<Option<PendingRecovery>>,
}

/// A recovery that waits for its claim.
#[derive(Clone)]
struct PendingRecovery {
    found: Recovery,
    /// The metadata before the last entry, if that one is not known to be committed. A controller decides only on what is
    /// committed, so all earlier entries are.
    committed: Option<Arc<MetadataImage>>,
}

struct Loaded {
    log: VoterLog,
    loader: MetadataLoader,
    leader: Option<BrokerId>,
}

/// Where an entry begins in the metadata log.
#[derive(Clone, Copy)]
struct Position {
    index: u64,
    offset: Offset,
    applied_at: Timestamp,
}

impl Replica {
    pub fn new(with: Dependencies) -> Arc<Self> {
        let empty = Arc::new(MetadataImage::new(&with.config));
        Arc::new(Self {
            cache: Arc::new(MetadataCache::new(empty)),
            counters: Arc::default(),
            applied: watch::Sender::new(None),
            loaded: Mutex::default(),
            positions: Mutex::default(),
            writing: Mutex::default(),
            is_recovered: AtomicBool::new(false),
            recovery: Mutex::default(),
            with,
        })
    }

    /// The state machine for the quorum.
    pub fn machine(self: &Arc<Self>, dirs: Box<dyn DataDirectories>) -> Box<dyn StateMachine> {
        let replica = Arc::clone(self);
        Box::new(Machine { replica, dirs })
    }

    /// The latest state; `None` until a snapshot is loaded.
    pub fn applied(&self) -> Option<Arc<Applied>> {
        self.applied.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<Applied>>> {
        self.applied.subscribe()
    }

    /// For a voter that has the entries up to `index`: the end of its metadata log, and if it lacks records, since when.
    /// `None` if it is further behind than is remembered.
    pub fn progress_at(&self, index: u64) -> Option<(Offset, Option<Timestamp>)> {
        let end = self.applied()?.end.offset;
        let positions = lock(&self.positions);
        let lacking = positions.partition_point(|position| position.index <= index);
        match positions.get(lacking) {
            None => Some((end, None)),
            Some(next) if lacking > 0 || next.index == index + 1 => {
                Some((next.offset, Some(next.applied_at)))
            }
            Some(_) => None,
        }
    }

    /// Whether `quorum-state` has the mark of `ottla quorum recover`.
    pub(super) fn is_recovered(&self) -> bool {
        self.is_recovered.load(Ordering::Relaxed)
    }

    /// Whether the next claim has to make up for a recovery, in a log that has reached `epoch`.
    pub(super) fn awaits_recovery(&self, epoch: LeaderEpoch) -> bool {
        if self.recovery().is_some_and(|it| it.found.is_claimed(epoch)) {
            self.complete_recovery();
        }
        self.is_recovered()
    }

    /// The records of that claim.
    pub(super) fn recovery_records(
        &self,
        latest: &MetadataImage,
        now: Timestamp,
    ) -> Result<Vec<MetadataRecord>, ReplayError> {
        let own = self.with.config.node_id();
        let recovery = self.recovery();
        let committed = recovery.as_ref().and_then(|it| it.committed.as_deref());
        let mut records = committed.map_or_else(Vec::new, |it| revert_uncommitted(it, latest, own));
        let mut image = latest.clone();
        for record in &records {
            image.replay(record)?;
        }
        if recovery.is_some_and(|it| it.found.is_restore) {
            records.extend(restore::records_of_cluster(&image, own, now));
        } else {
            records.extend(restore::records(&image, own, now));
        }
        Ok(records)
    }

    /// Earlier releases have saved no details of a recovery.
    fn recovery(&self) -> Option<PendingRecovery> {
        lock(&self.recovery).clone()
    }

    /// Such a claim is committed. If the file keeps its mark, the next claim sees that by the epoch.
    pub(super) fn complete_recovery(&self) {
        self.is_recovered.store(false, Ordering::Relaxed);
        *lock(&self.recovery) = None;
        if let Err(error) = self.save(None) {
            ottla_runtime::warn!(%error, "cannot write quorum-state");
        }
    }

    /// Close the log after the quorum has stopped.
    pub fn close(&self) -> io::Result<()> {
        let Some(Loaded { log, leader, .. }) = lock(&self.loaded).take() else {
            return Ok(());
        };
        let last_leader = leader.filter(|_| !log.is_replaying());
        log.close()?;
        self.save(last_leader)
    }

    fn save(&self, last_leader: Option<BrokerId>) -> io::Result<()> {
        let state = VoterState {
            last_leader,
            is_recovered: self.is_recovered(),
        };
        let recovery = self.recovery().map(|pending| pending.found);
        state.write_with(recovery, &*self.with.fs, &self.with.dir)
    }

    fn load(&self, id: SnapshotId, leader: Option<BrokerId>) -> io::Result<()> {
        let Dependencies { fs, dir, .. } = &self.with;
        let (_writing, mut loaded) = (lock(&self.writing), lock(&self.loaded));
        *loaded = None;
        let saved = VoterState::read(&**fs, dir)?;
        if saved.is_none_or(|saved| saved.last_leader.is_some())
            || !KafkaBarrier::Voter.is_in(&**fs, dir)?
        {
            self.save(None)?;
        }
        let mut loader = MetadataLoader::new(Arc::new(MetadataImage::new(&self.with.config)));
        let (of_log, now) = ((&**dir, self.with.limits), self.with.clock.now());
        let mut replay = |replayed| loader.apply(&replayed).map_err(io::Error::other);
        let log = VoterLog::open(Arc::clone(fs), of_log, id, now, &mut replay)?;
        loader.publish();
        lock(&self.positions).clear();
        let new = Loaded {
            log,
            loader,
            leader,
        };
        self.publish(loaded.insert(new), None);
        Ok(())
    }

    fn apply(&self, index: u64, entry: Bytes) -> io::Result<Bytes> {
        let entry = Entry::decode(entry).map_err(io::Error::other)?;
        let mut guard = lock(&self.loaded);
        // After an error nothing is loaded.
        let mut loaded = guard.take().ok_or_else(not_loaded)?;
        let (epoch, offset) = loaded.log.end();
        if entry.expected != (LogEnd { epoch, offset }) {
            *guard = Some(loaded);
            return Ok(Bytes::new());
        }
        if let Some(pending) = &mut *lock(&self.recovery)
            && offset >= pending.found.committed_end
        {
            pending.committed = Some(Arc::clone(loaded.loader.pending().previous()));
        }
        let applied_at = self.with.clock.now();
        for (batch, content) in entry.batches {
            let header = *batch.header();
            loaded.log.append(batch, &content, applied_at)?;
            match content {
                Content::Control(records) => {
                    if let Some(ControlRecord::LeaderChange(change)) = records.first() {
                        loaded.leader = Some(change.leader_id);
                    }
                }
                Content::Metadata(records) => {
                    let applied = loaded.loader.apply_batch(&header, records);
                    applied.map_err(io::Error::other)?;
                }
            }
        }
        loaded.log.announce();
        let mut positions = lock(&self.positions);
        if positions.len() == MAX_POSITIONS {
            positions.pop_front();
        }
        positions.push_back(Position {
            index,
            offset,
            applied_at,
        });
        drop(positions);
        let delta = loaded.loader.publish().map(|(delta, _)| delta);
        self.publish(guard.insert(loaded), delta);
        Ok(Bytes::from_static(APPLIED))
    }

    fn publish(&self, loaded: &Loaded, delta: Option<MetadataDelta>) {
        let (epoch, offset) = loaded.log.end();
        if self.applied().is_some_and(|old| old.end.offset > offset) {
            return;
        }
        let (kraft_version, voters) = loaded.log.quorum();
        let applied = Applied {
            image: Arc::clone(loaded.loader.pending().previous()),
            delta,
            end: LogEnd { epoch, offset },
            leader: loaded.leader,
            kraft_version,
            voters: voters.to_vec(),
            state: loaded.log.state(),
            is_replaying: loaded.log.is_replaying(),
            log: loaded.log.committed(),
        };
        if let Some(delta) = applied.since(&self.cache.image()) {
            let publishers = self.with.publishers.iter();
            publishers.for_each(|publisher| publisher.publish(&delta, &applied.image));
            self.cache.store(Arc::clone(&applied.image));
        }
        self.applied.send_replace(Some(Arc::new(applied)));
    }
}

fn not_loaded() -> io::Error {
    io::Error::other("no snapshot of the metadata is loaded")
}

/// The replica as the quorum sees it.
struct Machine {
    replica: Arc<Replica>,
    dirs: Box<dyn DataDirectories>,
}

impl StateMachine for Machine {
    fn origin(&mut self) -> io::Result<Origin> {
        let Dependencies { fs, dir, .. } = &self.replica.with;
        let is_recovered = VoterState::read(&**fs, dir)?.is_some_and(|it| it.is_recovered);
        (self.replica.is_recovered).store(is_recovered, Ordering::Relaxed);
        *lock(&self.replica.recovery) = Recovery::read(&**fs, dir)?.map(|found| PendingRecovery {
            found,
            committed: None,
        });
        Ok(match self.dirs.cluster_id() {
            None => Origin::Empty,
            Some(id) if has_records(&**fs, dir)? => Origin::Metadata(id),
            Some(id) => Origin::Formatted(id),
        })
    }

    fn kafka_log(&self) -> Option<KafkaLog> {
        self.dirs.kafka_log()
    }

    fn take_over(&mut self, epoch: u32) -> io::Result<()> {
        self.dirs.take_over(epoch)
    }

    fn found(&mut self) -> io::Result<Founded> {
        let (cluster_id, id) = self.dirs.found()?;
        self.replica.save(None)?;
        Ok(Founded {
            cluster_id,
            snapshot: snapshot_name(id, None),
        })
    }

    fn join(&mut self, cluster_id: &str) -> io::Result<()> {
        let Dependencies { fs, dir, clock, .. } = &self.replica.with;
        self.dirs.join(cluster_id)?;
        if let Some(kept) = set_aside(&**fs, dir, clock.now())? {
            let kept = kept.display();
            ottla_runtime::warn!(
                "copying the metadata from the leader; what this node had is kept in {kept}"
            );
        }
        (self.replica.is_recovered).store(false, Ordering::Relaxed);
        *lock(&self.replica.recovery) = None;
        self.replica.save(None)
    }

    fn load_snapshot(&mut self, name: &str) -> io::Result<()> {
        let (id, leader) = parse_name(name)?;
        self.replica.load(id, leader)
    }

    fn apply(&mut self, index: u64, entry: Bytes) -> io::Result<Bytes> {
        self.replica.apply(index, entry)
    }

    fn begin_snapshot(&mut self) -> io::Result<SnapshotWriter> {
        let replica = Arc::clone(&self.replica);
        let mut loaded = lock(&self.replica.loaded);
        let loaded = loaded.as_mut().ok_or_else(not_loaded)?;
        let plan = loaded.log.plan_snapshot()?;
        let (image, name) = (
            loaded.loader.latest().clone(),
            snapshot_name(plan.id, loaded.leader),
        );
        Ok(Box::new(move || {
            let _writing = lock(&replica.writing);
            plan.write(image.to_records(), replica.with.clock.now())?;
            Ok(name)
        }))
    }

    fn open_snapshot(&mut self, name: &str) -> io::Result<Arc<dyn File>> {
        let Dependencies { fs, dir, .. } = &self.replica.with;
        fs.open(&dir.join(parse_name(name)?.0.file_name()), OpenMode::Read)
    }

    fn store_snapshot(&mut self, name: &str, content: &dyn File) -> io::Result<()> {
        let Dependencies { fs, dir, .. } = &self.replica.with;
        let _writing = lock(&self.replica.writing);
        let copy = SnapshotDownload::create(Arc::clone(fs), dir, parse_name(name)?.0);
        let mut copy = copy.map_err(|error| io_error(error.into()))?;
        let mut piece = vec![0; PIECE_LEN];
        while let len @ 1.. = read_up_to(content, &mut piece, copy.position())? {
            let copied = copy.append(&piece[..len]);
            copied.map_err(|error| io_error(error.into()))?;
        }
        let finished = copy.finish().map(drop);
        finished.map_err(|error| io::Error::new(kind_of(&error), error))
    }

    fn release_before(&mut self, name: &str) -> io::Result<()> {
        let mut loaded = lock(&self.replica.loaded);
        let log = &mut loaded.as_mut().ok_or_else(not_loaded)?.log;
        log.complete_snapshot(parse_name(name)?.0, self.replica.with.clock.now())
    }
}

fn snapshot_name(id: SnapshotId, leader: Option<BrokerId>) -> String {
    format!("{}.{}", id.file_name(), leader.map_or(-1, |id| id.0))
}

pub(super) fn parse_name(name: &str) -> io::Result<(SnapshotId, Option<BrokerId>)> {
    let parsed = name.rsplit_once('.').and_then(|(file, leader)| {
        let leader = BrokerId(leader.parse().ok()?);
        Some((SnapshotId::parse(file)?, (leader.0 >= 0).then_some(leader)))
    });
    parsed.ok_or_else(|| io::Error::other(format!("{name:?} names no snapshot of the metadata")))
}

/// Whether the metadata log in `dir` has more than what formatting writes.
pub fn has_records(fs: &dyn Fs, dir: &Path) -> io::Result<bool> {
    if fs.stat(dir)?.is_none() {
        return Ok(false);
    }
    for entry in fs.list(dir)? {
        let path = dir.join(&entry.name);
        let has_some = match SnapshotId::parse(&entry.name) {
            Some(id) => id != SnapshotId::BOOTSTRAP,
            None => {
                matches!(FileKind::from_path(&path), FileKind::Log(_))
                    && fs.stat(&path)?.is_some_and(|stat| stat.len > 0)
            }
        };
        if has_some {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Move the files of the metadata log in `dir`, except `quorum-state` and its barrier, to a new subdirectory. Returns that if they have
/// records; otherwise they are deleted.
pub fn set_aside(fs: &dyn Fs, dir: &Path, now: Timestamp) -> io::Result<Option<PathBuf>> {
    let kept = has_records(fs, dir)?.then(|| dir.join(format!("{REPLACED}{}", now.0)));
    if let Some(kept) = &kept {
        fs.create_dir(kept)?;
    }
    for entry in fs.list(dir)? {
        let path = dir.join(&entry.name);
        match &kept {
            _ if entry.kind != EntryKind::File || QuorumState::is_mark(dir, &path) => {}
            Some(kept) => fs.rename(&path, &kept.join(&entry.name))?,
            None => fs.remove_file(&path)?,
        }
    }
    kept.iter().try_for_each(|kept| fs.sync_dir(kept))?;
    fs.sync_dir(dir)?;
    Ok(kept)
}
