//! `AclAuthorizer`, which kept its ACLs in ZooKeeper, as a name for our authorizer.
//!
//! A cluster that begins with this name has all its ACLs in its own metadata. Any other cluster may rely on ACLs that are
//! still in ZooKeeper, and would lose their protection. So new data directories get a marker, and older ones are refused.

use std::path::Path;

use ottla_config::BrokerConfig;
use ottla_replication::cluster::JoinError;
use ottla_storage::fs::{Fs, write_atomically};
use ottla_storage::log_dir::ACL_AUTHORIZER_FILE;
use ottla_storage::meta_properties;

use super::{DataDirError, StartError};

/// Marks a directory that is about to be formatted.
pub(super) fn mark(fs: &dyn Fs, config: &BrokerConfig, dir: &Path) -> Result<(), DataDirError> {
    if !config.security.has_authorizer_of_zookeeper() {
        return Ok(());
    }
    let text = "# In this directory, AclAuthorizer stands for StandardAuthorizer.\n";
    let written = write_atomically(fs, &dir.join(ACL_AUTHORIZER_FILE), text.as_bytes());
    written.map_err(|error| DataDirError::Format {
        dir: dir.to_owned(),
        reason: error.to_string(),
    })
}

/// Refuses the name if the data directories were formatted without it.
pub(super) fn check(fs: &dyn Fs, config: &BrokerConfig) -> Result<(), StartError> {
    if !config.security.has_authorizer_of_zookeeper() {
        return Ok(());
    }
    let dirs = config.log_dirs();
    let with = |name: &str| {
        let mut dirs = dirs.iter();
        dirs.find(|dir| matches!(fs.stat(&dir.join(name)), Ok(Some(_))))
    };
    match (with(meta_properties::FILE_NAME), with(ACL_AUTHORIZER_FILE)) {
        (Some(dir), None) => Err(JoinError::Config(format!(
            "authorizer.class.name is {}, which keeps ACLs in ZooKeeper, and {} was not created with it. Ottla cannot read \
             ACLs from there: use org.apache.kafka.metadata.authorizer.StandardAuthorizer, and check them with `ottla acl list`",
            config.security.authorizer_class_name,
            dir.display()
        ))
        .into()),
        _ => Ok(()),
    }
}
