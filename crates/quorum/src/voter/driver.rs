//! The task of a voter: gets a group, runs the engine, and starts it again when a full disk has stopped it.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_storage::Fs;
use ottla_storage::fs::is_no_space;
use ottla_storage::lock::lock;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::{StartError, Voter, open};
use crate::engine::Engine;
use crate::engine::disk::{Disk, Parts, SharedMachine, blocking};
use crate::formation::changes::next_change;
use crate::formation::founding::{Step, next_step};
use crate::formation::report::{Report, reports};
use crate::limits::MAX_TEXT_LEN;
use crate::member::{Group, MemberId, MemberRecord, Peer};
use crate::problem::Problem;
use crate::raft_types::{Companion, LeaderId, LogId, SnapshotMeta, StoredMembership, sole_voter};
use crate::status::Phase;
use crate::store::{Store, StoreError};

/// Free bytes that a voter waits for after a full disk has stopped it.
const MIN_ROOM: u64 = 16 << 20;

/// Run the voter until it is stopped.
pub(super) async fn run(
    voter: Arc<Voter>,
    fs: Arc<dyn Fs>,
    store: Store,
    machine: SharedMachine,
    mut greeted: Receiver<Report>,
) {
    let mut opened = Ok(store);
    loop {
        let error = match opened {
            Err(error) => error,
            Ok(store) => {
                let disk = Disk::new(store, Arc::clone(&machine));
                let end = tokio::select! {
                    biased;
                    () = voter.stopping() => None,
                    error = voter.called_by_former_quorum() => Some(Err(error)),
                    end = voter.serve(&disk, &mut greeted) => Some(end.map_err(|error| disk.error_or(&error))),
                };
                let engine = lock(&voter.engine).take();
                // The leadership token ends now, however long the disk takes.
                (voter.state)
                    .send_modify(|state| (state.leader, state.leadership_token) = (None, None));
                if let Some(engine) = engine {
                    engine.stop().await;
                }
                disk.close().await;
                match end {
                    Some(Err(error)) => error,
                    Some(Ok(original)) => {
                        // Another attempt, or an exit and an automatic restart, would succeed when the original is restarted.
                        voter.publish_idle(Phase::Outside, Some(Problem::Copy(original)));
                        break voter.stopping().await;
                    }
                    None => break,
                }
            }
        };
        if !is_no_space(&error) {
            voter.publish_idle(Phase::Failed, Some(Problem::Failed(error.to_string())));
            voter.stopping().await;
            break;
        }
        voter.publish_idle(Phase::Failed, Some(Problem::DiskFull(error.to_string())));
        tokio::select! {
            biased;
            () = voter.stopping() => break,
            () = wait_for_room(&voter, &fs) => opened = reopen(&voter, &fs, &machine).await,
        }
    }
    voter.publish_idle(Phase::Stopped, None);
}

/// Each start loads the snapshot, so it is not tried while it would fail again at once.
async fn wait_for_room(voter: &Voter, fs: &Arc<dyn Fs>) {
    loop {
        sleep(voter.settings.fetch_timeout).await;
        let (fs, dir) = (Arc::clone(fs), voter.settings.dir.clone());
        let available = blocking(move || fs.available(&dir)).await;
        if !available.is_ok_and(|len| len < MIN_ROOM) {
            return;
        }
    }
}

async fn reopen(
    voter: &Arc<Voter>,
    fs: &Arc<dyn Fs>,
    machine: &SharedMachine,
) -> io::Result<Store> {
    let (voter, fs, machine) = (Arc::clone(voter), Arc::clone(fs), Arc::clone(machine));
    blocking(move || {
        let opened = open(&voter.settings, &fs, &mut **lock(&machine));
        let (store, origin) = opened.map_err(|error| match error {
            StartError::Store(StoreError::Io(error)) | StartError::StateMachine(error) => error,
            other => io::Error::other(other),
        })?;
        if store.identity().id != voter.id {
            let text = "the Raft files were deleted while the node was running; restart it";
            return Err(io::Error::other(text));
        }
        *lock(&voter.local) = (store.identity().clone(), origin);
        Ok(store)
    })
    .await
}

impl Voter {
    async fn stopping(&self) {
        // The sender is ours, so this cannot fail.
        let _ = self.is_stopping.subscribe().wait_for(|it| *it).await;
    }

    /// Work until something fails, or this node turns out to be a copy. Returns the original then.
    async fn serve(&self, disk: &Disk, greeted: &mut Receiver<Report>) -> io::Result<Peer> {
        let group = self.get_group(disk).await?;
        if let Some(original) = self.find_original(disk).await? {
            return Ok(original);
        }
        let (settings, peers) = (Arc::clone(&self.settings), Arc::clone(&self.peers));
        let engine = Engine::start(self.id, group, settings, disk.clone(), peers).await?;
        let engine = Arc::new(engine);
        *lock(&self.engine) = Some(Arc::clone(&engine));
        let publish = || self.publish();
        tokio::select! {
            biased;
            error = engine.follow(&publish) => Err(error),
            Err(error) = self.keep_files(&engine, disk) => Err(error),
            original = self.original_at_own_address() => Ok(original),
            never = engine.keep_silences() => match never {},
            never = self.look_for_leader(&engine) => match never {},
            never = self.watch_leaders(&engine) => match never {},
            never = self.keep_members(&engine, greeted) => match never {},
        }
    }

    /// The group of this node, which it founds or joins if it has none.
    async fn get_group(&self, disk: &Disk) -> io::Result<Group> {
        // A founder has no leader at first either, so only a state that lasts is reported.
        let warning_time = || Some(Instant::now() + 5 * self.settings.fetch_timeout);
        let mut warn_at = warning_time();
        loop {
            let own = self.report(&self.view());
            if let Some(group) = own.group() {
                return Ok(group.clone());
            }
            let answers = self.greet(&own, own.listed.clone()).await;
            let id = self.id;
            let group = match next_step(&own, &answers) {
                Step::Found(member_records) => {
                    self.listen_for_former_quorum(&own).await;
                    disk.run(move |disk| found(disk, id, member_records))
                        .await?
                }
                Step::TakeOver(member_records, epoch) => {
                    disk.run(move |disk| disk.machine()?.take_over(epoch))
                        .await?;
                    disk.run(move |disk| found(disk, id, member_records))
                        .await?
                }
                Step::Refuse(reason) => return Err(io::Error::other(reason)),
                Step::Join(group) => disk.run(move |disk| join(disk, group)).await?,
                Step::Wait(problem) => {
                    let is_split =
                        self.kafka_log.is_some() && problem == Problem::NoLeader(Vec::new());
                    if !is_split {
                        warn_at = warning_time();
                    } else if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                        tracing::warn!(
                            "this node has Apache Kafka's metadata, and other voters have Ottla's, because a rollback has \
                             missed them. Stop all voters, run `ottla metadata rollback` on each, and start them again"
                        );
                    }
                    self.publish_idle(Phase::Forming, Some(problem));
                    sleep(self.settings.interval()).await;
                    continue;
                }
            };
            lock(&self.local).0.group = Some(group);
        }
    }

    /// Greet the others while no leader is heard from, or the group has an old contact of this node. That is how the
    /// leader learns of it.
    async fn look_for_leader(&self, engine: &Engine) -> Infallible {
        loop {
            let view = engine.view();
            let member_record = view.member_records.get(&self.id);
            let has_moved = member_record
                .is_some_and(|member_record| member_record.contact != self.settings.contact);
            let mut answers = Vec::new();
            if view.leader.is_none() || has_moved {
                let mut peers = BTreeSet::from_iter(self.settings.voters.clone());
                peers.extend(view.member_records.keys().filter_map(|id| view.peer(id)));
                let own = self.report(&view);
                peers.extend(
                    reports(&lock(&self.answers))
                        .filter(|report| report.group() == own.group())
                        .filter_map(|report| report.joined()?.leader.clone()),
                );
                answers = self.greet(&own, peers).await;
            }
            *lock(&self.answers) = answers;
            sleep(self.settings.interval()).await;
        }
    }

    /// As the leader, take in successors and promote learners.
    async fn keep_members(&self, engine: &Engine, greeted: &mut Receiver<Report>) -> Infallible {
        let mut copied = BTreeSet::new();
        loop {
            let greeting = timeout(self.settings.interval(), greeted.recv()).await;
            let mut greeting = greeting.ok().flatten();
            if let Some(report) = &greeting
                && let Some(original) = self.original_of(report).await
            {
                if copied.insert(report.id) {
                    let address = &report.contact.address;
                    tracing::warn!(
                        "ignoring the node at {address}: it runs on a copy of the disk of voter {original}. Stop the copy"
                    );
                }
                greeting = None;
            }
            let _changing = self.changing.lock().await;
            let view = engine.view();
            let own = self.report(&view);
            let change = greeting
                .and_then(|greeting| next_change(&view, &greeting))
                .or_else(|| next_change(&view, &own));
            let Some(change) = change else { continue };
            if let Some((id, member_record)) = &change.seated {
                tracing::info!("taking in member {id} at {}", member_record.contact.address);
            }
            // Whatever becomes of it, the next round decides from what is then.
            let _ = timeout(self.settings.resign_after(), engine.change(&view, change)).await;
        }
    }

    /// Take snapshots, purge the log, and record that this member has become a voter.
    async fn keep_files(&self, engine: &Engine, disk: &Disk) -> io::Result<Infallible> {
        let mut purged_for = None;
        loop {
            let view = engine.view();
            let is_voter = view.is_voter(&self.id) && view.has_committed_members();
            if is_voter && !lock(&self.local).0.was_voter {
                disk.run(|disk| disk.store()?.save_was_voter()).await?;
                lock(&self.local).0.was_voter = true;
            }
            let is_requested = self.wants_snapshot.swap(false, Ordering::Relaxed);
            engine.snapshot_if_due(is_requested).await;
            if let Some(index) = view.snapshot_index.filter(|it| purged_for != Some(*it)) {
                engine.purge(index).await?;
                purged_for = Some(index);
            }
            sleep(self.settings.interval()).await;
        }
    }
}

/// Start a group whose first entry is a snapshot, so that every other member begins with a copy of it.
fn found(
    disk: &Parts,
    id: MemberId,
    member_records: BTreeMap<MemberId, MemberRecord>,
) -> io::Result<Group> {
    let founded = disk.machine()?.found()?;
    if founded.cluster_id.len() > MAX_TEXT_LEN {
        let text = format!("the cluster id has more than {MAX_TEXT_LEN} bytes");
        return Err(io::Error::other(text));
    }
    let leader_id = LeaderId {
        term: 0,
        node_id: id,
    };
    let last_log_id = Some(LogId::new(leader_id, 0));
    let snapshot = Companion {
        name: founded.snapshot,
        meta: SnapshotMeta {
            last_log_id,
            last_membership: StoredMembership::new(last_log_id, sole_voter(id, member_records)),
        },
    };
    let group = Group {
        cluster_id: founded.cluster_id,
        group_id: Uuid::new_v4(),
    };
    disk.store()?.found(group.clone(), snapshot)?;
    tracing::info!("founded the quorum of cluster {}", group.cluster_id);
    Ok(group)
}

fn join(disk: &Parts, group: Group) -> io::Result<Group> {
    disk.machine()?.join(&group.cluster_id)?;
    disk.store()?.save_group(group.clone())?;
    tracing::info!("joined the quorum of cluster {}", group.cluster_id);
    Ok(group)
}
