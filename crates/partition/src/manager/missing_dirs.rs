//! Replicas whose logs may be in a data directory that is missing (`directory_history.rs`).
//!
//! The disk may only not be mounted, so an empty log must not take the place of the only good copy. Such a replica stays
//! offline until one of these happens:
//!
//! - Another replica leads, which shows that it has the records. This one is then copied from it.
//! - The broker starts with the directory again.
//! - An operator gives the directory up.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_metadata::record::is_directory_id;
use ottla_protocol::declared::ottla_missing_dirs::WaitingReplica;
use ottla_protocol::ids::{BrokerId, TopicId, TopicPartition};
use ottla_storage::lock::lock;
use ottla_storage::log_dir::LogDir;
use ottla_storage::log_manager::LogManager;
use ottla_telemetry::events::words::{counted, listed};
use ottla_telemetry::problem::{Kind, Problem, Subject};
use uuid::Uuid;

use super::PartitionManager;
use crate::directory_history::{DirectoryHistory, OpenDir};
use crate::offline::Cause;

#[derive(Debug, Default)]
pub(super) struct MissingDirs {
    pub(super) history: DirectoryHistory,
    /// The directories in which the metadata had replicas of this broker at the start.
    named: BTreeSet<Uuid>,
    waiting: Mutex<BTreeSet<TopicPartition>>,
    /// Directories are missing, and have not been given up.
    is_pending: AtomicBool,
}

impl MissingDirs {
    /// Whether a replica waits for a missing directory.
    pub(super) fn is_awaited_by(&self, id: &TopicPartition) -> bool {
        lock(&self.waiting).contains(id)
    }

    /// This broker has the replica no longer.
    pub(super) fn forget(&self, id: &TopicPartition) {
        lock(&self.waiting).remove(id);
    }

    /// Note the directories of this start in each of them. This comes after the second logs of partitions are set aside,
    /// which takes the old files.
    pub(super) fn save_known_dirs(&self, logs: &LogManager, is_any_lost: bool) {
        let needs_all = is_any_lost || !lock(&self.waiting).is_empty();
        let is_needed = |id| needs_all || self.named.contains(&id);
        let dirs = logs.dirs().zip(logs.dir_failures());
        for (index, (dir, failure)) in dirs.enumerate() {
            if failure.error().is_none()
                && let Some(known) = self.history.next_file(index, is_needed)
                && let Err(error) = dir.save_known_dirs(&known)
            {
                ottla_runtime::warn!(dir = %dir.path().display(), %error, "cannot save which data directories the node has");
            }
        }
    }

    fn in_words(&self) -> Vec<String> {
        if !self.is_pending.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let missing = self.history.missing().iter();
        missing.map(|(id, path)| in_words(*id, path)).collect()
    }

    /// This needs no disk.
    pub(super) fn problem(&self, broker: BrokerId) -> Option<Problem> {
        let history = &self.history;
        let directories = Some(self.in_words()).filter(|it| !it.is_empty())?;
        let directories = listed(&directories);
        let path = history.missing().values().next()?;
        let subject = Subject::Directory(path.display().to_string());
        let command = format!("`ottla cluster abandon-log-dir {broker}`");
        let waiting = Vec::from_iter(lock(&self.waiting).iter().cloned());
        if waiting.is_empty() {
            history.stand_ins().first()?;
            let text = format!(
                "the data directory {directories} is missing, and a new one at its path has taken over"
            );
            let advice = format!(
                "If its disk is only not mounted, stop the broker, mount the disk, and start the broker. If you have \
                 replaced the disk, it gets new partitions after the next start, or after {command} with --execute."
            );
            return Some(Problem::new(Kind::DirectoryReplaced, subject, text).with_advice(advice));
        }
        let text = format!("the data directory {directories} is missing");
        let detail = format!(
            "it may have the only good copy of {} ({})",
            counted(waiting.len(), "partition"),
            listed(&waiting)
        );
        let way_back = if history.is_any_covered() {
            "It was used while the disk at that path was away, so it may be hidden under the mount point. Stop the \
             broker, move it to another path, add that to log.dirs, and start the broker."
        } else {
            "If its disk is only not mounted or not in log.dirs, stop the broker, bring the disk back, and start the broker."
        };
        let advice = format!(
            "{way_back} The partitions stay offline until then, or until another replica that was in sync to the end returns. If the directory is lost \
             for good, {command} shows what is lost with it, and lets the broker go on."
        );
        let problem = Problem::new(Kind::DirectoryMissing, subject, text);
        Some(problem.with_detail(detail).with_advice(advice))
    }
}

/// Why a waiting replica is offline.
pub(super) fn cause() -> Cause {
    Cause::lasting("its log may be in a data directory that is missing")
}

fn is_led_by_another(known: &PartitionRegistration, broker: BrokerId) -> bool {
    known.has_leader() && known.leader != broker
}

fn replicas_of(
    broker: BrokerId,
    image: &MetadataImage,
) -> impl Iterator<Item = (TopicPartition, &PartitionRegistration)> {
    image.topics.iter().flat_map(move |topic| {
        let own = topic
            .partitions()
            .filter(move |(_, it)| it.is_replica(broker));
        own.map(|(partition, known)| {
            let topic = topic.name().to_string();
            (TopicPartition { topic, partition }, known)
        })
    })
}

/// The directories in which the metadata have replicas of `broker`.
fn named_dirs(broker: BrokerId, image: &MetadataImage) -> BTreeSet<Uuid> {
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions());
    let named = partitions.filter_map(|(_, known)| known.directory(broker));
    named.filter(|id| is_directory_id(*id)).collect()
}

fn describe(dir: &LogDir) -> Option<OpenDir> {
    let known = dir.known_dirs().inspect_err(|error| {
        ottla_runtime::warn!(dir = %dir.path().display(), %error, "cannot read ottla.directories: only the metadata tell whether a data directory is missing");
    });
    let known = known.ok().flatten();
    Some(OpenDir {
        id: dir.meta()?.directory_id?,
        path: dir.path().to_owned(),
        is_used: known.is_some()
            || dir.clean_shutdown().is_some()
            || dir.has_logs().unwrap_or(true),
        known,
    })
}

impl PartitionManager {
    /// Find the replicas that have to wait, before any log is opened or created. Returns all whose logs may be in a missing
    /// directory, also those that can be copied at once.
    pub(super) fn find_missing_dirs(&mut self, image: &MetadataImage) -> HashSet<TopicPartition> {
        let broker = self.config.node_id();
        let open = self.logs.dirs().map(describe);
        let Some(open) = open.collect() else {
            return HashSet::new();
        };
        self.missing.named = named_dirs(broker, image);
        self.missing.history = DirectoryHistory::new(open, &self.missing.named);
        let history = &self.missing.history;
        let mut affected = HashSet::new();
        // While a directory has failed, no log is replaced at all.
        if history.missing().is_empty() || self.dirs.any_lost() {
            return affected;
        }
        self.missing.is_pending.store(true, Ordering::Relaxed);
        for (id, known) in replicas_of(broker, image) {
            let named = known.directory(broker);
            let found = self.logs.found_in(&id);
            let found = found.filter(|_| !self.logs.is_found_empty(&id));
            if history.may_be_missing(named, found) && !self.has_complete_copy(&id, named) {
                if !is_led_by_another(known, broker) || self.may_be_mixed(&id) {
                    lock(&self.missing.waiting).insert(id.clone());
                }
                affected.insert(id);
            }
        }
        self.logs.keep_for(history.stand_ins(), affected.clone());
        if let Some(problem) = self.missing.problem(broker) {
            ottla_runtime::warn!("{}. {}", problem.line(), problem.advice);
        }
        affected
    }

    /// Copy the waiting replicas whose partitions have found another leader.
    pub(super) fn copy_waiting_replicas(&self) {
        let waiting = lock(&self.missing.waiting).clone();
        let can_be_copied = |id: &TopicPartition| {
            let known = self.registration(id);
            known.is_some_and(|known| is_led_by_another(&known, self.config.node_id()))
                && self.set_aside_if_mixed(id)
        };
        let copied = BTreeSet::from_iter(waiting.into_iter().filter(can_be_copied));
        if !copied.is_empty() {
            self.stop_waiting(copied);
            self.strays.find(&self.logs);
        }
    }

    /// Go on without the records in the missing directories. The stand-ins become ordinary directories.
    pub fn give_up_missing_dirs(&self) {
        let waiting = lock(&self.missing.waiting).clone();
        self.stop_waiting(waiting);
        self.logs.keep_for(Vec::new(), HashSet::new());
        self.missing.is_pending.store(false, Ordering::Relaxed);
    }

    fn stop_waiting(&self, mut replicas: BTreeSet<TopicPartition>) {
        let cause = Cause::transient("its log is being created again");
        let guard = self.lock_updates();
        replicas.retain(|id| lock(&self.missing.waiting).remove(id));
        self.note_replaced(&replicas);
        for id in &replicas {
            (self.offline).add(id, cause.clone(), self.clock.monotonic());
        }
        self.offline.reset_backoff(self.clock.monotonic());
        drop(guard);
        self.retry(&BTreeMap::from_iter(
            replicas.into_iter().map(|id| (id, cause.clone())),
        ));
    }

    /// The missing directories in words, until they are given up.
    pub fn missing_dirs(&self) -> Vec<String> {
        self.missing.in_words()
    }

    /// The replicas that wait for them.
    pub fn waiting_replicas(&self) -> Vec<WaitingReplica> {
        let waiting = lock(&self.missing.waiting).clone();
        let describe = |id: TopicPartition| {
            let known = self.registration(&id);
            let replicas = known.iter().flat_map(|known| &known.replicas);
            let others = replicas.filter(|broker| **broker != self.config.node_id());
            WaitingReplica {
                other_replicas: others.map(|broker| broker.0).collect(),
                has_older_log: self.logs.is_waiting(&id) && !self.logs.is_found_empty(&id),
                topic: id.topic,
                partition: id.partition,
            }
        };
        waiting.into_iter().map(describe).collect()
    }
}

fn in_words(id: Uuid, path: &Path) -> String {
    if path.as_os_str().is_empty() {
        return format!("with the id {}", TopicId(id));
    }
    format!("{} (id {})", path.display(), TopicId(id))
}
