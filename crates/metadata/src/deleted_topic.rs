//! A topic as it was when it was deleted: the KRaft records that create it again.
//!
//! They are stored as a snapshot of a metadata log that only has this topic. `ottla log dump` and `kafka-dump-log` print
//! it.

use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Timestamp, TopicId};
use ottla_storage::fs::Fs;
use thiserror::Error;

use super::image::{ConfigResource, MetadataImage, ReplayError, TopicImage};
use super::raft_batch::Content;
use super::record::{ConfigRecord, FeatureLevelRecord, METADATA_VERSION_FEATURE, TopicRecord};
use super::snapshot::{ReadSnapshotError, SnapshotReader, SnapshotWriter, WriteSnapshotError};

/// The value of `ottla.topic.undelete` that selects the topic that was deleted last.
pub const LATEST: &str = "latest";

/// The value that selects a topic only if the trash has no other one with its name.
pub const ONLY: &str = "only";

/// The name of a topic, which none can have, whose configs list the trash.
pub const LISTING: &str = "ottla:deleted";

/// The file with these records in the directory that describes a deleted topic.
pub const TOPIC_FILE: &str = ottla_storage::own_files::TRASHED_TOPIC;

/// A deleted topic with its partitions and configs.
#[derive(Clone, Debug)]
pub struct DeletedTopic {
    /// When it was deleted.
    pub deleted_at: Timestamp,
    /// An image that contains only this topic.
    image: MetadataImage,
    id: TopicId,
}

/// Why a deleted topic cannot be read.
#[derive(Debug, Error)]
pub enum ReadDeletedTopicError {
    /// The file is invalid.
    #[error(transparent)]
    Snapshot(#[from] ReadSnapshotError),
    /// A record is invalid.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The file contains no topic.
    #[error("the file contains no topic")]
    Empty,
}

impl DeletedTopic {
    /// Whether it would copy from another cluster again.
    pub fn is_mirror(&self) -> bool {
        self.image.topics.iter().any(|topic| {
            self.image
                .configs
                .topic(topic.name())
                .contains_key(ottla_config::mirror_topic::SOURCE)
        })
    }

    /// The topic as it is in `image`.
    ///
    /// # Errors
    /// Never for a valid image.
    pub fn new(
        topic: &TopicImage,
        image: &MetadataImage,
        deleted_at: Timestamp,
    ) -> Result<Self, ReplayError> {
        let (name, id) = (topic.name().to_string(), topic.id());
        let mut alone = MetadataImage::default();
        let version = FeatureLevelRecord {
            name: METADATA_VERSION_FEATURE.to_owned(),
            feature_level: image.features.metadata_version().0,
        };
        alone.replay(&version.into())?;
        let topic_id = id;
        alone.replay(&TopicRecord { name, topic_id }.into())?;
        for (index, partition) in topic.partitions() {
            alone.replay(&partition.to_record(id, index).into())?;
        }
        let resource = ConfigResource::topic(topic.name());
        for (name, value) in image.configs.get(&resource) {
            let config = ConfigRecord {
                resource_type: resource.resource_type.0,
                resource_name: resource.name.clone(),
                name: name.clone(),
                value: Some(value.clone()),
            };
            alone.replay(&config.into())?;
        }
        Ok(Self {
            deleted_at,
            image: alone,
            id,
        })
    }

    /// The topic.
    pub fn topic(&self) -> Option<&TopicImage> {
        self.image.topics.get(self.id)
    }

    /// The image that contains only this topic.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Write the topic to a new file at `path`, durably.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, fs: &Arc<dyn Fs>, path: &Path) -> Result<(), WriteSnapshotError> {
        let (fs, path, at) = (Arc::clone(fs), path.to_owned(), self.deleted_at);
        let mut file = SnapshotWriter::create(fs, path, LeaderEpoch(0), at, &[], at)?;
        file.append(&self.image.to_records(), at)?;
        file.freeze(at).map(drop)
    }

    /// Read the file at `path`.
    ///
    /// # Errors
    /// The file is missing or invalid.
    pub fn read(fs: &dyn Fs, path: &Path) -> Result<Self, ReadDeletedTopicError> {
        let (reader, _) = SnapshotReader::open(fs, path)?;
        let deleted_at = reader.last_contained_timestamp();
        let mut image = MetadataImage::default();
        for content in reader {
            if let Content::Metadata(records) = content? {
                records.iter().try_for_each(|record| image.replay(record))?;
            }
        }
        let id = image.topics.iter().next().map(TopicImage::id);
        Ok(Self {
            deleted_at,
            id: id.ok_or(ReadDeletedTopicError::Empty)?,
            image,
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{BrokerId, PartitionIndex};
    use ottla_storage::fs::crash::CrashFs;
    use uuid::Uuid;

    use super::*;
    use crate::image::PartitionRegistration;
    use crate::record::MetadataVersion;

    #[test]
    fn a_deleted_topic_is_read_as_it_was_written() {
        let mut image = MetadataImage::default();
        let version = FeatureLevelRecord {
            name: METADATA_VERSION_FEATURE.to_owned(),
            feature_level: MetadataVersion::IBP_4_1_IV1.0,
        };
        image.replay(&version.into()).unwrap();
        let topic_id = TopicId(Uuid::from_u128(7));
        let name = "orders".to_owned();
        image
            .replay(&TopicRecord { name, topic_id }.into())
            .unwrap();
        let mut partition =
            PartitionRegistration::new(vec![BrokerId(1)], vec![Uuid::nil()], vec![BrokerId(1)]);
        partition.leader_epoch = LeaderEpoch(5);
        for index in 0..3 {
            let record = partition.to_record(topic_id, PartitionIndex(index));
            image.replay(&record.into()).unwrap();
        }
        let config = ConfigRecord {
            resource_type: 2,
            resource_name: "orders".to_owned(),
            name: "retention.ms".to_owned(),
            value: Some("-1".to_owned()),
        };
        image.replay(&config.into()).unwrap();
        let topic = image.topics.get(topic_id).unwrap();
        let deleted = DeletedTopic::new(topic, &image, Timestamp(99)).unwrap();

        let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
        let path = Path::new("/topic.checkpoint");
        deleted.write(&fs, path).unwrap();
        let read = DeletedTopic::read(&*fs, path).unwrap();
        assert_eq!(read.deleted_at, Timestamp(99));
        assert_eq!(read.topic(), Some(topic));
        assert_eq!(read.image(), deleted.image());
        assert_eq!(read.image().configs.topic("orders")["retention.ms"], "-1");
        assert!(DeletedTopic::read(&*fs, Path::new("/other")).is_err());
    }
}
