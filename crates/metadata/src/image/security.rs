//! ACLs and SCRAM credentials. They are stored as records so that snapshots include them.

use rpds::RedBlackTreeMapSync;

use crate::record::{MetadataRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord};

mod acl_codes;
mod acl_filter;
pub mod acls;
mod network;
mod pattern_map;

pub use acls::AclsImage;

/// All SCRAM credentials, by mechanism and user.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScramImage {
    entries: RedBlackTreeMapSync<(i8, String), UserScramCredentialRecord>,
}

impl ScramImage {
    /// All credentials, ordered by mechanism and user.
    pub fn iter(&self) -> impl Iterator<Item = &UserScramCredentialRecord> {
        self.entries.values()
    }

    /// The credentials of a user for a mechanism.
    pub fn get(&self, mechanism: i8, user: &str) -> Option<&UserScramCredentialRecord> {
        self.entries.get(&(mechanism, user.to_owned()))
    }

    /// The credentials of the first user that has any for a mechanism.
    pub fn first_of(&self, mechanism: i8) -> Option<&UserScramCredentialRecord> {
        let (_, first) = self.entries.range((mechanism, String::new())..).next()?;
        Some(first).filter(|first| first.mechanism == mechanism)
    }

    pub fn add(&mut self, record: &UserScramCredentialRecord) {
        let key = (record.mechanism, record.name.clone());
        self.entries.insert_mut(key, record.clone());
    }

    pub fn remove(&mut self, record: &RemoveUserScramCredentialRecord) {
        let key = (record.mechanism, record.name.clone());
        self.entries.remove_mut(&key);
    }

    pub fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.iter().map(|entry| entry.clone().into()));
    }
}
