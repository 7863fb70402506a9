//! Partitions whose leader and replicas change while requests wait for them.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_runtime::shutdown::Shutdown;

use super::*;
use crate::delayed_fetch::{DelayedFetch, Found};
use crate::pending_commits::PendingCommits;
use crate::testing::{Node, batch};
use crate::{NotAppended, Partition};

const ONLY: PartitionIndex = PartitionIndex(0);
const NOW: Timestamp = Timestamp(5);
const NOT_LEADER: ResponseError = ResponseError::NotLeaderOrFollower;

/// The error of an append, if any.
fn append(partition: &Arc<Partition>) -> Option<ResponseError> {
    let appended = partition.produce(batch(), None, false, NOW);
    appended.err().map(|error| error.code())
}

fn lead(topic: &Topic) -> Result<Arc<Partition>, ResponseError> {
    topic.partition(ONLY).cloned()
}

/// The error for a client that knows the leader epoch `epoch`.
fn error_in(topic: &Topic, epoch: i32) -> Option<ResponseError> {
    topic.partition_in(LeaderEpoch(epoch), ONLY).err()
}

/// Let the flush threads wait until the returned sender is dropped.
fn block_flushes(node: &Node) -> mpsc::Sender<()> {
    let (blocker, blocked) = mpsc::channel();
    let blocked = Mutex::new(blocked);
    node.disk.observe(Box::new(move |_| {
        if std::thread::current().name() == Some("ottla-flush") {
            let _ = blocked.lock().unwrap().recv();
        }
    }));
    blocker
}

enum NoTally {}

impl crate::delayed_fetch::Tally for NoTally {
    async fn may_be_enough(&mut self) -> bool {
        match *self {}
    }
}

/// A read that waits for an error.
struct Checked(Option<ResponseError>);

impl Found for Checked {
    fn is_enough(&self) -> bool {
        self.0.is_some()
    }

    fn is_something(&self) -> bool {
        false
    }

    fn next_due(&self) -> Option<Timestamp> {
        None
    }
}

/// A coordinator is stopped a moment after its partition has a new role, and must not answer in between.
#[tokio::test]
async fn nothing_counts_as_committed_on_a_former_leader() {
    let mut node = Node::new();
    node.create_topic("t", 1);
    let partition = lead(&node.partitions.topic("t").unwrap()).unwrap();
    // This holds the high watermark back, as a follower would.
    let _blocker = block_flushes(&node);
    let produced = partition.produce(batch(), None, true, NOW).unwrap();
    let mut records = produced.commit_upto.unwrap();
    records.must_flush = false;
    assert!(!partition.is_committed(records));
    node.elect("t", 2);
    assert!(!partition.is_committed(records));
}

#[tokio::test]
async fn requests_that_wait_for_a_partition_fail_when_its_leadership_is_lost() {
    let mut node = Node::new();
    node.create_topic("t", 1);
    let topic = node.partitions.topic("t").unwrap();
    let partition = lead(&topic).unwrap();
    let blocker = block_flushes(&node);
    let produced = partition.produce(batch(), None, true, NOW).unwrap();
    let mut commits = PendingCommits::default();
    commits.add((), &partition, produced.commit_upto.unwrap());
    assert!(!commits.wait().is_done());

    let (shutdown, telemetry) = (Shutdown::new(), Arc::clone(&node.partitions.telemetry));
    let fetch = DelayedFetch {
        clock: &ottla_runtime::clock::SystemClock,
        max_wait: Duration::from_secs(3600),
        shutdown: &shutdown,
        telemetry: &telemetry,
    };
    let fetched = fetch.run(
        || async { Checked(lead(&topic).err()) },
        |_| {
            let wakeup = Arc::default();
            partition.waiters().register(&wakeup);
            wakeup
        },
        |_, _| None::<NoTally>,
    );
    let change = async { node.elect("t", 2) };
    let ((Checked(error), _), ()) = tokio::join!(fetched, change);
    assert_eq!(error, Some(NOT_LEADER));
    assert!(commits.wait().is_done());
    let outcomes: Vec<_> = commits.into_results().collect();
    assert_eq!(outcomes, [((), Err(NOT_LEADER))]);

    // Leading again does not make the answer to the old request a success.
    let mut late = PendingCommits::default();
    node.elect("t", 1);
    late.add((), &partition, produced.commit_upto.unwrap());
    drop(blocker);
    late.wait().done().await;
    assert_eq!(late.into_results().next(), Some(((), Err(NOT_LEADER))));
    // The record itself is still there, and visible once it is on disk.
    let visible = async {
        while partition.offsets().high_watermark < Offset(1) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), visible)
        .await
        .unwrap();
}

#[test]
fn a_partition_is_led_followed_led_again_and_removed() {
    let mut node = Node::new();
    node.create_topic("t", 1);
    let topic = node.partitions.topic("t").unwrap();
    let partition = lead(&topic).unwrap();
    assert_eq!(append(&partition), None);

    node.elect("t", 2);
    assert_eq!(lead(&topic).err(), Some(NOT_LEADER));
    assert_eq!(append(&partition), Some(NOT_LEADER));
    let errors = [0, 1, 2].map(|epoch| error_in(&topic, epoch));
    let fenced = Some(ResponseError::FencedLeaderEpoch);
    let unknown = Some(ResponseError::UnknownLeaderEpoch);
    assert_eq!(errors, [fenced, Some(NOT_LEADER), unknown]);
    let deleted = (node.partitions).delete_records(&[(
        Arc::clone(&partition),
        Offset(1),
        partition.leader_epoch(),
    )]);
    assert_eq!(deleted[0].as_ref().unwrap_err().code(), NOT_LEADER);

    // The new epoch starts at the log end offset, even without a record in it.
    node.elect("t", 1);
    assert!(Arc::ptr_eq(&lead(&topic).unwrap(), &partition));
    let errors = [1, 2, 3].map(|epoch| error_in(&topic, epoch));
    assert_eq!(errors, [fenced, None, unknown]);
    let end = |epoch| partition.end_offset_for_epoch(LeaderEpoch(epoch));
    assert_eq!(end(0), Some((LeaderEpoch(0), Offset(1))));
    assert_eq!(end(1), Some((LeaderEpoch(0), Offset(1))));
    assert_eq!(end(2), Some((LeaderEpoch(2), Offset(1))));
    assert_eq!(append(&partition), None);

    // A coordinator elected in epoch 0 has missed what other leaders wrote.
    let origin = ottla_storage::AppendOrigin::Coordinator;
    let stale = partition.append(batch(), origin, LeaderEpoch(0), NOW);
    assert!(matches!(stale, Err(NotAppended::NotLeader)));
    assert!(
        partition
            .append(batch(), origin, LeaderEpoch(2), NOW)
            .is_ok()
    );

    node.publish(&[node.change("t", 0, 2, &[2])]);
    assert_eq!(append(&partition), Some(NOT_LEADER));
    assert_eq!(lead(&topic).err(), Some(NOT_LEADER));
    let topic = node.partitions.topic("t").unwrap();
    assert_eq!(lead(&topic).err(), Some(NOT_LEADER));
    assert!(node.partitions.logs().get(&partition.id).is_none());
    assert!(!topic.is_unavailable(ONLY), "another broker leads it");

    // A new replica starts with an empty log.
    node.elect("t", 1);
    let topic = node.partitions.topic("t").unwrap();
    let new = lead(&topic).unwrap();
    assert_eq!(new.offsets().high_watermark, Offset(0));
    assert_eq!(append(&new), None);
    node.delete_topic("t");
    assert_eq!(append(&new), Some(NOT_LEADER));
}

/// A leader epoch without records must not cause a disk write for each partition at every start and stop.
#[test]
fn a_role_change_writes_nothing() {
    let mut node = Node::new();
    node.create_topic("t", 1);
    node.partitions.checkpoint();
    let writes = Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let counted = Arc::clone(&writes);
    node.disk.observe(Box::new(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
    }));
    node.elect("t", 2);
    node.elect("t", 1);
    node.partitions.checkpoint();
    assert_eq!(writes.load(Ordering::Relaxed), 0);
}
