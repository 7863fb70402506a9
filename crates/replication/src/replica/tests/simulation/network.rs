//! How messages arrive: in any order, twice, or not at all.

use ottla_protocol::ids::BrokerId;
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, FetchResponse};

use super::{Fault, Message, Simulation};
use crate::replica::tests::node::{FETCH_VERSION, FetchAnswer};

/// A request that reads ahead has the id of the last one plus this, which no other request has.
const READ_AHEAD_STEP: u64 = 1 << 32;

impl Simulation {
    /// Deliver any of the messages, lose it, or deliver it twice.
    pub(super) fn deliver(&mut self) {
        if self.network.is_empty() {
            return;
        }
        let at = self.random.below(self.network.len() as u64) as usize;
        let message = self.network.swap_remove(at);
        let is_lost = !self.is_healing && self.random.chance(5);
        self.exposed = None;
        self.receive(message, is_lost);
        if let Some(id) = self.exposed.take()
            && !self.is_healing
            && self.random.chance(50)
        {
            self.kill(id);
        }
    }

    pub(super) fn receive(&mut self, message: Message, is_lost: bool) {
        let is_repeated = !self.is_healing && self.random.chance(5);
        match message {
            Message::Fetch {
                from,
                to,
                id,
                request,
            } => {
                let node = self.node(to).filter(|_| !is_lost);
                let answer = node.map(|node| node.answer(&request));
                if is_repeated && answer.is_some() {
                    let request = request.clone();
                    self.network.push(Message::Fetch {
                        from,
                        to,
                        id,
                        request,
                    });
                }
                self.network.push(Message::Fetched {
                    from: to,
                    to: from,
                    id,
                    answer,
                });
            }
            Message::Fetched {
                from,
                to,
                id,
                answer,
            } => {
                let response = answer.filter(|_| !is_lost).and_then(FetchAnswer::send);
                self.fetched(from, to, id, response);
            }
            Message::AlterPartition { from, id, request } => {
                let response = (!is_lost).then(|| self.alter_partition(&request));
                self.network.push(Message::AlteredPartition {
                    to: from,
                    id,
                    response,
                });
            }
            Message::AlteredPartition { to, id, response } => {
                let Some(node) = self.node(to) else { return };
                let pending = node
                    .pending_isr_changes
                    .take_if(|(pending, _)| *pending == id);
                let Some((_, changes)) = pending else { return };
                match response.filter(|_| !is_lost) {
                    Some(response) => {
                        node.isr_changes.handle_response(changes, &response);
                    }
                    None => node.isr_changes.handle_failure(changes),
                }
                self.settle(to);
            }
        }
    }

    fn fetched(&mut self, from: BrokerId, to: BrokerId, id: u64, response: Option<FetchResponse>) {
        let fault = self.fault;
        let reads_ahead = self.reads_ahead;
        let mut next = None;
        let Some(node) = self.node(to) else { return };
        let now = node.now();
        let before = node.end();
        let Some((fetcher, pending)) = node.fetchers.get_mut(&from) else {
            return;
        };
        if pending.take_if(|pending| *pending == id).is_none() {
            return;
        }
        match response {
            Some(mut response) => {
                let topics = response.responses.iter_mut();
                for data in topics.flat_map(|topic| &mut topic.partitions) {
                    data.high_watermark += i64::from(fault == Some(Fault::HighWatermark));
                }
                let accepted = fetcher.accept(&response, now);
                if reads_ahead {
                    next = fetcher.read_ahead(&response, &accepted, FETCH_VERSION, node.epoch, now);
                    *pending = next.as_ref().map(|_| id + READ_AHEAD_STEP);
                }
                fetcher.apply(&response, accepted, now);
            }
            None => fetcher.handle_failure(now),
        }
        let after = node.end();
        node.has_truncated |= after < before;
        if after > before && std::mem::take(&mut node.has_truncated) {
            self.exposed = Some(to);
        }
        self.network.extend(next.map(|request| Message::Fetch {
            from: to,
            to: from,
            id: id + READ_AHEAD_STEP,
            request,
        }));
        self.settle(to);
    }

    fn alter_partition(&mut self, request: &AlterPartitionRequest) -> AlterPartitionResponse {
        if self.fault != Some(Fault::OwnIsr) {
            return self.metadata.alter_partition(request);
        }
        // The controller agrees and tells the brokers, but does not remember it.
        let image = self.metadata.image.clone();
        let response = self.metadata.alter_partition(request);
        self.metadata.image = image;
        response
    }
}
