//! Data directories that were changed by an administrator.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_broker::server::{NewCluster, format_data_dirs};
use ottla_config::BrokerConfig;
use ottla_protocol::ids::Timestamp;
use ottla_storage::OsFs;
use ottla_tests::client::Client;
use ottla_tests::{TestBroker, records};
use tempfile::TempDir;

/// A broker with two data directories.
async fn two_dirs() -> (TempDir, [PathBuf; 2], TestBroker) {
    let home = TempDir::new().expect("a temporary directory");
    let dirs = ["one", "two"].map(|name| home.path().join(name));
    let log_dirs = format!("{},{}", dirs[0].display(), dirs[1].display());
    let broker = TestBroker::start_with(&[("log.dirs", &log_dirs)]).await;
    (home, dirs, broker)
}

/// Directory of the only partition of topic `t`.
fn partition(dirs: &[PathBuf; 2]) -> PathBuf {
    let mut paths = dirs.iter().map(|dir| dir.join("t-0"));
    paths.find(|path| path.is_dir()).expect("the partition")
}

async fn values(client: &mut Client) -> Vec<String> {
    let data = client.fetch("t", 0, 0, 1 << 20).await;
    assert_eq!(data.error_code, 0);
    records::values(&data.records.expect("records"))
}

#[tokio::test]
async fn a_partition_is_offline_until_its_disk_is_mounted() {
    let (home, dirs, mut broker) = two_dirs().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    client.produce("t", 0, records::batch(&["before"])).await;
    drop(client);
    broker.stop().await;
    let (path, disk) = (partition(&dirs), home.path().join("disk"));
    symlink(&disk, home.path().join("link")).expect("a link");
    fs::rename(&path, home.path().join("unmounted")).expect("the partition moves");
    fs::rename(home.path().join("link"), &path).expect("the link takes its place");

    broker.run().await;
    let mut client = broker.client().await;
    let refused = client.produce("t", 0, records::batch(&["lost"])).await;
    assert_ne!(refused.error_code, 0);
    drop(client);
    broker.stop().await;
    fs::rename(home.path().join("unmounted"), &disk).expect("the disk is mounted");

    broker.run().await;
    let mut client = broker.client().await;
    assert_eq!(values(&mut client).await, ["before"]);
    let logs = |dir: &PathBuf| dir.join("t-0").exists();
    assert_eq!(dirs.iter().filter(|dir| logs(dir)).count(), 1);
}

#[tokio::test]
async fn the_log_of_a_deleted_topic_does_not_replace_that_of_its_successor() {
    let (home, dirs, mut broker) = two_dirs().await;
    let old = home.path().join("old");
    for value in ["old", "new"] {
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        client.produce("t", 0, records::batch(&[value])).await;
        drop(client);
        broker.stop().await;
        if value == "old" {
            copy(&partition(&dirs), &old);
            broker.run().await;
            broker.client().await.delete_topic("t").await;
        }
    }
    // As if the topic was deleted while this disk was not mounted.
    let free = dirs.iter().map(|dir| dir.join("t-0"));
    let free = free.into_iter().find(|path| !path.exists());
    fs::rename(&old, free.expect("a directory without it")).expect("the old log moves");
    broker.run().await;
    assert_eq!(values(&mut broker.client().await).await, ["new"]);
}

#[test]
fn a_data_directory_that_is_configured_twice_is_an_error() {
    let home = TempDir::new().expect("a temporary directory");
    let (dir, link) = (home.path().join("data"), home.path().join("link"));
    symlink(&dir, &link).expect("a link");
    for other in [&dir, &link] {
        let log_dirs = format!("{},{}", dir.display(), other.display());
        let config = BrokerConfig::with_overrides([("log.dirs", &*log_dirs)]);
        let config = config.expect("a valid configuration");
        let refused = format_data_dirs(
            Arc::new(OsFs),
            &config,
            &NewCluster::default(),
            Timestamp(0),
        );
        let error = refused.expect_err("the same directory twice").to_string();
        let expected = format!("twice: {} and {}", dir.display(), other.display());
        assert!(error.ends_with(&expected), "{error}");
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a new directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy");
    }
}
