//! The data directories that earlier releases wrote still open. `tests/releases/record` makes them.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_tests::transactions::{TransactionalProducer, Version, committed_values};
use ottla_tests::{TestBroker, groups};
use tempfile::TempDir;

/// Creates the directories and files of a listing.
fn unpack(listing: &str, data: &Path) {
    let mut file = None;
    for line in listing.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["dir", path] => fs::create_dir(data.join(path)).unwrap(),
            ["file", path, size] => {
                let created = file.insert(File::create(data.join(path)).unwrap());
                created.set_len(size.parse().unwrap()).unwrap();
            }
            [offset, bytes] => {
                let bytes = BASE64_STANDARD.decode(bytes).unwrap();
                let file = file.as_ref().unwrap();
                file.write_all_at(&bytes, offset.parse().unwrap()).unwrap();
            }
            _ => panic!("invalid line: {line}"),
        }
    }
}

async fn assert_intact(broker: &TestBroker, values: &[&str]) {
    let mut client = broker.client().await;
    // The coordinator first has to abort the open transaction, which has timed out.
    let read = async {
        loop {
            let found = committed_values(&mut client, "t").await;
            if found.last().map(String::as_str) == values.last().copied() {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let found = tokio::time::timeout(Duration::from_secs(90), read).await;
    assert_eq!(found.expect("the last record"), values);
    assert_eq!(groups::committed(&mut client, "g", 0).await, 2);
    let image = broker.metadata();
    assert_eq!(image.configs.topic("t")["max.message.bytes"], "123456");
}

async fn open_and_continue(listing: &str) {
    let data = TempDir::new().unwrap();
    unpack(listing, data.path());
    let mut broker = TestBroker::start_with(&[
        ("log.dirs", data.path().to_str().unwrap()),
        // The stored offset must not expire, however old it gets.
        ("offsets.retention.minutes", "2147483647"),
    ])
    .await;
    assert_intact(&broker, &["first", "committed", "last"]).await;

    let client = broker.client().await;
    let mut producer = TransactionalProducer::begin(client, "tx", Version::V1, 60_000).await;
    assert!(producer.epoch > 0, "the coordinator has forgotten the id");
    assert_eq!(producer.write("t", 0, &["new"]).await.0, 0);
    assert_eq!(producer.end(true).await, 0);
    broker.restart().await;
    assert_intact(&broker, &["first", "committed", "last", "new"]).await;
    broker.stop().await;
}

#[tokio::test]
async fn the_data_directory_of_each_release_opens() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases");
    let mut opened = 0;
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "txt") {
            eprintln!("opening {}", path.display());
            open_and_continue(&fs::read_to_string(path).unwrap()).await;
            opened += 1;
        }
    }
    assert!(opened > 0);
}
