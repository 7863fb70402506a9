//! Moves the logs of partitions between data directories (KIP-113), one after the other.
//!
//! AlterReplicaLogDirs begins a move; [`PartitionManager::move_logs`] does the work, and continues what was begun before a
//! restart.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicPartition;
use ottla_storage::Piece;
use ottla_storage::log_manager::{FutureLog, PartitionLog};

use super::{PartitionManager, ReplicaDirectory};
use crate::Partition;
use crate::log_dirs::LogDirState;

/// Called after each piece of a move. It may block to limit the rate, but only while its second argument returns true: the move
/// may be ended meanwhile.
pub type PaceMove<'a> = dyn Fn(Piece, &dyn Fn() -> bool) -> io::Result<()> + 'a;

/// Has the controller record in which data directory a replica of this broker is. An error leaves open what it has recorded.
pub type AssignReplica<'a> = dyn Fn(ReplicaDirectory) -> io::Result<()> + 'a;

impl PartitionManager {
    /// Begin to move the log of a partition to the data directory `dir`. A move to another directory ends, and if the log is
    /// in `dir`, it stays there (`ReplicaManager.alterReplicaLogDirs`). A log that does not exist yet will be created
    /// in `dir`, although the result is an error.
    ///
    /// # Errors
    /// LOG_DIR_NOT_FOUND if `dir` is not one of `log.dirs`, KAFKA_STORAGE_ERROR if it or the log has failed,
    /// INVALID_REPLICA_ASSIGNMENT if it is cordoned, UNKNOWN_TOPIC_OR_PARTITION if the partition does not exist, and
    /// REPLICA_NOT_AVAILABLE if this broker has no replica or has not opened it yet. KAFKA_STORAGE_ERROR also if the disk lacks
    /// the space.
    pub fn begin_move(&self, id: &TopicPartition, dir: &Path) -> Result<(), ResponseError> {
        let is_wanted = |known: &Path| {
            std::path::absolute(known).is_ok_and(|known| known.as_os_str() == dir.as_os_str())
        };
        let mut states = self.dirs.states();
        match states.find(|(known, _)| is_wanted(known)) {
            None => return Err(ResponseError::LogDirNotFound),
            Some((_, LogDirState::Failed)) => return Err(ResponseError::KafkaStorageError),
            Some(_) => {}
        }
        let to = self.logs.dirs().position(|known| is_wanted(known.path()));
        let to = to.ok_or(ResponseError::KafkaStorageError)?;
        if self.logs.is_cordoned(to) {
            return Err(ResponseError::InvalidReplicaAssignment);
        }
        self.logs.prefer_dir(id, to);
        let topic = self.topic(&id.topic);
        let topic = topic.ok_or(ResponseError::UnknownTopicOrPartition)?;
        let partition = topic.replica(id.partition).map_err(|error| match error {
            ResponseError::NotLeaderOrFollower => ResponseError::ReplicaNotAvailable,
            error => error,
        })?;
        // The copy could be in a directory that has failed.
        if self.dirs.any_lost() && partition.log().dir_index() != to {
            return Err(ResponseError::KafkaStorageError);
        }
        if !self.has_room(partition.log(), to) {
            ottla_runtime::error!(partition = %id, dir = %dir.display(), "cannot move the partition: the disk has not enough space for it");
            return Err(ResponseError::KafkaStorageError);
        }
        self.logs.begin_move(partition.log(), to).map_err(|error| {
            ottla_runtime::error!(partition = %id, dir = %dir.display(), %error, "cannot move the partition");
            ResponseError::KafkaStorageError
        })
    }

    /// Whether a data directory has the space for what is not copied yet of a log. Moves are done one after the other, and each
    /// is checked again when it begins.
    fn has_room(&self, log: &PartitionLog, to: usize) -> bool {
        let available = self.logs.dirs().nth(to).map(|dir| dir.available());
        let Some(Ok(available)) = available else {
            return true;
        };
        let copy = self.logs.future_log(log.topic_partition());
        let copy = copy.filter(|copy| copy.dir_index() == to);
        let copied = copy.map_or(0, |copy| self.logs.stored_bytes(&copy).unwrap_or(0));
        let missing = log.reader().size().saturating_sub(copied);
        log.dir_index() == to || missing + self.dirs.space(to).reserve() <= available
    }

    /// Do all moves that were begun. If `pace` or `assign` returns an error, the next call continues.
    pub fn move_logs(&self, pace: &PaceMove<'_>, assign: &AssignReplica<'_>) {
        if !self.is_loaded() {
            return;
        }
        for future in self.logs.future_logs() {
            let id = future.topic_partition();
            let Some(topic) = self.topic(&id.topic) else {
                // While a topic is being deleted, so are its copies.
                let _guard = self.lock_updates();
                self.logs.keep_as_stray(&future);
                self.strays.find(&self.logs);
                continue;
            };
            // If the log could not be opened, the copy is kept for when it can.
            if let Ok(partition) = topic.replica(id.partition) {
                self.move_log(partition, &future, pace, assign);
            }
        }
    }

    fn move_log(
        &self,
        partition: &Partition,
        future: &Arc<FutureLog>,
        pace: &PaceMove<'_>,
        assign: &AssignReplica<'_>,
    ) {
        let space = self.dirs.space(future.dir_index());
        let is_stopped = std::cell::Cell::new(false);
        let pace = |piece| {
            if space.is_full() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            pace(piece, &|| self.logs.is_wanted(future)).inspect_err(|_| is_stopped.set(true))
        };
        if pace(Piece::Copied(0)).is_err() && is_stopped.get() {
            return;
        }
        let assign = |dir| {
            let Some(directory) = self.directory_ids().nth(dir).flatten() else {
                return Ok(());
            };
            let replica = ReplicaDirectory {
                topic_id: partition.topic_id,
                partition: partition.id.partition,
                directory,
            };
            assign(replica).inspect_err(|_| is_stopped.set(true))
        };
        let dir = self.logs.dirs().nth(future.dir_index());
        let dir = dir.map(|dir| dir.path().display().to_string());
        let moved = match self.has_room(partition.log(), future.dir_index()) {
            true => self.logs.move_log(future, self.now(), &pace, &assign),
            false => Err(io::ErrorKind::StorageFull.into()),
        };
        self.check_directories([partition.topic_id]);
        match moved {
            Ok(true) => {
                partition.set_space(Arc::clone(space));
                ottla_runtime::info!(partition = %partition.id, dir, "partition moved to another data directory");
            }
            Ok(false) => {}
            Err(_) if is_stopped.get() => {}
            Err(error) => {
                ottla_runtime::error!(partition = %partition.id, dir, %error, "cannot move the partition to another data directory: it stays where it is");
                self.logs.end_move(future);
            }
        }
    }
}
