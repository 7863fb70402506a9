//! A follower watches its leader, and asks for an election when the leader is gone or cannot be reached.
//!
//! Raft only notices a leader whose messages stop. Brokers, however, have to connect to the leader, so one that can
//! send but accepts no connections is of no use. Each follower therefore greets its leader as often as that sends
//! heartbeats, and now and then opens a new connection to it. The same greetings show at once when its process has ended.
//!
//! All of this is evidence, not proof. A follower that is wrong costs an election at most, and only if a majority is
//! wrong with it; see `engine/candidacy.rs`.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Voter;
use crate::engine::Engine;
use crate::engine::peers::Finding;
use crate::raft_types::Vote;
use crate::settings::Elections;

/// The longest pause between two polls after a start.
const START_PAUSE: Duration = Duration::from_millis(100);

impl Voter {
    /// Elect the first leader, and then watch each leader that this node follows as a voter.
    pub(super) async fn watch_leaders(&self, engine: &Engine) -> Infallible {
        tokio::select! {
            () = self.elect_first_leader(engine) => {}
            () = self.until(|state| state.leader.is_some()) => {}
        }
        loop {
            let Some(leader) = self.followed(engine) else {
                self.next_state().await;
                continue;
            };
            tokio::select! {
                biased;
                () = self.until_replaced(engine, leader) => {}
                never = self.examine(engine, leader) => match never {},
                never = self.campaign(engine, leader) => match never {},
            }
            engine.inbox.give_up_on(None);
        }
    }

    /// Wait for a change of the state, but not for long: it does not show that the same node was elected again.
    async fn next_state(&self) {
        let mut states = self.state.subscribe();
        let _ = timeout(self.settings.interval(), states.changed()).await;
    }

    /// When all voters have just been started, nobody has to wait for the silence of a leader.
    async fn elect_first_leader(&self, engine: &Engine) {
        let pause = self.settings.interval().min(START_PAUSE);
        let end = Instant::now() + self.settings.resign_after();
        while Instant::now() < end {
            sleep(pause).await;
            let view = engine.view();
            let has_choice = view.is_voter(&self.id) && view.voters.len() > 1;
            if !has_choice || engine.lead_if_first().await {
                return;
            }
        }
    }

    /// The vote of the leader that this node hears from, if it is a voter and does not lead itself.
    fn followed(&self, engine: &Engine) -> Option<Vote> {
        let (view, vote) = (engine.view(), engine.vote());
        let leader = view.leader.filter(|id| *id != self.id)?;
        (view.is_voter(&self.id) && vote.committed && vote.leader_id.node_id == leader)
            .then_some(vote)
    }

    async fn until_replaced(&self, engine: &Engine, leader: Vote) {
        while self.followed(engine) == Some(leader) {
            self.next_state().await;
        }
    }

    /// Give up on the leader while there is evidence against it.
    async fn examine(&self, engine: &Engine, leader: Vote) -> Infallible {
        let (id, settings) = (leader.leader_id.node_id, &self.settings);
        let (mut reached_at, mut has_led, mut has_given_up) = (Instant::now(), false, false);
        let (mut connect_at, mut address) = (reached_at, String::new());
        loop {
            let view = engine.view();
            // A leader that has removed itself from the quorum leads for a moment longer.
            address = view.peer(&id).map_or(address, |it| it.address);
            let own = self.report(&view);
            let connects = Instant::now() >= connect_at;
            let finding = self.peers.examine(id, &address, &own, connects).await;
            if matches!(finding, Finding::Leads | Finding::DoesNotLead) {
                reached_at = Instant::now();
                if connects {
                    connect_at = reached_at + settings.resign_after();
                }
            }
            has_led |= finding == Finding::Leads;
            let is_hasty = self.elections == Elections::OnEvidence;
            let reason = match &finding {
                Finding::Leads => None,
                // A new leader does not call itself so before a majority has answered it.
                Finding::DoesNotLead => {
                    (is_hasty && has_led).then_some("it does not lead any more")
                }
                Finding::Gone if is_hasty => Some("its process is gone"),
                _ if reached_at.elapsed() < settings.fetch_timeout => None,
                Finding::Gone => Some("it refuses connections"),
                Finding::Unreachable(error) => Some(error.as_str()),
            };
            if let Some(reason) = reason.filter(|_| !has_given_up) {
                let line = format!(
                    "asking the other voters to replace the leader, node {}: {reason}",
                    id.node_id
                );
                match finding {
                    // A leader resigns when it is stopped.
                    Finding::DoesNotLead => tracing::info!("{line}"),
                    _ => tracing::warn!("{line}"),
                }
            }
            has_given_up = reason.is_some();
            engine.inbox.give_up_on(has_given_up.then_some(leader));
            let pause = match finding {
                _ if has_given_up => settings.fetch_timeout / 2,
                // A process that is ending closes its connections a moment before it refuses new ones.
                Finding::Unreachable(_) if reached_at.elapsed() < 2 * settings.interval() => {
                    settings.interval() / 8
                }
                _ => settings.interval(),
            };
            sleep(pause).await;
        }
    }

    /// While this node has given up on the leader, look for a majority that has done the same.
    async fn campaign(&self, engine: &Engine, leader: Vote) -> Infallible {
        let interval = self.settings.interval();
        loop {
            engine.inbox.until_given_up_on(leader).await;
            // The others find the same evidence within one interval.
            let mut pause = interval / 10;
            while engine.inbox.has_given_up_on(leader) {
                engine.replace_leader(leader).await;
                sleep(pause).await;
                pause = interval.min(pause * 5 / 4);
            }
        }
    }
}
