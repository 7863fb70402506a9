//! Replicas that have nothing to do with a change or a check are left alone: there may be thousands of them.

use futures_util::FutureExt;
use ottla_metadata::record::PartitionChangeRecord;

use super::*;
use crate::waiters::Wakeup;

const ID: TopicId = TopicId(Uuid::from_u128(100));

/// This broker leads both partitions of topic `a`, and broker 2 follows.
fn replicated() -> (PartitionManager, MetadataImage) {
    let partitions = [0, 1].map(|index| {
        MetadataRecord::from(PartitionRecord {
            topic_id: ID,
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: vec![BrokerId(1), BrokerId(2)],
            leader: BrokerId(1),
            partition_id: PartitionIndex(index),
            ..Default::default()
        })
    });
    let (manager, image) = {
        let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
        let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        let image = MetadataImage::default();
        (open(fs, dir, &image), image)
    };
    let created = delta(&image, &[&topic("a", 100)[..1], &partitions].concat());
    manager.apply(&created);
    (manager, created.image().clone())
}

#[test]
fn a_change_of_one_isr_wakes_no_fetch_of_another_partition() {
    let (manager, image) = replicated();
    let topic = manager.topic("a").unwrap();
    let wakeups = Vec::from_iter(topic.partitions().map(|partition| {
        let wakeup = Arc::<Wakeup>::default();
        partition.waiters().register(&wakeup);
        wakeup
    }));
    let shrunk = PartitionChangeRecord {
        topic_id: ID,
        partition_id: PartitionIndex(1),
        isr: Some(vec![BrokerId(1)]),
        ..Default::default()
    };
    manager.apply(&delta(&image, &[shrunk.into()]));
    let woken = wakeups.iter().map(|it| it.woken().now_or_never().is_some());
    assert_eq!(Vec::from_iter(woken), [false, true]);
}

#[test]
fn replicas_are_checked_only_while_one_cannot_be_written() {
    let (manager, _) = replicated();
    manager.check_replicas();
    assert!(!manager.replicas.take_check(0));
    let topic = manager.topic("a").unwrap();
    let partition = topic.partitions().next().unwrap();
    let full = Arc::new(io::Error::from(io::ErrorKind::StorageFull));
    partition.write_failed(&ottla_storage::error::AppendError::NoSpace(full));
    manager.check_replicas();
    assert!(manager.replicas.take_check(0));
}
