//! Finds the leader of the metadata quorum, which is the active controller (`KafkaRaftClient.maybeHandleCommonResponse`).
//!
//! Every controller names the leader that it knows, with its epoch; the highest epoch counts. While the leader answers,
//! only the leader is asked. If it does not, the bootstrap servers are asked in turn whether there is a new one, and
//! between them the leader again.
//!
//! A leader's address can change within its epoch: a controller that has moved is elected before the metadata has its new
//! address. So an address is only kept while the leader answers there. Otherwise the one that was named last counts.

use std::collections::BTreeMap;

use ottla_config::Endpoint;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch};

/// The active controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    /// Its node id.
    pub(super) id: BrokerId,
    /// The epoch in which it was elected.
    pub(super) epoch: LeaderEpoch,
    /// Its address on the controller listener.
    pub(super) endpoint: Endpoint,
}

/// What a controller says about the leader in its answer to a Fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Named {
    /// The error code of the answer, if there is one.
    pub(super) error: Option<ResponseError>,
    /// The leader; `None` if there is none, or the controller does not know it.
    pub(super) leader: Option<BrokerId>,
    /// The epoch of the controller.
    pub(super) epoch: LeaderEpoch,
    /// The address of the leader, which old controllers do not send.
    pub(super) endpoint: Option<Endpoint>,
}

/// Whether the rest of an answer counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is from the leader.
    Valid,
    /// It only helps to find the leader: ask again.
    AskAgain,
}

/// Decides which controller to ask next for the leader of the quorum.
#[derive(Clone, Debug)]
pub(super) struct LeaderFinder {
    bootstrap: Vec<Endpoint>,
    /// Addresses of the voters, from the metadata log or `controller.quorum.voters`.
    voters: BTreeMap<BrokerId, Endpoint>,
    next: usize,
    epoch: LeaderEpoch,
    leader: Option<Leader>,
    /// The leader did not answer, so the next one to ask is another controller.
    is_leader_silent: bool,
}

impl LeaderFinder {
    /// Start with the servers to ask, and the highest epoch that this node has seen.
    pub(super) fn new(bootstrap: Vec<Endpoint>, epoch: LeaderEpoch) -> Self {
        Self {
            bootstrap,
            voters: BTreeMap::new(),
            next: 0,
            epoch,
            leader: None,
            is_leader_silent: false,
        }
    }

    /// Set the address of a voter.
    pub(super) fn know_voter(&mut self, id: BrokerId, endpoint: Endpoint) {
        self.voters.insert(id, endpoint);
    }

    /// The highest epoch.
    pub(super) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The leader of that epoch, if known.
    pub(super) fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref()
    }

    /// The controller to ask next; `None` if no address is known at all.
    pub(super) fn next(&self) -> Option<&Endpoint> {
        match &self.leader {
            Some(leader) if !self.is_leader_silent => Some(&leader.endpoint),
            leader => self
                .bootstrap
                .get(self.next)
                .or(leader.as_ref().map(|leader| &leader.endpoint)),
        }
    }

    /// [`Self::next`] did not answer.
    pub(super) fn record_silence(&mut self) {
        if let Some(leader) = self.leader.as_ref().filter(|_| !self.is_leader_silent) {
            let is_next = self.bootstrap.get(self.next) == Some(&leader.endpoint);
            self.is_leader_silent = true;
            if is_next {
                self.skip();
            }
        } else {
            self.skip();
            self.is_leader_silent = false;
        }
    }

    /// [`Self::next`] has answered.
    pub(super) fn answered(&mut self, from: &Endpoint, named: Named) -> Verdict {
        use ResponseError::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownLeaderEpoch};
        if named.epoch < self.epoch || named.error == Some(UnknownLeaderEpoch) {
            // It has not heard of the latest election yet.
            self.record_silence();
            return Verdict::AskAgain;
        }
        let is_leader = !matches!(named.error, Some(FencedLeaderEpoch | NotLeaderOrFollower));
        let is_new = named.epoch > self.epoch;
        if is_new {
            self.epoch = named.epoch;
            self.leader = None;
        }
        let was_silent = std::mem::take(&mut self.is_leader_silent);
        if let Some(leader) = &mut self.leader {
            let is_there = is_leader && leader.endpoint == *from;
            if !is_there
                && named.leader == Some(leader.id)
                && let Some(endpoint) = named.endpoint
            {
                leader.endpoint = endpoint;
            }
        } else {
            self.leader = named.leader.and_then(|id| {
                let known = named.endpoint.or_else(|| self.voters.get(&id).cloned());
                Some(Leader {
                    id,
                    epoch: named.epoch,
                    endpoint: known.or_else(|| is_leader.then(|| from.clone()))?,
                })
            });
        }
        // If the leader stays silent, another one may know more.
        if was_silent || self.leader.is_none() {
            self.skip();
        }
        if is_leader && !is_new && self.leader.is_some() {
            return Verdict::Valid;
        }
        if let Some(leader) = &self.leader {
            // It has resigned, and the others may know its successor.
            let has_resigned = named.error == Some(NotLeaderOrFollower);
            self.is_leader_silent = has_resigned && leader.endpoint == *from;
        }
        Verdict::AskAgain
    }

    fn skip(&mut self) {
        self.next = (self.next + 1) % self.bootstrap.len().max(1);
    }
}

/// What follows the reason why a broker has not reached any of its `controllers` yet.
pub(super) fn advice_for(controllers: &[Endpoint]) -> &'static str {
    match controllers {
        [_] => {
            ". If that node is also a broker, it needs ottla.controller.listener.enable=true before others can join it \
             (in a container: `KAFKA_OTTLA_CONTROLLER_LISTENER_ENABLE: \"true\"`)"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    fn endpoint(node: i32) -> Endpoint {
        Endpoint {
            host: format!("c{node}"),
            port: 9093,
        }
    }

    /// Controllers 1 to 3, some of which are down or have not heard of the latest election.
    struct Quorum {
        leader: Option<i32>,
        epoch: i32,
        down: Vec<i32>,
        behind: Vec<i32>,
        has_endpoints: bool,
    }

    impl Quorum {
        fn ask(&self, finder: &mut LeaderFinder) -> Option<Verdict> {
            let asked = finder.next().unwrap().clone();
            let node = (1..=3).find(|node| endpoint(*node) == asked).unwrap();
            if self.down.contains(&node) {
                finder.record_silence();
                return None;
            }
            let is_behind = self.behind.contains(&node);
            let (leader, epoch) = match is_behind {
                true => (None, self.epoch - 1),
                false => (self.leader, self.epoch),
            };
            let error = match finder.epoch().0.cmp(&epoch) {
                _ if leader != Some(node) => Some(ResponseError::NotLeaderOrFollower),
                std::cmp::Ordering::Less => Some(ResponseError::FencedLeaderEpoch),
                std::cmp::Ordering::Greater => Some(ResponseError::UnknownLeaderEpoch),
                std::cmp::Ordering::Equal => None,
            };
            let named = Named {
                error,
                leader: leader.map(BrokerId),
                epoch: LeaderEpoch(epoch),
                endpoint: leader.filter(|_| self.has_endpoints).map(endpoint),
            };
            Some(finder.answered(&asked, named))
        }
    }

    fn finder() -> LeaderFinder {
        LeaderFinder::new((1..=3).map(endpoint).collect(), LeaderEpoch(0))
    }

    #[test]
    fn the_leader_is_found_whatever_happens_to_the_others() {
        for seed in seeds(3000) {
            let mut finder = finder();
            let mut random = Random(seed);
            let mut pick = |limit| random.below(limit);
            let has_endpoints = pick(2) == 0;
            if !has_endpoints {
                (1..=3).for_each(|node| finder.know_voter(BrokerId(node), endpoint(node)));
            }
            let mut epoch = 1;
            for _ in 0..5 {
                epoch += 1 + pick(2) as i32;
                let leader = 1 + pick(3) as i32;
                let others = (1..=3).filter(|node| *node != leader);
                let others: Vec<_> = others.collect();
                let chosen = |pick: u64| others.iter().copied().take(pick as usize).collect();
                let mut quorum = Quorum {
                    leader: None,
                    epoch,
                    down: chosen(pick(2)),
                    behind: Vec::new(),
                    has_endpoints,
                };
                for _ in 0..pick(6) {
                    let verdict = quorum.ask(&mut finder);
                    assert_ne!(verdict, Some(Verdict::Valid), "there is no leader yet");
                }
                quorum.leader = Some(leader);
                quorum.behind = chosen(pick(3));
                let asked = (1..=12).find(|_| quorum.ask(&mut finder) == Some(Verdict::Valid));
                assert!(asked.is_some(), "seed {seed}: {finder:?}");
                let found = finder.leader().unwrap();
                assert_eq!((found.id.0, found.epoch.0), (leader, epoch));
                assert_eq!(quorum.ask(&mut finder), Some(Verdict::Valid), "it stays");
            }
        }
    }

    #[test]
    fn a_leader_that_names_itself_is_asked_next() {
        let mut finder = finder();
        let quorum = Quorum {
            leader: Some(1),
            epoch: 4,
            down: Vec::new(),
            behind: Vec::new(),
            has_endpoints: true,
        };
        assert_eq!(quorum.ask(&mut finder), Some(Verdict::AskAgain));
        assert_eq!(quorum.ask(&mut finder), Some(Verdict::Valid));
    }

    /// The controller that is asked next says that node 1 leads, at the address of node `at`.
    fn hear(finder: &mut LeaderFinder, error: Option<ResponseError>, at: i32) -> Verdict {
        let named = Named {
            error,
            leader: Some(BrokerId(1)),
            epoch: LeaderEpoch(4),
            endpoint: Some(endpoint(at)),
        };
        let asked = finder.next().unwrap().clone();
        finder.answered(&asked, named)
    }

    #[test]
    fn a_leader_that_has_moved_is_found_within_its_epoch() {
        // The new address comes from the leader itself, or from a follower.
        for error in [None, Some(ResponseError::NotLeaderOrFollower)] {
            let mut finder = finder();
            hear(&mut finder, Some(ResponseError::FencedLeaderEpoch), 9);
            assert_eq!(finder.next(), Some(&endpoint(9)));
            finder.record_silence();
            hear(&mut finder, error, 8);
            assert_eq!(finder.leader().unwrap().endpoint, endpoint(8));
            assert_eq!(finder.next(), Some(&endpoint(8)));
        }
    }

    #[test]
    fn a_follower_at_the_old_address_of_the_leader_leads_to_the_new_one() {
        let mut finder = finder();
        hear(&mut finder, Some(ResponseError::FencedLeaderEpoch), 2);
        hear(&mut finder, Some(ResponseError::NotLeaderOrFollower), 3);
        assert_eq!(finder.next(), Some(&endpoint(3)));
    }

    #[test]
    fn an_address_at_which_the_leader_answers_is_kept() {
        let mut finder = finder();
        hear(&mut finder, Some(ResponseError::FencedLeaderEpoch), 1);
        assert_eq!(hear(&mut finder, None, 9), Verdict::Valid);
        assert_eq!(finder.next(), Some(&endpoint(1)));
    }

    #[test]
    fn a_silent_leader_is_asked_again_between_the_others() {
        let mut finder = finder();
        let mut quorum = Quorum {
            leader: Some(3),
            epoch: 4,
            down: Vec::new(),
            behind: Vec::new(),
            has_endpoints: true,
        };
        while quorum.ask(&mut finder) != Some(Verdict::Valid) {}
        quorum.down = vec![1, 2, 3];
        let mut asked = Vec::new();
        for _ in 0..12 {
            asked.push(finder.next().unwrap().clone());
            quorum.ask(&mut finder);
        }
        for pair in asked.chunks(2) {
            assert_eq!(pair[0], endpoint(3));
            assert_ne!(pair[1], endpoint(3), "it has just been asked: {asked:?}");
        }
        assert!([1, 2].map(endpoint).iter().all(|one| asked.contains(one)));
        assert_eq!(finder.leader().unwrap().id.0, 3, "it is not forgotten");
    }
}
