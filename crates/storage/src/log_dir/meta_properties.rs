//! `meta.properties` identifies the cluster and node that a data directory belongs to (`MetaProperties.java`).
//!
//! ```text
//! version=1
//! cluster.id=MkU3OEVBNTcwNTJENDM2Qg
//! node.id=1
//! directory.id=Y_r6SGjUQEyzZVVtSHVKkg
//! ```
//!
//! A broker with ZooKeeper writes version 0, with `broker.id` in place of `node.id`. The migration to KRaft leaves the
//! file that way.

use std::collections::BTreeMap;

use ottla_protocol::ids::BrokerId;
use ottla_text::properties::{self, PropertiesError, Property};
use uuid::Uuid;

use crate::checkpoint::uuid_text;

/// File name.
pub const FILE_NAME: &str = "meta.properties";

/// Content of `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// Cluster id.
    pub cluster_id: String,
    /// Node id.
    pub node_id: BrokerId,
    /// Directory id (KIP-858). Versions before 3.7 do not write it.
    pub directory_id: Option<Uuid>,
}

/// The format of the file (`MetaPropertiesVersion`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Version {
    V0,
    #[default]
    V1,
}

impl Version {
    fn number(self) -> &'static str {
        match self {
            Self::V0 => "0",
            Self::V1 => "1",
        }
    }

    fn node_id_key(self) -> &'static str {
        match self {
            Self::V0 => "broker.id",
            Self::V1 => "node.id",
        }
    }
}

/// Why `meta.properties` is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaPropertiesError {
    /// A property is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A property has an invalid value.
    #[error("invalid value: {key}={value}")]
    Value {
        /// The property.
        key: &'static str,
        /// Its value.
        value: String,
    },
    /// The file is not a valid properties file.
    #[error(transparent)]
    Properties(#[from] PropertiesError),
}

impl MetaProperties {
    /// Format the file.
    pub fn format(&self) -> String {
        self.format_as(Version::V1)
    }

    pub(super) fn format_as(&self, version: Version) -> String {
        let mut text = String::from("#\n");
        let mut put = |key, value: &str| text.push_str(&properties::format(key, value));
        put("cluster.id", &self.cluster_id);
        if let Some(id) = self.directory_id {
            put("directory.id", &uuid_text::format(id));
        }
        put(version.node_id_key(), &self.node_id.to_string());
        put("version", version.number());
        text
    }

    /// Parse the file. Unknown properties are ignored.
    pub fn parse(text: &str) -> Result<Self, MetaPropertiesError> {
        Self::parse_with_version(text).map(|(meta, _)| meta)
    }

    pub(super) fn parse_with_version(text: &str) -> Result<(Self, Version), MetaPropertiesError> {
        let entry = |property: Property| (property.key, property.value);
        let properties = properties::parse_str(text)?.into_iter().map(entry);
        let properties = properties.collect::<BTreeMap<_, _>>();
        let get = |key| properties.get(key).ok_or(MetaPropertiesError::Missing(key));
        let bad = |key, value: &str| MetaPropertiesError::Value {
            key,
            value: value.to_owned(),
        };
        // Version 0 may lack either id. Kafka then accepts it only with ZooKeeper.
        let has_both_ids = get("broker.id").and(get("cluster.id")).is_ok();
        let version = match get("version")?.as_str() {
            "0" if has_both_ids => Version::V0,
            "1" => Version::V1,
            other => return Err(bad("version", other)),
        };
        let node_key = version.node_id_key();
        let node = get(node_key)?;
        let directory = properties.get("directory.id");
        let meta = Self {
            cluster_id: get("cluster.id")?.clone(),
            node_id: BrokerId(node.parse().map_err(|_| bad(node_key, node))?),
            directory_id: directory
                .map(|text| uuid_text::parse(text).ok_or_else(|| bad("directory.id", text)))
                .transpose()?,
        };
        Ok((meta, version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatted_text_can_be_parsed() {
        let meta = MetaProperties {
            cluster_id: "MkU3OEVBNTcwNTJENDM2Qg".to_owned(),
            node_id: BrokerId(1),
            directory_id: Some(Uuid::from_u128(7 << 64)),
        };
        assert_eq!(MetaProperties::parse(&meta.format()), Ok(meta));
    }

    #[test]
    fn a_cluster_id_keeps_blanks_and_special_characters() {
        for id in [" x ", "\u{1d54a} ", "a=b:c", "#x", "\\", "a\n b\t"] {
            let meta = MetaProperties {
                cluster_id: id.to_owned(),
                node_id: BrokerId(1),
                directory_id: None,
            };
            assert_eq!(MetaProperties::parse(&meta.format()), Ok(meta));
        }
    }

    #[test]
    fn a_file_written_by_kafka_can_be_parsed() {
        let text =
            "#\n#Sat Nov 21 05:00:00 UTC 2026\ncluster.id=abc\nversion=1\nnode.id=3\nother=x\n";
        let meta = MetaProperties::parse(text).unwrap();
        assert_eq!((meta.node_id, meta.directory_id), (BrokerId(3), None));
        for broken in [
            "",
            "version=1\nnode.id=1\n",
            "version=0\nbroker.id=1\n",
            "version=0\nnode.id=1\ncluster.id=a\n",
            "version=1\nbroker.id=1\ncluster.id=a\n",
            "version=2\nnode.id=1\ncluster.id=a\n",
            "version=1\nnode.id=x\ncluster.id=a\n",
            "version=1\nnode.id=1\ncluster.id=a\ndirectory.id=short\n",
            "version=1\nnode.id=1\ncluster.id=\\u12\n",
        ] {
            assert!(MetaProperties::parse(broken).is_err(), "{broken:?}");
        }
    }
}
