//! Share sessions: which partitions a member of a share group fetches from this broker (`ShareSessionCache`).
//!
//! A member opens a session with epoch 0 and continues it with the next epoch in each request, so that it has to send only
//! changes. Epoch -1 closes it. It also ends with the connection, so that the member's records are released at once.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_config::state_budget::BudgetShare;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_storage::lock::lock;
use ottla_telemetry::memory_limit::{Claimant, MemoryLimit, Reservation};
use ottla_telemetry::{LimitUsage, Page};

use crate::share::message::SharePartitionKey;

/// The epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch that closes a session.
pub const FINAL_EPOCH: i32 = -1;

/// The memory of a session without its partitions and its group id, bytes.
const SESSION_BYTES: usize = 512;
/// One session may take this fraction of the memory of all, since each of its fetches looks at all its partitions.
const MAX_SHARE: usize = 16;

/// A partition: topic id and index.
pub type SessionPartition = (TopicId, i32);

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    /// Group id.
    pub group: Arc<str>,
    /// Member id.
    pub id: Arc<str>,
}

impl Member {
    /// The key of a partition that the group shares.
    pub fn key(&self, (topic_id, partition): SessionPartition) -> SharePartitionKey {
        SharePartitionKey {
            group: Arc::clone(&self.group),
            topic_id,
            partition,
        }
    }

    /// No member of the group comes before this one.
    fn least(group: &str) -> Self {
        Self {
            group: group.into(),
            id: "".into(),
        }
    }
}

/// The sessions of a broker.
#[derive(Debug)]
pub struct ShareSessions {
    /// `group.share.max.share.sessions`.
    max: usize,
    memory: Arc<MemoryLimit>,
    sessions: Mutex<Sessions>,
    evictions: AtomicU64,
}

#[derive(Debug, Default)]
struct Sessions {
    by_member: BTreeMap<Member, Session>,
    by_connection: BTreeSet<(u64, Member)>,
    /// Number of partitions of all sessions.
    partitions: usize,
}

#[derive(Debug)]
struct Session {
    /// The epoch of the next request.
    epoch: i32,
    connection: u64,
    /// In order.
    partitions: Arc<Vec<SessionPartition>>,
    /// Number of requests that fetched records.
    fetches: usize,
    memory: Reservation,
}

impl ShareSessions {
    /// No sessions, of which there may be `max`, with at most `bytes` of memory within the budget of the node.
    pub(super) fn new(share: Option<BudgetShare>, max: usize, bytes: i64) -> Self {
        let key = "ottla.share.sessions.memory.bytes";
        Self {
            max,
            memory: MemoryLimit::new(share, "share sessions", key, bytes),
            sessions: Mutex::default(),
            evictions: AtomicU64::new(0),
        }
    }

    /// Adds the series of the limits on the number of sessions and on their memory.
    pub(super) fn write_limits(&self, page: &mut Page) {
        let (used, capacity) = (lock(&self.sessions).by_member.len(), self.max);
        LimitUsage { used, capacity }.write("share_sessions", page);
        self.memory.write("share_sessions_bytes", page);
    }

    /// Open a session over a connection. It replaces another one of the same member.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED if there are too many, or there is no memory for its partitions.
    pub fn open(
        &self,
        member: &Member,
        connection: u64,
        mut partitions: Vec<SessionPartition>,
    ) -> Result<Arc<Vec<SessionPartition>>, ResponseError> {
        partitions.sort_unstable();
        partitions.dedup();
        partitions.shrink_to_fit();
        let partitions = Arc::new(partitions);
        let mut sessions = lock(&self.sessions);
        let claimant = match sessions.remove(member) {
            Some(_) => Claimant::Existing,
            None => Claimant::New,
        };
        if sessions.by_member.len() >= self.max {
            return Err(ResponseError::ShareSessionLimitReached);
        }
        let mut memory = self.memory.reservation();
        reserve(&mut memory, member, partitions.len(), claimant)?;
        sessions.partitions += partitions.len();
        sessions.by_connection.insert((connection, member.clone()));
        let session = Session {
            epoch: next_epoch(INITIAL_EPOCH),
            connection,
            partitions: Arc::clone(&partitions),
            fetches: 0,
            memory,
        };
        sessions.by_member.insert(member.clone(), session);
        Ok(partitions)
    }

    /// Continue a session, with some partitions more and others less. Returns its partitions.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, or INVALID_SHARE_SESSION_EPOCH if requests were lost or repeated;
    /// SHARE_SESSION_LIMIT_REACHED if there is no memory for the partitions, which then stay as they are.
    pub fn next(
        &self,
        member: &Member,
        epoch: i32,
        added: &[SessionPartition],
        removed: &[SessionPartition],
    ) -> Result<Arc<Vec<SessionPartition>>, ResponseError> {
        let mut sessions = lock(&self.sessions);
        let session = sessions.by_member.get_mut(member);
        let session = session.ok_or(ResponseError::ShareSessionNotFound)?;
        if session.epoch != epoch {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        session.epoch = next_epoch(epoch);
        let before = session.partitions.len();
        let is_new = |partition| session.partitions.binary_search(partition).is_err();
        if added.iter().any(is_new) || !removed.is_empty() {
            let mut partitions = session.partitions.to_vec();
            partitions.extend(added);
            partitions.sort_unstable();
            partitions.dedup();
            let removed: HashSet<_> = removed.iter().collect();
            partitions.retain(|partition| !removed.contains(partition));
            partitions.shrink_to_fit();
            reserve(
                &mut session.memory,
                member,
                partitions.len(),
                Claimant::Existing,
            )?;
            session.partitions = Arc::new(partitions);
        }
        let partitions = Arc::clone(&session.partitions);
        sessions.partitions = sessions.partitions - before + partitions.len();
        Ok(partitions)
    }

    /// Count a request that fetches records. Returns the number of those before it in the session.
    pub fn count_fetch(&self, member: &Member) -> usize {
        let mut sessions = lock(&self.sessions);
        let Some(session) = sessions.by_member.get_mut(member) else {
            return 0;
        };
        session.fetches = session.fetches.wrapping_add(1);
        session.fetches - 1
    }

    /// Those of `partitions` that the member's session does not have.
    pub fn lacking(
        &self,
        member: &Member,
        mut partitions: Vec<SessionPartition>,
    ) -> Vec<SessionPartition> {
        if let Some(session) = lock(&self.sessions).by_member.get(member) {
            partitions.retain(|partition| session.partitions.binary_search(partition).is_err());
        }
        partitions
    }

    /// Whether a member has a session.
    pub fn exists(&self, member: &Member) -> bool {
        lock(&self.sessions).by_member.contains_key(member)
    }

    /// Close the session of a member. Returns its partitions.
    pub fn close(&self, member: &Member) -> Option<Arc<Vec<SessionPartition>>> {
        lock(&self.sessions).remove(member)
    }

    /// Close the sessions of a connection that has ended.
    pub fn disconnected(&self, connection: u64) -> Vec<(Member, Arc<Vec<SessionPartition>>)> {
        let mut sessions = lock(&self.sessions);
        let mut ended = Vec::new();
        while let Some(member) = sessions.first_of(connection) {
            if let Some(partitions) = sessions.remove(&member) {
                ended.push((member, partitions));
            }
        }
        let count = ended.len() as u64;
        self.evictions.fetch_add(count, Ordering::Relaxed);
        ended
    }

    /// Whether a group has sessions.
    pub fn has_members(&self, group: &str) -> bool {
        let sessions = lock(&self.sessions);
        let next = sessions.by_member.range(Member::least(group)..).next();
        next.is_some_and(|(member, _)| *member.group == *group)
    }

    /// The partitions in the sessions of a group.
    pub(super) fn partitions_of(&self, group: &str) -> HashSet<SessionPartition> {
        let sessions = lock(&self.sessions);
        let all = sessions.by_member.range(Member::least(group)..);
        let own = all.take_while(|(member, _)| *member.group == *group);
        own.flat_map(|(_, session)| session.partitions.iter().copied())
            .collect()
    }

    /// Number of sessions, of their partitions, and of sessions that ended with their connection.
    pub fn counts(&self) -> (usize, usize, u64) {
        let sessions = lock(&self.sessions);
        (
            sessions.by_member.len(),
            sessions.partitions,
            self.evictions.load(Ordering::Relaxed),
        )
    }
}

impl Sessions {
    fn remove(&mut self, member: &Member) -> Option<Arc<Vec<SessionPartition>>> {
        let session = self.by_member.remove(member)?;
        self.by_connection
            .remove(&(session.connection, member.clone()));
        self.partitions -= session.partitions.len();
        Some(session.partitions)
    }

    fn first_of(&self, connection: u64) -> Option<Member> {
        let least = (connection, Member::least(""));
        let (found, member) = self.by_connection.range(least..).next()?;
        (*found == connection).then(|| member.clone())
    }
}

/// Make `memory` that of a session with this number of partitions.
fn reserve(
    memory: &mut Reservation,
    member: &Member,
    partitions: usize,
    claimant: Claimant,
) -> Result<(), ResponseError> {
    // A quarter more for the size classes of the allocator.
    let bytes =
        SESSION_BYTES + (member.group.len() + partitions * size_of::<SessionPartition>()) * 5 / 4;
    let reserved = match bytes > memory.limit().max() / MAX_SHARE {
        true => Err(memory.limit().refuse(claimant, &member.group)),
        false => memory.grow(
            bytes.saturating_sub(memory.bytes()),
            claimant,
            &member.group,
        ),
    };
    reserved.map_err(|_| ResponseError::ShareSessionLimitReached)?;
    memory.set(bytes);
    Ok(())
}

/// The epoch after this one (`ShareRequestMetadata.nextEpoch`).
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(group: &str, id: &str) -> Member {
        Member {
            group: group.into(),
            id: id.into(),
        }
    }

    fn partition(index: i32) -> SessionPartition {
        (TopicId::default(), index)
    }

    #[test]
    fn a_session_remembers_its_partitions() {
        let sessions = ShareSessions::new(None, 10, i64::MAX);
        let a = member("g", "a");
        let missing = sessions.next(&a, 1, &[], &[]);
        assert_eq!(missing, Err(ResponseError::ShareSessionNotFound));
        sessions.open(&a, 1, vec![partition(1)]).unwrap();
        assert_eq!(sessions.count_fetch(&a), 0);
        let both = sessions.next(&a, 1, &[partition(0)], &[]).unwrap();
        assert_eq!(*both, [partition(0), partition(1)]);
        let repeated = sessions.next(&a, 1, &[], &[]);
        assert_eq!(repeated, Err(ResponseError::InvalidShareSessionEpoch));
        let one = sessions.next(&a, 2, &[], &[partition(1)]).unwrap();
        assert_eq!(*one, [partition(0)]);
        assert_eq!(sessions.count_fetch(&a), 1, "the epoch is 3");
        assert_eq!(sessions.counts(), (1, 1, 0));
        assert_eq!(*sessions.close(&a).unwrap(), [partition(0)]);
        assert_eq!(sessions.close(&a), None);
        assert_eq!(sessions.counts(), (0, 0, 0));
    }

    #[test]
    fn the_memory_of_one_session_and_of_all_is_limited() {
        let sessions = ShareSessions::new(None, 1_000, 160_000);
        let partitions = |count| (0..count).map(partition).collect::<Vec<_>>();
        let open = |id: usize, count| {
            let opened = sessions.open(&member("g", &id.to_string()), 1, partitions(count));
            opened.map(|_| ())
        };
        let full = Err(ResponseError::ShareSessionLimitReached);
        assert_eq!(open(0, 500), full);
        let opened = (0..100).take_while(|id| open(*id, 200).is_ok()).count();
        assert_eq!(opened, 21);
        assert_eq!(open(0, 200), Ok(()), "a member that reconnects");
        let first = member("g", "0");
        let next = |epoch, count| sessions.next(&first, epoch, &partitions(count), &[]);
        assert_eq!(next(1, 300).unwrap().len(), 300);
        assert_eq!(next(2, 500).map(|_| ()), full);
        assert_eq!(next(3, 0).unwrap().len(), 300);
        sessions.disconnected(1);
        assert_eq!(sessions.memory.used(), 0);
    }

    #[test]
    fn epochs_continue_at_1() {
        assert_eq!((next_epoch(0), next_epoch(i32::MAX)), (1, 1));
    }

    #[test]
    fn sessions_end_with_their_connection() {
        let sessions = ShareSessions::new(None, 2, i64::MAX);
        let [a, b, c] = ["a", "b", "c"].map(|id| member("g", id));
        sessions.open(&a, 1, vec![partition(0)]).unwrap();
        sessions.open(&b, 2, vec![partition(0)]).unwrap();
        let refused = sessions.open(&c, 2, vec![]);
        assert_eq!(refused, Err(ResponseError::ShareSessionLimitReached));
        // The member has reconnected.
        sessions.open(&a, 3, vec![partition(0)]).unwrap();
        assert_eq!(sessions.disconnected(1), []);
        assert_eq!(sessions.disconnected(2).len(), 1);
        assert!(sessions.has_members("g"));
        assert_eq!(sessions.disconnected(3)[0].0, a);
        assert!(!sessions.has_members("g"));
        assert_eq!(sessions.counts(), (0, 0, 2));
    }
}
