//! Keeps deleted topics in the trash and brings them back.
//!
//! A topic is described in its note (see [`ottla_storage::LogManager::create_note`]) before it is deleted. Its logs are
//! renamed when it is deleted, and renamed back when a topic with its id is created again. The metadata log decides which
//! of the two has happened: after a crash, the next start completes it.

use std::io;

use ottla_metadata::deleted_topic::{DeletedTopic, TOPIC_FILE};
use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::ids::{PartitionIndex, Timestamp, TopicId};
use ottla_storage::fs::{read_small, write_atomically};

use super::PartitionManager;
use super::trash_notes::TrashNotes;
use crate::trash::{TrashedTopic, select};

/// The file with the offsets that groups have committed for the topic.
const OFFSETS_FILE: &str = ottla_storage::own_files::TRASHED_OFFSETS;
/// Maximum size of the latter. Larger ones are not kept.
const MAX_OFFSETS: usize = 1 << 30;

impl PartitionManager {
    pub(super) fn trash_notes(&self) -> TrashNotes<'_> {
        TrashNotes {
            trash: &self.trash,
            logs: &self.logs,
            dirs: &self.dirs,
            fs: &self.fs,
            clock: &*self.clock,
        }
    }

    /// Whether deleted topics are kept.
    pub fn keeps_deleted(&self) -> bool {
        self.trash.is_on()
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
}
