//! Writes, finds and removes the notes of deleted topics (see [`LogManager::create_note`]), and their logs with them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_metadata::deleted_topic::{DeletedTopic, TOPIC_FILE};
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_protocol::ids::TopicId;
use ottla_runtime::clock::Clock;
use ottla_storage::LogManager;
use ottla_storage::fs::{Fs, write_atomically};
use ottla_storage::own_files::TRASHED_OFFSETS;
use ottla_telemetry::log::rfc3339;

use crate::log_dirs::LogDirs;
use crate::trash::{Trash, TrashedTopic};

/// The trash, with the data directories in which it lies.
pub(super) struct TrashNotes<'a> {
    pub(super) trash: &'a Trash,
    pub(super) logs: &'a LogManager,
    pub(super) dirs: &'a LogDirs,
    pub(super) fs: &'a Arc<dyn Fs>,
    pub(super) clock: &'a dyn Clock,
}

impl TrashNotes<'_> {
    /// Find the notes of deleted topics at startup, before the logs are opened. A topic that exists was being brought
    /// back, or its deletion was never written.
    pub(super) fn find(&self, image: &MetadataImage) {
        for (id, note) in self.logs.notes() {
            let deleted = DeletedTopic::read(&**self.fs, &note.join(TOPIC_FILE));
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
            if existing.is_none() && !self.trash.is_on() {
                self.discard(id);
            } else if let Some(topic) = deleted.topic() {
                self.add(topic, &deleted, existing.is_some());
            }
        }
    }

    fn add(&self, topic: &TopicImage, deleted: &DeletedTopic, is_returning: bool) {
        let trashed = TrashedTopic {
            id: topic.id(),
            name: topic.name().clone(),
            deleted_at: deleted.deleted_at,
            is_returning,
        };
        self.trash.topics().insert(topic.id(), trashed);
    }

    /// Write the notes of the topics that `delta` deletes.
    pub(super) fn write(&self, delta: &MetadataDelta) {
        if !self.trash.is_on() {
            return;
        }
        let _notes = self.trash.hold_notes();
        for topic in delta.deleted_topics() {
            let deleted = DeletedTopic::new(topic, delta.previous(), self.clock.now());
            let deleted = deleted.map_err(io::Error::other);
            let written = deleted.and_then(|deleted| {
                let fill = |note: &Path| self.fill(note, topic, &deleted);
                self.logs.create_note(topic.name(), topic.id(), fill)?;
                Ok(deleted)
            });
            match written {
                Ok(deleted) => self.add(topic, &deleted, false),
                Err(error) => {
                    ottla_runtime::warn!(topic = %topic.name(), %error, "cannot keep a deleted topic in the trash: it is deleted for good");
                }
            }
        }
    }

    fn fill(&self, note: &Path, topic: &TopicImage, deleted: &DeletedTopic) -> io::Result<()> {
        if let Some(offsets) = self.trash.offsets().get(&topic.id()) {
            write_atomically(&**self.fs, &note.join(TRASHED_OFFSETS), offsets)?;
        }
        // This file comes last, because a note without it is invalid.
        let written = deleted.write(self.fs, &note.join(TOPIC_FILE));
        written.map_err(io::Error::other)
    }

    /// Remove the notes of topics that are not deleted after all.
    pub(super) fn withdraw(&self, delta: &MetadataDelta) {
        for topic in delta.deleted_topics() {
            if self.trash.topics().remove(&topic.id()).is_some() {
                self.discard(topic.id());
            }
        }
    }

    /// Complete the deletion of the topics whose logs were moved to the trash at startup.
    pub(super) fn seal_all(&self) {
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

    /// Delete the topics in the trash permanently whose retention has ended.
    pub(super) fn discard_expired(&self) {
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
