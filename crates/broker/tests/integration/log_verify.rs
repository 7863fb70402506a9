//! `ottla log verify` reports an error exactly if a broker would not start with a damaged data directory, and `ottla
//! log repair` makes it start again.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use ottla_broker::server::{RunningBroker, StartError};
use ottla_config::BrokerConfig;
use ottla_metadata::record::DIRECTORY_UNASSIGNED;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{CreateTopicsRequest, TopicName};

use crate::support;

async fn start(dir: &Path) -> Result<RunningBroker, StartError> {
    let log_dirs = dir.display().to_string();
    let config = BrokerConfig::with_overrides([
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("ottla.http.listener", ""),
        ("log.dirs", &log_dirs),
    ]);
    let broker = RunningBroker::start(config.unwrap()).await?;
    broker.loaded().await;
    Ok(broker)
}

/// Whether the broker starts, with its topic.
async fn starts(dir: &Path) -> bool {
    let Ok(broker) = start(dir).await else {
        return false;
    };
    let image = broker.metadata().cache.image();
    let has_topic = image.topics.by_name("t").is_some();
    broker.stop().await.unwrap();
    has_topic
}

/// A data directory with the topic `t`, after a clean stop.
async fn data_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    create_topic(dir.path(), 1).await;
    dir
}

async fn create_topic(log_dirs: &Path, partitions: i32) {
    let broker = start(log_dirs).await.unwrap();
    let name = TopicName(StrBytes::from_static_str("t"));
    let topic = CreatableTopic::default().with_name(name);
    let topic = topic
        .with_num_partitions(partitions)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let controller = &broker.metadata().controller;
    let response = controller.create_topics(request).await.unwrap();
    assert_eq!(response.topics[0].error_code, 0);
    // A broker with several data directories reports its choice to the controller afterwards.
    let cache = &broker.metadata().cache;
    let mut published = cache.subscribe();
    let assigned = published.wait_for(|_| {
        cache.image().topics.by_name("t").is_some_and(|topic| {
            let mut partitions = topic.partitions();
            partitions.all(|(_, partition)| partition.directories != [DIRECTORY_UNASSIGNED])
        })
    });
    let assigned = tokio::time::timeout(Duration::from_secs(60), assigned);
    drop(assigned.await.unwrap().unwrap());
    broker.stop().await.unwrap();
}

fn ottla(args: &[&str], dir: &Path) -> (bool, String) {
    let mut command = support::command();
    let output = command.arg("log").args(args).arg(dir).output();
    let output = output.unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    (output.status.success(), said)
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(|entry| entry.unwrap()) {
        let (path, to) = (entry.path(), to.join(entry.file_name()));
        match path.is_dir() {
            true => copy(&path, &to),
            false => drop(fs::copy(&path, &to).unwrap()),
        }
    }
}

/// A way to damage a file.
type Damage = (&'static str, fn(&Path));

const DAMAGES: [Damage; 5] = [
    ("empty", |path| fs::write(path, "").unwrap()),
    ("garbage", |path| {
        fs::write(path, [7, 0xff].repeat(99)).unwrap()
    }),
    ("cut", |path| {
        let bytes = fs::read(path).unwrap();
        fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
    }),
    ("missing", |path| fs::remove_file(path).unwrap()),
    ("on a disk that is not mounted", |path| {
        fs::remove_file(path).unwrap();
        symlink("/not/mounted", path).unwrap();
    }),
];

#[tokio::test]
async fn verify_agrees_with_a_start_and_repair_makes_it_start() {
    let files = [
        ".kafka_cleanshutdown",
        "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
        "__cluster_metadata-0/partition.metadata",
        "__cluster_metadata-0/quorum-state",
        "bootstrap.checkpoint",
        "log-start-offset-checkpoint",
        "meta.properties",
        "recovery-point-offset-checkpoint",
    ];
    let sound = data_dir().await;
    let scratch = tempfile::tempdir().unwrap();
    let mut refused = 0;
    for file in files {
        for (how, damage) in DAMAGES {
            let what = format!("{file} {how}");
            let [damaged, repaired] = ["a", "b"].map(|name| scratch.path().join(name));
            for dir in [&damaged, &repaired] {
                copy(sound.path(), dir);
                damage(&dir.join(file));
            }
            let (is_sound, said) = ottla(&["verify"], &damaged);
            assert_eq!(starts(&damaged).await, is_sound, "{what}: {said}");
            refused += usize::from(!is_sound);

            let (_, done) = ottla(&["repair", "--yes"], &repaired);
            let (is_sound, said) = ottla(&["verify"], &repaired);
            assert_eq!(starts(&repaired).await, is_sound, "{what}: {done}{said}");
            // No repair takes the place of a disk.
            assert!(
                is_sound || how.starts_with("on a disk"),
                "{what}: {done}{said}"
            );
            fs::remove_dir_all(&damaged).unwrap();
            fs::remove_dir_all(&repaired).unwrap();
        }
    }
    assert!(refused >= 14, "{refused} refused");
}

#[tokio::test]
async fn a_new_directory_is_repaired_when_its_first_records_are_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let log_dirs = format!("log.dirs={}", dir.path().display());
    let mut format = support::command();
    let formatted = format.args(["format", "--override", &log_dirs]).output();
    assert!(formatted.unwrap().status.success());
    fs::write(dir.path().join("bootstrap.checkpoint"), "damaged").unwrap();
    assert!(!ottla(&["verify"], dir.path()).0);
    assert!(start(dir.path()).await.is_err());
    assert!(ottla(&["repair", "--yes"], dir.path()).0);
    assert!(ottla(&["verify"], dir.path()).0);
    start(dir.path()).await.unwrap().stop().await.unwrap();
}

#[tokio::test]
async fn the_highest_base_offset_in_the_metadata_log_is_a_finding() {
    let dir = data_dir().await;
    let segment = dir
        .path()
        .join("__cluster_metadata-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    let mut at = 0;
    while at < bytes.len() {
        bytes[at..at + 8].copy_from_slice(&i64::MAX.to_be_bytes());
        at += 12 + u32::from_be_bytes(bytes[at + 8..at + 12].try_into().unwrap()) as usize;
    }
    fs::write(&segment, bytes).unwrap();
    let (is_sound, said) = ottla(&["verify"], dir.path());
    assert!(!is_sound && said.contains("__cluster_metadata-0"), "{said}");
}

#[tokio::test]
async fn a_metadata_log_that_is_gone_is_not_begun_anew() {
    let dir = data_dir().await;
    let metadata = dir.path().join("__cluster_metadata-0");
    let away = dir.path().join("elsewhere");
    fs::rename(&metadata, &away).unwrap();
    for empty in [false, true] {
        if empty {
            fs::create_dir_all(&metadata).unwrap();
        }
        let (is_sound, said) = ottla(&["verify"], dir.path());
        assert!(!is_sound, "{said}");
        let error = start(dir.path()).await.unwrap_err().to_string();
        assert!(error.contains("restore the metadata log"), "{error}");
        fs::remove_dir_all(&metadata).unwrap();
    }
    fs::rename(&away, &metadata).unwrap();
    assert!(starts(dir.path()).await);
    assert!(dir.path().join("t-0").is_dir());
}

#[tokio::test]
async fn a_partition_is_missed_only_in_its_own_data_directory() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = ["a", "b"].map(|name| root.path().join(name));
    let both = format!("{},{}", first.display(), second.display());
    create_topic(Path::new(&both), 2).await;
    let missed = || {
        ottla(&["verify"], &first)
            .1
            .matches("has no directory here")
            .count()
    };
    assert_eq!(missed(), 0);
    let removed = ["t-0", "t-1"].map(|name| fs::remove_dir_all(first.join(name)).is_ok());
    assert_ne!(removed[0], removed[1]);
    assert_eq!(missed(), 1);
}
