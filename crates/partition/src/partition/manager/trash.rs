//! Keeps deleted topics in the trash and brings them back.
//!
//! A topic is described in its note (see [`ottla_storage::LogManager::create_note`]) before it is deleted. Its logs are
//! renamed when it is deleted, and renamed back when a topic with its id is created again. The metadata log decides which
//! of the two has happened: after a crash, the next start completes it.

use std::io;
use std::path::Path;

use ottla_protocol::ids::{PartitionIndex, Timestamp, TopicId};
use ottla_storage::fs::{read_small, write_atomically};

use super::PartitionManager;
use crate::metadata::deleted_topic::{DeletedTopic, TOPIC_FILE};
use crate::metadata::delta::MetadataDelta;
use crate::metadata::image::{MetadataImage, PartitionRegistration, TopicImage};
use crate::partition::trash::{TrashedTopic, select};
use crate::telemetry::log::rfc3339;

/// The file with the offsets that groups have committed for the topic.
const OFFSETS_FILE: &str = ottla_storage::own_files::TRASHED_OFFSETS;
/// Maximum size of the latter. Larger ones are not kept.
const MAX_OFFSETS: usize = 1 << 30;

impl PartitionManager {
    /// Whether deleted topics are kept.
    pub fn keeps_deleted(&self) -> bool {
        self.trash.retention_ms > 0
    }

    /// The topics in the trash, and when each of them is deleted permanently.
    pub fn trashed(&self) -> Vec<(TrashedTopic, Timestamp)> {
        let topics = self.trash.topics();
        let topics = topics.values().filter(|topic| !topic.is_returning);
        topics
            .map(|topic| (topic.clone(), self.trash.expires_at(topic)))
            .collect()
    }

    /// Size of the logs in the trash, in bytes.
    pub fn trash_bytes(&self) -> u64 {
        self.logs.trash_sizes().values().sum()
    }

    /// Set the committed offsets to keep with a topic that is about to be deleted, or remove them.
    pub fn set_deleted_offsets(&self, id: TopicId, offsets: Option<Vec<u8>>) {
        let mut all = self.trash.offsets();
        match offsets {
            Some(offsets) => all.insert(id, offsets),
            None => all.remove(&id),
        };
    }

    /// Find the notes of deleted topics at startup, before the logs are opened. A topic that exists was being brought
    /// back, or its deletion was never written.
    pub(super) fn find_trash(&self, image: &MetadataImage) {
        for (id, note) in self.logs.notes() {
            let deleted = DeletedTopic::read(&*self.fs, &note.join(TOPIC_FILE));
            let existing = image.topics.get(id);
            if let Some(topic) = existing
                && let Err(error) = self.logs.take_back_all(topic.name(), id)
            {
                ottla_runtime::error!(topic = %topic.name(), %error, "cannot take a log back from the trash");
            }
            let deleted = match deleted {
                Ok(deleted) if deleted.topic().is_some_and(|topic| topic.id() == id) => deleted,
                // The logs of a topic that exists do not depend on its note.
                _ if existing.is_some() => {
                    if let Err(error) = self.logs.remove_note(id) {
                        ottla_runtime::warn!(note = %note.display(), %error, "cannot remove a damaged note from the trash");
                    }
                    continue;
                }
                Ok(_) => {
                    self.discard(id);
                    continue;
                }
                Err(error) => {
                    ottla_runtime::warn!(note = %note.display(), %error, "cannot read a deleted topic in the trash, deleting it for good");
                    self.discard(id);
                    continue;
                }
            };
            if existing.is_none() && !self.keeps_deleted() {
                self.discard(id);
            } else if let Some(topic) = deleted.topic() {
                self.add_trashed(topic, &deleted, existing.is_some());
            }
        }
    }

    fn add_trashed(&self, topic: &TopicImage, deleted: &DeletedTopic, is_returning: bool) {
        let trashed = TrashedTopic {
            id: topic.id(),
            name: topic.name().clone(),
            deleted_at: deleted.deleted_at,
            is_returning,
        };
        self.trash.topics().insert(topic.id(), trashed);
    }

    /// Write the notes of the topics that `delta` deletes.
    pub(super) fn write_notes(&self, delta: &MetadataDelta) {
        if !self.keeps_deleted() {
            return;
        }
        let _notes = self.trash.hold_notes();
        for topic in delta.deleted_topics() {
            let deleted = DeletedTopic::new(topic, delta.previous(), self.clock.now());
            let deleted = deleted.map_err(io::Error::other);
            let written = deleted.and_then(|deleted| {
                let fill = |note: &Path| self.fill_note(note, topic, &deleted);
                self.logs.create_note(topic.name(), topic.id(), fill)?;
                Ok(deleted)
            });
            match written {
                Ok(deleted) => self.add_trashed(topic, &deleted, false),
                Err(error) => {
                    ottla_runtime::warn!(topic = %topic.name(), %error, "cannot keep a deleted topic in the trash: it is deleted for good");
                }
            }
        }
    }

    fn fill_note(&self, note: &Path, topic: &TopicImage, deleted: &DeletedTopic) -> io::Result<()> {
        if let Some(offsets) = self.trash.offsets().get(&topic.id()) {
            write_atomically(&*self.fs, &note.join(OFFSETS_FILE), offsets)?;
        }
        // This file comes last, because a note without it is invalid.
        let written = deleted.write(&self.fs, &note.join(TOPIC_FILE));
        written.map_err(io::Error::other)
    }

    /// Remove the notes of topics that are not deleted after all.
    pub(super) fn withdraw_notes(&self, delta: &MetadataDelta) {
        for topic in delta.deleted_topics() {
            if self.trash.topics().remove(&topic.id()).is_some() {
                self.discard(topic.id());
            }
        }
    }

    /// Complete the deletion of the topics whose logs were moved to the trash at startup.
    pub(super) fn seal_trash(&self) {
        let topics: Vec<_> = self.trash.topics().values().cloned().collect();
        topics.iter().for_each(|topic| self.seal(topic));
    }

    fn seal(&self, topic: &TrashedTopic) {
        if let Err(error) = self.logs.seal_note(&topic.name, topic.id) {
            ottla_runtime::warn!(topic = %topic.name, %error, "cannot write the offsets of a deleted topic: it may need a full recovery when it is brought back");
        }
    }

    /// Log how to bring a topic back that was deleted just now.
    pub(super) fn report_deletion(&self, id: TopicId) {
        let Some(topic) = self.trash.topics().get(&id).cloned() else {
            return;
        };
        self.seal(&topic);
        let bytes = self.logs.trash_sizes().get(&id).copied().unwrap_or(0);
        let until = rfc3339(self.trash.expires_at(&topic));
        ottla_runtime::info!(topic = %topic.name, %id, bytes, until, "topic deleted, but kept in the trash: `ottla topic undelete` brings it back");
    }

    /// Reserve a topic in the trash that is to be brought back: `wanted` is `latest` or a topic id.
    pub fn claim_trashed(&self, name: &str, wanted: &str) -> Option<TrashedTopic> {
        let mut topics = self.trash.topics();
        let free = topics.values_mut().filter(|topic| !topic.is_returning);
        let topic = select(free, name, wanted)?;
        topic.is_returning = true;
        Some(topic.clone())
    }

    /// Leave a claimed topic in the trash.
    pub fn release_trashed(&self, id: TopicId) {
        if let Some(topic) = self.trash.topics().get_mut(&id) {
            topic.is_returning = false;
        }
    }

    /// Read the description of a topic in the trash.
    ///
    /// # Errors
    /// It cannot be read, or the log of a partition is missing.
    pub fn read_trashed(&self, id: TopicId) -> io::Result<DeletedTopic> {
        let note = self.logs.note(id).ok_or(io::ErrorKind::NotFound)?;
        let deleted = DeletedTopic::read(&*self.fs, &note.join(TOPIC_FILE));
        let deleted = deleted.map_err(io::Error::other)?;
        let (found, node_id) = (self.logs.in_trash(id), self.config.node_id());
        let is_missing = |(index, partition): &(PartitionIndex, &PartitionRegistration)| {
            partition.is_replica(node_id) && found.binary_search(index).is_err()
        };
        let topic = deleted.topic();
        let missing = topic.and_then(|topic| Some(topic.partitions().find(is_missing)?.0));
        match missing {
            Some(index) => Err(io::Error::other(format!(
                "the log of partition {index} is not in the trash; its data directory may have failed"
            ))),
            None => Ok(deleted),
        }
    }

    /// The committed offsets of a topic that is being brought back.
    pub fn returning_offsets(&self, id: TopicId) -> Option<Vec<u8>> {
        let is_returning = (self.trash.topics().get(&id)).is_some_and(|topic| topic.is_returning);
        let note = self.logs.note(id).filter(|_| is_returning)?;
        let offsets = read_small(&*self.fs, &note.join(OFFSETS_FILE), MAX_OFFSETS);
        offsets.unwrap_or_else(|error| {
            ottla_runtime::error!(topic = %id, %error, "cannot read the committed offsets of a deleted topic");
            None
        })
    }

    /// Replace the committed offsets of a topic in the trash by those at the moment of its deletion.
    pub fn keep_offsets(&self, id: TopicId, offsets: &[u8]) {
        let _notes = self.trash.hold_notes();
        let is_kept = (self.trash.topics().get(&id)).is_some_and(|topic| !topic.is_returning);
        if let Some(note) = self.logs.note(id).filter(|_| is_kept)
            && let Err(error) = write_atomically(&*self.fs, &note.join(OFFSETS_FILE), offsets)
        {
            ottla_runtime::warn!(topic = %id, %error, "cannot keep the latest committed offsets of a deleted topic");
        }
    }

    /// The topics that exist again, and whose return is not complete.
    pub fn returning(&self) -> Vec<TopicId> {
        let topics = self.trash.topics();
        let returning = topics.values().filter(|topic| topic.is_returning);
        let returning = returning.filter(|topic| self.topic_by_id(topic.id).is_some());
        returning.map(|topic| topic.id).collect()
    }

    /// Complete the return of a topic after its committed offsets were restored.
    ///
    /// # Errors
    /// The data directories cannot be written.
    pub fn complete_return(&self, id: TopicId) -> io::Result<()> {
        // The topic may be deleted again, which writes a new note.
        let _notes = self.trash.hold_notes();
        if self.returning().contains(&id) && self.logs.remove_note(id)? {
            self.trash.topics().remove(&id);
        }
        Ok(())
    }

    /// Delete the topics in the trash permanently whose retention has ended.
    pub(super) fn empty_trash(&self) {
        for id in self.trash.expired(self.clock.now()) {
            self.discard_trashed(id, "its time in the trash is over");
        }
        self.logs.measure_trash();
    }

    /// Delete the oldest topics in the trash permanently until the data directory has enough space.
    pub(super) fn make_room(&self) {
        for (dir, log_dir) in self.logs.dirs().enumerate() {
            while log_dir
                .available()
                .is_ok_and(|available| self.dirs.space(dir).is_tight(available))
            {
                let oldest = {
                    let topics = self.trash.topics();
                    let here = topics.values().filter(|topic| !topic.is_returning);
                    let here = here.filter(|topic| self.logs.is_trash_in(topic.id, dir));
                    here.min_by_key(|topic| topic.deleted_at)
                        .map(|topic| topic.id)
                };
                let Some(oldest) = oldest else { break };
                self.discard_trashed(oldest, "the disk is running out of space");
                if let Err(error) = self.logs.housekeeping(self.clock.now()) {
                    ottla_runtime::error!(%error, "cannot remove the files of a deleted topic");
                }
            }
        }
    }

    fn discard_trashed(&self, id: TopicId, reason: &str) {
        let removed = {
            let mut topics = self.trash.topics();
            let is_free = topics.get(&id).is_some_and(|topic| !topic.is_returning);
            is_free.then(|| topics.remove(&id)).flatten()
        };
        if let Some(topic) = removed {
            ottla_runtime::info!(topic = %topic.name, %id, reason, "deleting a topic in the trash for good");
            self.discard(id);
        }
    }

    fn discard(&self, id: TopicId) {
        if let Err(error) = self.logs.discard(id, self.clock.now()) {
            ottla_runtime::error!(topic = %id, %error, "cannot remove a deleted topic from the trash");
        }
    }
}
