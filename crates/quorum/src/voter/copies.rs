//! Tells a voter that has moved from one that runs on a copy of another voter's disk.
//!
//! Both have the Raft files of a member, and often a new address. But only in the case of a copy does that member still answer
//! at its stored address. Two processes that vote as one member would break Raft, so a copy takes no part in it.

use std::io;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use ottla_storage::lock::lock;
use tokio::time::sleep;

use super::Voter;
use crate::engine::disk::Disk;
use crate::formation::report::{Report, Standing, reports, silent};
use crate::formation::view::View;
use crate::member::Peer;

impl Voter {
    /// If this node has a new address, look for a member that runs twice: this one, or another one in its list of voters.
    /// Returns the original of that member.
    pub(super) async fn find_original(&self, disk: &Disk) -> io::Result<Option<Peer>> {
        let members = disk.run(|disk| disk.store()?.members()).await?;
        let members = members.unwrap_or_default();
        let own = self.report(&View::default());
        let stored = members
            .get_node(&self.id)
            .map(|member_record| &member_record.contact);
        let Some(stored) = stored.filter(|it| it.address != own.contact.address) else {
            return Ok(None);
        };
        // A leader would take the new address from the greeting.
        let greeting = Report {
            contact: stored.clone(),
            ..own.clone()
        };
        for is_last_attempt in [false, true] {
            let at_stored = members.nodes().map(|(id, member_record)| {
                let (node_id, address) = (id.node_id, member_record.contact.address.clone());
                self.peers.greet(Peer { node_id, address }, &greeting)
            });
            let at_stored: Vec<_> = at_stored.collect();
            let at_listed = self.greet(&greeting, own.listed.clone());
            let (at_stored, at_listed) = tokio::join!(join_all(at_stored), at_listed);
            for copy in [&own].into_iter().chain(reports(&at_listed)) {
                if let Some(original) = at_stored
                    .iter()
                    .find(|it| it.report.as_ref().is_ok_and(|it| it.is_twin_of(copy)))
                {
                    return Ok(Some(original.peer.clone()));
                }
            }
            if is_last_attempt
                || silent(&at_listed).is_empty()
                || reports(&at_stored).next().is_none()
            {
                break;
            }
            // Other copies may be starting together with this one.
            sleep(self.settings.fetch_timeout).await;
        }
        Ok(None)
    }

    /// Returns if another process answers as this member at this node's own address. That happens to a copy that has the
    /// settings of its original. Such a copy never gets a request, so the first request ends the search.
    pub(super) async fn original_at_own_address(&self) -> Peer {
        let own = self.report(&View::default());
        let peer = Peer {
            node_id: self.id.node_id,
            address: own.contact.address.clone(),
        };
        // With a group, the original would take over the contact in the greeting.
        let greeting = Report {
            standing: Standing::Alone(lock(&self.local).1.clone()),
            ..own.clone()
        };
        loop {
            let answer = self.peers.greet(peer.clone(), &greeting).await;
            if self.was_called.load(Ordering::SeqCst) {
                return std::future::pending().await;
            }
            if answer
                .report
                .is_ok_and(|it| (it.id, it.group()) == (own.id, own.group()))
            {
                return peer;
            }
            sleep(self.settings.interval() / 4).await;
        }
    }

    /// For the leader: if `greeting` announces a new address of a member that still answers at its stored one, that member.
    pub(super) async fn original_of(&self, greeting: &Report) -> Option<Peer> {
        let view = self.view();
        let stored = view.peer(&greeting.id);
        let stored = stored.filter(|it| it.address != greeting.contact.address)?;
        let answer = self.peers.greet(stored, &self.report(&view)).await;
        answer
            .report
            .ok()?
            .is_twin_of(greeting)
            .then_some(answer.peer)
    }
}
