//! Replicas of tiered topics, at the start and when a topic becomes tiered.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::Offset;
use ottla_storage::fs::{OpenMode, read_small, write_atomically};

use super::*;
use crate::partition::testing::{Node, batch};

const ONLY: PartitionIndex = PartitionIndex(0);

fn tier(topic: &str, is_tiered: bool) -> MetadataRecord {
    let value = is_tiered.to_string();
    config(
        ConfigResource::topic(topic),
        "remote.storage.enable",
        &value,
    )
}

/// Names and contents of the files in `dir`.
fn files(fs: &dyn Fs, dir: &str) -> Vec<(String, Vec<u8>)> {
    let dir = Path::new(dir);
    let names = fs.list(dir).unwrap().into_iter().map(|entry| entry.name);
    let read = |name: &str| read_small(fs, &dir.join(name), 1 << 20).unwrap().unwrap();
    let mut files: Vec<_> = names.map(|name| (name.clone(), read(&name))).collect();
    files.sort();
    files
}

#[test]
fn a_tiered_log_keeps_its_files_and_its_start_until_tiering_is_turned_off() {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
    // Offsets below 4010 are in the remote tier only.
    fs.create_dir(Path::new("/data/archive-0")).unwrap();
    let segment = Path::new("/data/archive-0/00000000000000004010.log");
    fs.open(segment, OpenMode::Truncate).unwrap();
    let starts = Path::new("/data/log-start-offset-checkpoint");
    let epochs = Path::new("/data/archive-0/leader-epoch-checkpoint");
    write_atomically(&*fs, starts, b"0\n1\narchive 0 7\n").unwrap();
    write_atomically(&*fs, epochs, b"0\n1\n0 7\n").unwrap();
    let before = files(&*fs, "/data/archive-0");

    let mut records = [topic("archive", 100), topic("other", 101)].concat();
    records.push(tier("archive", true));
    let image = delta(&MetadataImage::default(), &records).image().clone();
    let manager = open(Arc::clone(&fs), dir, &image);
    manager.load();
    manager.retry_offline();
    manager.checkpoint();
    manager.delete_files();

    let replica = |name| manager.topic(name).unwrap().partition(ONLY).cloned();
    assert!(replica("other").is_ok());
    assert_eq!(
        replica("archive").err(),
        Some(ResponseError::KafkaStorageError)
    );
    let summary = manager.offline_summary().unwrap();
    assert!(
        summary.contains("archive-0 (the topic uses tiered storage"),
        "{summary}"
    );
    assert_eq!(files(&*fs, "/data/archive-0"), before);
    let checkpoint = read_small(&*fs, starts, 1 << 20).unwrap().unwrap();
    assert_eq!(checkpoint, b"0\n1\narchive 0 7\n");

    manager.apply(&delta(&image, &[tier("archive", false)]));
    assert_eq!(
        replica("archive").unwrap().offsets().log_start,
        Offset(4010)
    );
    assert_eq!(manager.offline_summary(), None);
}

#[tokio::test]
async fn a_replica_is_given_up_when_its_topic_becomes_tiered() {
    let mut node = Node::new();
    node.create_topic("t", 1);
    let replica = |node: &Node| node.partitions.topic("t").unwrap().partition(ONLY).cloned();
    let served = replica(&node).unwrap();
    served.produce(batch(), None, false, Timestamp(5)).unwrap();

    node.publish(&[tier("t", true)]);
    assert!(served.produce(batch(), None, false, Timestamp(5)).is_err());
    // A new leader epoch does not bring it back.
    node.elect("t", 1);
    assert_eq!(replica(&node).err(), Some(ResponseError::KafkaStorageError));
    assert_eq!(node.partitions.topic("t").unwrap().partitions().count(), 0);

    node.publish(&[tier("t", false)]);
    assert_eq!(replica(&node).unwrap().reader().log_end_offset(), Offset(1));
}

#[test]
fn no_log_is_created_for_a_new_tiered_topic() {
    let mut node = Node::new();
    let mut records = topic("t", 100).to_vec();
    records.push(tier("t", true));
    node.publish(&records);
    assert!(node.partitions.offline_summary().unwrap().contains("t-0"));
    assert!(node.disk.stat(Path::new("/data/t-0")).unwrap().is_none());
}
