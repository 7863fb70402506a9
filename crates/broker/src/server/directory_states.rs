//! The states of the data directories, for the heartbeats of a cluster member: the controller moves leaderships away from
//! failed directories, and puts no new partitions into cordoned ones.

use std::sync::Arc;

use ottla_node::broker::Broker;
use ottla_replication::cluster::{DirectoryStates, ReadDirectories};

/// Reads the states of `broker`'s directories.
pub(super) fn directory_reader(broker: &Broker) -> ReadDirectories {
    // Weak, because the heartbeats end after the partitions.
    let partitions = Arc::downgrade(&broker.parts().partitions);
    Arc::new(move || {
        let Some(partitions) = partitions.upgrade() else {
            return DirectoryStates::default();
        };
        let mut states = DirectoryStates::default();
        let logs = partitions.logs();
        for (index, (dir, failure)) in logs.dirs().zip(logs.dir_failures()).enumerate() {
            let Some(id) = dir.meta().and_then(|meta| meta.directory_id) else {
                continue;
            };
            if failure.error().is_some() {
                states.offline.push(id);
            }
            if logs.is_cordoned(index) {
                states.cordoned.push(id);
            }
        }
        states
    })
}
