//! Deletes no records by configs while a single node may have lost changes of its metadata.
//!
//! Recovery cuts the metadata log at a damaged batch, and keeps the rest in a file. That rest may have raised the retention
//! of a topic, so the configs that are left are no evidence that anybody wants records deleted. A node of a cluster gets the
//! missing records from the others.

use std::io;
use std::path::PathBuf;

use ottla_config::BrokerConfig;
use ottla_metadata::format::METADATA_DIR;
use ottla_storage::fs::Fs;
use ottla_storage::inspect::lost_batches::file_with_lost_batches;

use super::PartitionManager;
use crate::topic_rules::TopicRules;

/// The file with the metadata records that this node has lost, if there is one.
pub(super) fn find(fs: &dyn Fs, config: &BrokerConfig) -> io::Result<Option<PathBuf>> {
    match config.is_single_node() {
        true => file_with_lost_batches(fs, &config.metadata_log_dir().join(METADATA_DIR)),
        false => Ok(None),
    }
}

impl PartitionManager {
    /// Switch retention and compaction off, if metadata are lost. The remote tier takes its retention from `rules`.
    pub(super) fn suspend_deletions(&self, rules: &mut TopicRules) {
        if self.lost_metadata.is_some() {
            (rules.log.retention_ms, rules.log.retention_bytes) = (-1, -1);
            rules.log.min_compaction_lag_ms = i64::MAX;
            rules.log.max_compaction_lag_ms = i64::MAX;
        }
    }

    /// What an operator has to do about lost metadata; `None` if none are lost.
    pub fn lost_metadata_summary(&self) -> Option<String> {
        Some(format!(
            "the metadata log was damaged, so changes of topics and configs may be lost, and retention and compaction \
             are switched off. Check the configs, then delete {} and restart the broker",
            self.lost_metadata.as_ref()?.display()
        ))
    }
}
