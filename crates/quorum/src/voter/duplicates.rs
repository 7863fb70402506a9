//! The nodes that keep greeting the leader with the node id of another member that is running. No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_protocol::ids::BrokerId;
use tokio::time::Instant;

use crate::formation::report::Report;
use crate::formation::view::View;
use crate::member::Peer;

/// A duplicate is reported once it has greeted for this long, and until it has been quiet for as long. The predecessor of
/// a node with a new disk counts as silent much sooner.
const PERIOD: Duration = Duration::from_secs(10);

/// The latest duplicate of each member.
#[derive(Debug, Default)]
pub(super) struct Duplicates(BTreeMap<BrokerId, Duplicate>);

#[derive(Debug)]
struct Duplicate {
    address: String,
    first: Instant,
    last: Instant,
}

impl Duplicates {
    pub(super) fn note(&mut self, view: &View, greeting: &Report, now: Instant) {
        let node_id = greeting.id.node_id;
        let mut namesakes = view
            .member_records
            .keys()
            .filter(|id| id.node_id == node_id);
        if view.member_records.contains_key(&greeting.id)
            || !namesakes.any(|id| view.is_answering(id))
        {
            return;
        }
        self.0.retain(|_, it| now < it.last + PERIOD);
        let duplicate = Duplicate {
            address: greeting.contact.address.clone(),
            first: self.0.get(&node_id).map_or(now, |it| it.first),
            last: now,
        };
        self.0.insert(node_id, duplicate);
    }

    pub(super) fn lasting(&self, now: Instant) -> Vec<Peer> {
        let all = self.0.iter();
        let lasting = all.filter(|(_, it)| it.last >= it.first + PERIOD && now < it.last + PERIOD);
        let peers = lasting.map(|(id, it)| Peer {
            node_id: *id,
            address: it.address.clone(),
        });
        peers.collect()
    }
}
