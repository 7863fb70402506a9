//! Opens the metadata log and replays it, the latest snapshot first and then the log after it, before this node becomes
//! leader again.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use ottla_metadata::loader::Replayed;
use ottla_metadata::quorum::{Identity, Quorum};
use ottla_metadata::quorum_state::QuorumState;
use ottla_metadata::raft_batch;
use ottla_metadata::raft_batch::{Content, LogState};
use ottla_metadata::record::control::ControlRecord;
use ottla_metadata::snapshot::{SnapshotId, SnapshotReader};
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicId};
use ottla_protocol::record::batch::{BatchHeader, HEADER_LEN};
use ottla_storage::{Fs, Log, LogConfig, LogReader, Opening};
use tokio::sync::watch;

use super::committed::{Committed, read_slice};
use super::{MetadataLog, MetadataLogConfig, MetadataLogError, SnapshotMeta, remove};

/// Bytes per read; a larger batch is read whole.
const READ_BYTES: u32 = 1024 * 1024;

/// The metadata log as found at startup. Iterate over its records, oldest first, then call [`Self::lead`]. Records of
/// metadata transactions are returned like any others; a transaction that is still open at the end was never committed.
pub struct LogReplay {
    pub(super) identity: Identity,
    pub(super) log: MetadataLog,
    pub(super) reader: Arc<LogReader>,
    snapshot: Option<(SnapshotId, SnapshotReader)>,
    pub(super) next_offset: Offset,
    /// Where to stop reading.
    pub(super) end_offset: Offset,
    decoded: VecDeque<Replayed>,
    failed: bool,
}

/// The snapshots that are found at startup.
struct Snapshots {
    all: BTreeMap<SnapshotId, SnapshotMeta>,
    latest: Option<(SnapshotId, SnapshotReader)>,
    /// The voters according to the latest snapshot.
    quorum: Quorum,
}

impl Snapshots {
    /// Open the snapshots `ids`, and remove those that end before the log starts.
    fn open(
        fs: &dyn Fs,
        dir: &Path,
        ids: &[SnapshotId],
        log_start: Offset,
    ) -> Result<Self, MetadataLogError> {
        let latest = ids.iter().max().copied();
        let mut snapshots = BTreeMap::new();
        let mut quorum = Quorum::default();
        let mut snapshot = None;
        for &id in ids {
            let path = dir.join(id.file_name());
            if id.end_offset < log_start {
                remove(fs, &path)?;
                continue;
            }
            let (content, head) = match SnapshotReader::open(fs, &path) {
                Ok(opened) => opened,
                Err(error) if latest == Some(id) => return Err(error.into()),
                Err(error) => {
                    ottla_runtime::warn!(%error, "an old metadata snapshot is corrupt, using a later one");
                    let stat = fs.stat(&path).map_err(|source| MetadataLogError::Io {
                        path: dir.to_owned(),
                        source,
                    })?;
                    let meta = stat.map(|stat| SnapshotMeta {
                        len: stat.len,
                        last_contained: stat.modified,
                    });
                    snapshots.extend(meta.map(|meta| (id, meta)));
                    continue;
                }
            };
            snapshots.insert(
                id,
                SnapshotMeta {
                    len: content.file_len(),
                    last_contained: content.last_contained_timestamp(),
                },
            );
            if latest == Some(id) {
                head.iter().for_each(|record| quorum.replay(record));
                quorum.in_log = id != SnapshotId::BOOTSTRAP;
                snapshot = Some((id, content));
            }
        }
        Ok(Self {
            all: snapshots,
            latest: snapshot,
            quorum,
        })
    }
}

impl LogReplay {
    /// Open the log in `dir`, which is created if necessary. A truncated tail is removed, and so are files of
    /// interrupted snapshots.
    ///
    /// # Errors
    /// The directory cannot be used, or the log does not match its snapshots.
    pub fn open(
        fs: Arc<dyn Fs>,
        dir: &Path,
        identity: Identity,
        config: MetadataLogConfig,
        now: Timestamp,
    ) -> Result<Self, MetadataLogError> {
        let io = |source| MetadataLogError::Io {
            path: dir.to_owned(),
            source,
        };
        fs.create_dir(dir).map_err(io)?;
        let names: Vec<_> = fs
            .list(dir)
            .map_err(io)?
            .into_iter()
            .map(|entry| entry.name)
            .collect();
        for leftover in names.iter().filter(|name| SnapshotId::is_leftover(name)) {
            remove(&*fs, &dir.join(leftover))?;
        }
        let ids = SnapshotId::among(&names, &*fs, dir);
        let latest = ids.last().copied();
        let snapshot_end = latest.map_or(Offset(0), |id| id.end_offset);

        let log_config = LogConfig {
            segment_bytes: config.segment_bytes,
            segment_ms: config.segment_ms,
            ..LogConfig::default()
        };
        let topic_id = Some(TopicId::METADATA);
        let (mut log, _) = Log::open(
            Arc::clone(&fs),
            dir,
            topic_id,
            log_config,
            Opening::UNKNOWN,
            now,
        )?;
        if log.reader().log_end_offset() < snapshot_end {
            // The directory belongs to a controller that has to continue from a snapshot, or was created by an export.
            log.truncate_fully(snapshot_end, now)?;
        }
        let reader = log.reader();
        let log_start = reader.log_start_offset();
        if log_start > snapshot_end {
            return Err(MetadataLogError::Gap {
                log_start,
                snapshot_end,
            });
        }

        let Snapshots {
            all: snapshots,
            latest: snapshot,
            quorum,
        } = Snapshots::open(&*fs, dir, &ids, log_start)?;
        let last_timestamp = snapshot.as_ref().map_or(Timestamp::NONE, |(_, content)| {
            content.last_contained_timestamp()
        });
        let end_offset = reader.log_end_offset();
        let log = MetadataLog {
            fs,
            dir: dir.to_owned(),
            config,
            log,
            snapshots,
            quorum,
            state: LogState::default(),
            epoch: latest.map_or(LeaderEpoch(0), |id| id.epoch),
            last_timestamp,
            bytes_since_snapshot: 0,
            last_snapshot_at: now,
            failed: false,
            committed: watch::Sender::new(Committed::NOTHING),
        };
        let decoded = VecDeque::new();
        Ok(Self {
            identity,
            log,
            reader,
            snapshot,
            next_offset: snapshot_end,
            end_offset,
            decoded,
            failed: false,
        })
    }

    /// Continue with the records of `snapshot`, at whose end the log starts.
    pub(super) fn restart(&mut self, id: SnapshotId, snapshot: SnapshotReader) {
        self.snapshot = Some((id, snapshot));
        self.next_offset = id.end_offset;
        self.end_offset = id.end_offset;
        self.decoded.clear();
    }

    /// Start the next epoch and become leader. Any remaining records are read first, because a log that cannot be read
    /// must not be appended to.
    ///
    /// # Errors
    /// The log cannot be read or written, or this node is not its only voter.
    pub fn lead(mut self, now: Timestamp) -> Result<MetadataLog, MetadataLogError> {
        for replayed in self.by_ref() {
            replayed?;
        }
        if self.failed {
            return Err(MetadataLogError::Failed);
        }
        let mut log = self.log;
        let state = QuorumState::read(&*log.fs, &log.dir)?;
        log.quorum
            .check_sole_voter(state.as_ref(), &self.identity)?;
        let last_epoch = self
            .reader
            .latest_epoch()
            .unwrap_or(LeaderEpoch(0))
            .max(log.epoch);
        let last_epoch = state.map_or(last_epoch, |state| state.epoch.max(last_epoch));
        log.epoch = (last_epoch.0.checked_add(1).map(LeaderEpoch))
            .ok_or(MetadataLogError::EpochsExhausted(last_epoch))?;
        let voters = (log.quorum.kraft_version == 0).then(|| vec![self.identity.node_id]);
        // A voter comes here to found a quorum, and its file may have the mark of a recovery.
        if !matches!(QuorumState::read_for_voter(&*log.fs, &log.dir), Ok(Some(_))) {
            QuorumState {
                leader: Some(self.identity.node_id),
                epoch: log.epoch,
                voters,
            }
            .write(&*log.fs, &log.dir)?;
        }

        let mut control = vec![ControlRecord::sole_leader(self.identity.node_id)];
        control.extend(log.quorum.records_for_new_epoch(&self.identity));
        log.write(vec![raft_batch::encode_control(&control, now)?], now)?;
        Ok(log)
    }

    /// Read until there is a decoded record to return; `None` at the end.
    fn advance(&mut self) -> Result<Option<Replayed>, MetadataLogError> {
        loop {
            if let Some(replayed) = self.decoded.pop_front() {
                return Ok(Some(replayed));
            }
            if let Some((id, content)) = &mut self.snapshot {
                let (offset, epoch) = (id.end_offset.plus(-1), id.epoch);
                let timestamp = content.last_contained_timestamp();
                match content.next() {
                    Some(content) => {
                        self.decode_content(content?, (epoch, timestamp), |_| offset);
                    }
                    None => self.snapshot = None,
                }
            } else if self.next_offset < self.end_offset {
                self.read_log()?;
            } else {
                return Ok(None);
            }
        }
    }

    /// The quorum at the end of the log, including the records that were not read yet.
    pub(super) fn last_quorum(&self) -> Result<Quorum, MetadataLogError> {
        let mut quorum = self.log.quorum.clone();
        let mut offset = self.next_offset;
        while offset < self.end_offset {
            let bytes = self.read_batches(offset)?;
            let mut rest = &bytes[..];
            while let Some((header, body, after)) = split_batch(rest) {
                if header.is_control() {
                    let decoded = raft_batch::decode(&header, body);
                    let failed = |reason| MetadataLogError::Batch { offset, reason };
                    if let Content::Control(records) = decoded.map_err(failed)? {
                        records.iter().for_each(|record| quorum.replay(record));
                    }
                }
                rest = after;
                offset = header.next_offset();
            }
            if bytes.is_empty() || !rest.is_empty() {
                let reason = raft_batch::DecodeBatchError::Corrupt;
                return Err(MetadataLogError::Batch { offset, reason });
            }
        }
        Ok(quorum)
    }

    fn read_batches(&self, from: Offset) -> Result<Vec<u8>, MetadataLogError> {
        let slice = self.reader.read(from, self.end_offset, READ_BYTES, true)?;
        read_slice(&slice).map_err(|source| MetadataLogError::Io {
            path: self.log.dir.clone(),
            source,
        })
    }

    fn read_log(&mut self) -> Result<(), MetadataLogError> {
        let bytes = self.read_batches(self.next_offset)?;
        let mut rest = &bytes[..];
        while let Some((header, body, after)) = split_batch(rest) {
            rest = after;
            let base = header.base_offset();
            let content =
                raft_batch::decode(&header, body).map_err(|reason| MetadataLogError::Batch {
                    offset: base,
                    reason,
                })?;
            self.log.bytes_since_snapshot += (HEADER_LEN + body.len()) as u64;
            self.log.last_timestamp = header.max_timestamp();
            self.log.quorum.in_log |= matches!(&content, Content::Control(control)
                if control.iter().any(|record| matches!(record, ControlRecord::Voters(_))));
            let (epoch, timestamp) = (header.leader_epoch(), header.max_timestamp());
            self.decode_content(content, (epoch, timestamp), |index| base.plus(index as i64));
            self.next_offset = header.next_offset();
        }
        if bytes.is_empty() || !rest.is_empty() {
            let offset = self.next_offset;
            return Err(MetadataLogError::Batch {
                offset,
                reason: raft_batch::DecodeBatchError::Corrupt,
            });
        }
        Ok(())
    }

    fn decode_content(
        &mut self,
        content: Content,
        (epoch, timestamp): (LeaderEpoch, Timestamp),
        offset_of: impl Fn(usize) -> Offset,
    ) {
        match content {
            Content::Control(control) => control
                .iter()
                .for_each(|record| self.log.quorum.replay(record)),
            Content::Metadata(records) => {
                for (index, record) in records.into_iter().enumerate() {
                    self.log.state.replay(&record);
                    self.decoded.push_back(Replayed {
                        offset: offset_of(index),
                        epoch,
                        timestamp,
                        record,
                    });
                }
            }
        }
    }
}

impl Iterator for LogReplay {
    type Item = Result<Replayed, MetadataLogError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        self.advance()
            .inspect_err(|_| self.failed = true)
            .transpose()
    }
}

/// Split off the first batch of `bytes`: header, body and the remaining bytes.
fn split_batch(bytes: &[u8]) -> Option<(BatchHeader, &[u8], &[u8])> {
    let header = BatchHeader::read(bytes)?;
    let (batch, rest) = bytes.split_at_checked(header.size()?)?;
    Some((header, &batch[HEADER_LEN..], rest))
}
