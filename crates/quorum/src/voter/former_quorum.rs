//! Keeps a voter that has lost its disk, and lists only itself, from becoming a second cluster.
//!
//! Such a node has nobody to greet. But if its quorum has grown since the list was written, the other voters keep sending
//! Raft messages to its address.

use std::io;

use tokio::time::sleep;

use super::Voter;
use crate::formation::report::{Report, Standing};
use crate::member::{Group, MemberId};
use crate::state_machine::Origin;

impl Voter {
    /// Before this node founds a quorum alone and without metadata, give a former one the time to call.
    pub(super) async fn listen_for_former_quorum(&self, own: &Report) {
        if own.listed.len() == 1 && !matches!(own.standing, Standing::Alone(Origin::Metadata(_))) {
            sleep(self.settings.fetch_timeout / 2).await;
        }
    }

    /// Take note of a Raft message for the member `receiver` of `group`.
    pub(super) fn note_caller(&self, group: &Group, receiver: MemberId) {
        if self.settings.voters.len() > 1
            || receiver.node_id != self.id.node_id
            || receiver == self.id
        {
            return;
        }
        let view = self.view();
        let own = self.report(&view);
        let lists_itself = own.listed.iter().all(|it| it.node_id == self.id.node_id);
        // After `ottla quorum recover`, voters of the same cluster may still call in the name of the lost quorum.
        let is_foreign = own
            .group()
            .is_none_or(|it| it.cluster_id != group.cluster_id);
        if lists_itself && is_foreign && view.member_records.len() <= 1 {
            self.former_cluster
                .send_replace(Some(group.cluster_id.clone()));
        }
    }

    /// Returns when a former quorum has called.
    pub(super) async fn called_by_former_quorum(&self) -> io::Error {
        let mut calls = self.former_cluster.subscribe();
        let cluster = calls
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|it| it.clone());
        io::Error::other(format!(
            "the voters of cluster {} expect node {} at this address, so it must not be a cluster by itself. To rejoin them, \
             list all voters in controller.quorum.voters, and start it with empty data directories",
            cluster.unwrap_or_default(),
            self.id.node_id
        ))
    }
}
