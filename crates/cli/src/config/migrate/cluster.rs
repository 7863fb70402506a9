//! What the check has read of a cluster, and of the file of one of its nodes.

use std::collections::BTreeMap;

use ottla_config::report::Finding;
use ottla_metadata::record::{METADATA_VERSION_FEATURE, MetadataVersion};

/// A running cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    pub(super) id: String,
    pub(super) brokers: Vec<Broker>,
    /// The brokers that are listed but cannot be asked, each with the reason.
    pub(super) silent: Vec<(i32, String)>,
    /// The finalized features.
    pub(super) features: BTreeMap<String, i16>,
    /// `None` without KRaft.
    pub(super) quorum: Option<Result<Quorum, String>>,
    pub(super) topics: Vec<Topic>,
}

#[derive(Clone, Debug)]
pub(super) struct Broker {
    pub(super) id: i32,
    /// The highest `metadata.version` that it supports, which tells its release.
    pub(super) newest: Option<MetadataVersion>,
    /// Those that are set, in its file or dynamically.
    pub(super) configs: Result<BTreeMap<String, String>, String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Quorum {
    pub(super) voters: Vec<i32>,
    /// The voters that are down or behind.
    pub(super) down: Vec<i32>,
    /// Kafka tells these from 3.9 on.
    pub(super) addresses: BTreeMap<i32, String>,
}

#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) name: String,
    /// It takes writes with acks=all while any one broker is stopped.
    pub(super) can_spare_a_replica: bool,
    pub(super) is_in_sync: bool,
    /// Those that are set for it; `None` if this user may not see them.
    pub(super) configs: Option<BTreeMap<String, String>>,
}

/// The `server.properties` of a node, as Ottla reads it.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeFile {
    pub(super) findings: Vec<Finding>,
    /// What is wrong with the certificates and logins that it names.
    pub(super) faults: Vec<String>,
    /// It names a remote tier that Ottla can read.
    pub(super) has_remote_tier: bool,
    /// That of its data directories.
    pub(super) cluster_id: Option<String>,
    /// The outcome of a start on a copy of these; `None` if they are not on this machine, or the settings are invalid.
    pub(super) dry_run: Option<Result<(), String>>,
}

impl Broker {
    /// Such as `3.9`.
    pub(super) fn release(&self) -> Option<&'static str> {
        self.newest?.name()?.split('-').next()
    }

    pub(super) fn is_before(&self, version: MetadataVersion) -> bool {
        self.newest.is_some_and(|newest| newest < version)
    }

    pub(super) fn config(&self, key: &str) -> Option<&str> {
        self.configs.as_ref().ok()?.get(key).map(String::as_str)
    }
}

impl Cluster {
    pub(super) fn metadata_version(&self) -> Option<MetadataVersion> {
        let level = self.features.get(METADATA_VERSION_FEATURE);
        level.copied().map(MetadataVersion)
    }

    pub(super) fn known_quorum(&self) -> Option<&Quorum> {
        self.quorum.as_ref()?.as_ref().ok()
    }

    pub(super) fn voters(&self) -> &[i32] {
        self.known_quorum().map_or(&[], |quorum| &quorum.voters)
    }

    /// Whether a broker is a controller too.
    pub(super) fn has_both_roles(&self) -> bool {
        let silent = self.silent.iter().map(|(id, _)| *id);
        let mut ids = self.brokers.iter().map(|broker| broker.id).chain(silent);
        ids.any(|id| self.voters().contains(&id))
    }

    /// The setting with all voters, if there are several and their addresses are known.
    pub(super) fn voters_line(&self) -> Option<String> {
        let quorum = self.known_quorum().filter(|it| it.voters.len() > 1)?;
        let entry = |id| Some(format!("{id}@{}", quorum.addresses.get(id)?));
        let entries: Vec<_> = quorum.voters.iter().map(entry).collect::<Option<_>>()?;
        Some(format!("controller.quorum.voters={}", entries.join(",")))
    }
}
