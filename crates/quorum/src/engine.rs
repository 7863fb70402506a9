//! openraft with our storage, state machine and network.
//!
//! openraft decides everything about elections, replication and commits. This module starts it, translates calls and
//! errors, and turns its metrics into a [`View`].

pub(crate) mod applier;
mod candidacy;
mod commits;
pub(crate) mod disk;
mod inbox;
pub(crate) mod log_storage;
mod network;
pub(crate) mod peers;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::{
    ChangeMembers, Config, Instant as _, Precondition, RaftMetrics, ReadPolicy, ServerState,
    SnapshotPolicy,
};
use ottla_storage::lock::lock;
use tokio::time::Instant;

use crate::formation::changes::Change;
use crate::formation::view::{Progress, View};
use crate::limits::{BATCH_LEN, MAX_LIST_LEN};
use crate::member::{Group, MemberId};
use crate::quorum::ChangeError;
use crate::raft_types::{LeaderId, LogId, Proposal, Types};
use crate::settings::Settings;
use applier::Applier;
use commits::HeardCommit;
use disk::Disk;
use inbox::Inbox;
use log_storage::LogStorage;
use network::Network;
use peers::Peers;

type Raft = openraft::Raft<Types, Applier>;

/// Why a write or a confirmation has not succeeded.
#[derive(Debug)]
pub(crate) enum Failure {
    /// No quorum has answered lately. Nothing was appended, and another attempt may succeed.
    NoQuorum,
    /// Nothing was appended.
    NotLeader,
    /// The entry may have been appended.
    Unknown,
}

/// A member of a group that takes part in Raft.
pub(crate) struct Engine {
    id: MemberId,
    settings: Arc<Settings>,
    raft: Raft,
    disk: Disk,
    peers: Arc<Peers>,
    pub(crate) inbox: Inbox,
    /// Bytes that were applied since the last snapshot was begun.
    since_snapshot: Arc<AtomicU64>,
    /// The last term in which this member was seen to lead, and since when.
    leading_since: Mutex<Option<(u64, Instant)>>,
    /// See [`Self::keep_silences`].
    is_silent: Arc<AtomicBool>,
}

impl Engine {
    /// Load the snapshot into the state machine, and start Raft.
    pub(crate) async fn start(
        id: MemberId,
        group: Group,
        settings: Arc<Settings>,
        disk: Disk,
        peers: Arc<Peers>,
    ) -> io::Result<Self> {
        let since_snapshot = Arc::new(AtomicU64::new(0));
        let applier = Applier::load(disk.clone(), Arc::clone(&since_snapshot)).await?;
        let config = config(&settings).validate().map_err(io::Error::other)?;
        let is_silent = Arc::new(AtomicBool::new(false));
        let heard_commit = Arc::<HeardCommit>::default();
        let network = Network {
            heard_commit: Arc::clone(&heard_commit),
            is_silent: Arc::clone(&is_silent),
            group: group.clone(),
            peers: Arc::clone(&peers),
        };
        let log = LogStorage(disk.clone());
        let raft = Raft::new(id, Arc::new(config), network, log, applier).await;
        let raft = raft.map_err(|fatal| disk.error_or(&fatal))?;
        Ok(Self {
            inbox: Inbox::new(id, group, raft.clone(), disk.clone(), heard_commit),
            id,
            settings,
            raft,
            disk,
            peers,
            since_snapshot,
            leading_since: Mutex::default(),
            is_silent,
        })
    }

    /// Call `on_change` whenever the view may have changed, until Raft stops. Returns why it has.
    pub(crate) async fn follow(&self, on_change: &(dyn Fn() + Sync)) -> io::Error {
        let mut metrics = self.raft.metrics();
        loop {
            let running = metrics.borrow_watched().running_state.clone();
            if let Err(fatal) = running {
                return self.disk.error_or(&fatal);
            }
            if self.inbox.has_diverged() {
                return io::Error::other(commits::DIVERGED);
            }
            on_change();
            // Raft reports nothing while it waits for the disk, but a leader must resign then too.
            let changed = tokio::time::timeout(self.settings.interval(), metrics.changed()).await;
            if matches!(changed, Ok(Err(_))) {
                return self.disk.error_or(&"Raft has stopped unexpectedly");
            }
        }
    }

    /// Make a leader that has resigned silent for half of the time, so that those who still hear it can elect another.
    /// openraft's `quorum_loss_probe_interval` begins that silence when the lease ends, which a short stall is enough for.
    pub(crate) async fn keep_silences(&self) -> Infallible {
        let period = self.settings.resign_after().as_millis();
        loop {
            let unheard = self.without_quorum_for();
            let is_silent = unheard.is_some_and(|time| time.as_millis() / period % 2 == 1);
            self.is_silent.store(is_silent, Ordering::Relaxed);
            tokio::time::sleep(self.settings.interval()).await;
        }
    }

    /// How long ago a quorum has answered this leader; `None` if this member does not lead.
    fn without_quorum_for(&self) -> Option<Duration> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        (metrics.state == ServerState::Leader).then(|| match metrics.last_quorum_acked {
            _ if metrics.membership_config.voter_ids().eq([self.id]) => Duration::ZERO,
            Some(at) => at.into_inner().elapsed(),
            None => self.leading_for(metrics.current_term),
        })
    }

    fn leading_for(&self, term: u64) -> Duration {
        let mut since = lock(&self.leading_since);
        since.take_if(|(seen, _)| *seen != term);
        let (_, at) = since.get_or_insert_with(|| (term, Instant::now()));
        at.elapsed()
    }

    /// Stop Raft. Its last calls to the disk may still be running.
    pub(crate) async fn stop(&self) {
        if let Err(error) = self.raft.try_shutdown().await {
            tracing::warn!(%error, "Raft has not stopped cleanly");
        }
    }

    /// The group as this member sees it now.
    pub(crate) fn view(&self) -> View {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let index = |id: &Option<LogId>| id.map(|id| id.index);
        let members = &metrics.membership_config;
        let mut sets = members.get_joint_config().iter().rev().cloned();
        let member_records = members
            .nodes()
            .map(|(id, member_record)| (*id, member_record.clone()));
        let mut view = View {
            term: metrics.current_term,
            leader: None,
            is_leading: false,
            voters: sets.next().unwrap_or_default(),
            outgoing: sets.next(),
            member_records: member_records.collect(),
            members_index: index(members.log_id()),
            last_index: metrics.last_log_index,
            committed_index: index(&metrics.local_committed),
            applied_index: index(&metrics.last_applied),
            snapshot_index: index(&metrics.snapshot),
            progress: BTreeMap::new(),
        };
        if metrics.state != ServerState::Leader {
            let heard = self.inbox.leader_within(self.settings.fetch_timeout);
            view.leader = metrics.current_leader.filter(|id| Some(*id) == heard);
            return view;
        }
        let acknowledged = metrics
            .last_quorum_acked
            .map(|at| at.into_inner().elapsed());
        let has_quorum = members.voter_ids().eq([self.id])
            || acknowledged.is_some_and(|age| age < self.settings.resign_after());
        let applied_leader = metrics.last_applied.map(|id| id.leader_id);
        view.leader = has_quorum.then_some(self.id);
        view.is_leading = has_quorum && applied_leader == Some(self.leader_id(view.term));
        view.progress = self.progress(&metrics);
        view
    }

    fn progress(&self, metrics: &RaftMetrics<Types>) -> BTreeMap<MemberId, Progress> {
        let leading_for = self.leading_for(metrics.current_term);
        let of_member = |(id, matched): (&MemberId, &Option<LogId>)| {
            let heard_at = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
            let last_heard = match *id == self.id {
                true => Some(Duration::ZERO),
                false => heard_at.map(|at| at.into_inner().elapsed()),
            };
            let progress = Progress {
                matched_index: matched.map(|matched| matched.index),
                last_heard,
                is_silent: last_heard.unwrap_or(leading_for) >= self.settings.fetch_timeout,
            };
            (*id, progress)
        };
        metrics
            .replication
            .iter()
            .flatten()
            .map(of_member)
            .collect()
    }

    fn leader_id(&self, term: u64) -> LeaderId {
        let node_id = self.id;
        LeaderId { term, node_id }
    }

    /// Append an entry if this member leads in `term`, and wait until it is applied.
    pub(crate) async fn write(&self, term: u64, entry: Bytes) -> Result<Bytes, Failure> {
        let (responder, result) = ProgressResponder::complete_only();
        let request = self.raft.write(Proposal(entry));
        let request = request.with_leader(self.leader_id(term));
        let sent = request.responder(responder).await;
        sent.map_err(|_| Failure::NotLeader)?;
        match result.await {
            Ok(Ok(response)) => Ok(response.data),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(match forward.reason {
                ForwardReason::LeaseExpired => Failure::NoQuorum,
                _ => Failure::NotLeader,
            }),
            _ => Err(Failure::Unknown),
        }
    }

    /// Have a quorum confirm that this member leads in `term`, and wait until all that is committed is applied.
    pub(crate) async fn confirm(&self, term: u64) -> Result<(), Failure> {
        match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(read) if *read.committed_leader_id() == self.leader_id(term) => Ok(()),
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(Failure::NoQuorum)
            }
            _ => Err(Failure::NotLeader),
        }
    }

    /// Let `successor` start an election at once. This member accepts no more entries in its current term.
    pub(crate) async fn transfer_to(&self, successor: MemberId) {
        // If Raft has stopped, it does not lead either.
        let _ = self.raft.trigger().transfer_leader(successor).await;
    }

    /// Start no election after a timeout, until the result is dropped.
    pub(crate) fn stand_aside(&self) -> StandingAside<'_> {
        self.raft.runtime_config().elect(false);
        StandingAside(&self.raft)
    }

    /// Commit a change, unless the leader or the members are no longer those of `view`, on which it was decided.
    pub(crate) async fn change(&self, view: &View, change: Change) -> Result<(), ChangeError> {
        let last_membership_log_id = {
            let receiver = self.raft.metrics();
            *receiver.borrow_watched().membership_config.log_id()
        };
        if last_membership_log_id.map(|id| id.index) != view.members_index {
            return Err(ChangeError::Busy);
        }
        let conditions = [
            Precondition::CommittedLeaderId {
                committed_leader_id: self.leader_id(view.term),
            },
            Precondition::LastMembershipLogId {
                last_membership_log_id,
            },
        ];
        let steps = ChangeMembers::Batch(vec![
            ChangeMembers::RemoveNodes(change.dismissed),
            ChangeMembers::SetNodes(change.seated.into_iter().collect()),
            ChangeMembers::ReplaceAllVoters(change.voters),
        ]);
        let result = self.raft.change_membership_if(steps, false, conditions);
        // A change of the voters can take two entries, and an error does not tell whether the first one is committed.
        result.await.map(drop).map_err(|error| {
            tracing::debug!(%error, "a change of the members has failed");
            ChangeError::Unknown
        })
    }

    /// Begin a snapshot if one is due or `is_requested`, unless nothing was applied since the last one.
    pub(crate) async fn snapshot_if_due(&self, is_requested: bool) {
        let len = self.since_snapshot.load(Ordering::Relaxed);
        if len > 0 && (is_requested || len >= self.settings.snapshot_bytes) {
            // An error means that Raft has stopped, which `follow` reports.
            let _ = self.raft.trigger().snapshot().await;
        }
    }

    /// Purge the entries of a snapshot that ends at `index`. The last ones stay, for members that are a little behind.
    pub(crate) async fn purge(&self, index: u64) -> io::Result<()> {
        let kept_len = (self.settings.snapshot_bytes / 4).min(BATCH_LEN as u64);
        let find = move |disk: &disk::Parts| Ok(disk.store()?.log.purge_point(index, kept_len));
        if let Some(last) = self.disk.run(find).await? {
            let _ = self.raft.trigger().purge_log(last).await;
        }
        Ok(())
    }
}

/// See [`Engine::stand_aside`].
pub(crate) struct StandingAside<'a>(&'a Raft);

impl Drop for StandingAside<'_> {
    fn drop(&mut self) {
        self.0.runtime_config().elect(true);
    }
}

fn config(settings: &Settings) -> Config {
    let timeout = settings.fetch_timeout.as_millis() as u64;
    Config {
        heartbeat_interval: settings.interval().as_millis() as u64,
        // A follower waits for the maximum, and then for a time between the two.
        election_timeout_min: timeout * 7 / 20,
        election_timeout_max: timeout * 9 / 20,
        // A member that cannot win does not disturb a leader.
        enable_pre_vote: Some(true),
        // A restarted leader would stand again without a pre-vote, and so disturb its successor.
        enable_leader_restore: Some(false),
        // A member on an older disk image gets its entries again; see `commits`.
        allow_log_reversion: Some(true),
        max_payload_entries: MAX_LIST_LEN as u64,
        // openraft counts entries; we count bytes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        backoff: Some("20ms 40ms ...500ms".to_owned()),
        ..Config::default()
    }
}
