//! Both stores do the same, and a bucket on its bad days. Backups in a store.

use std::ops::Range;
use std::sync::Arc;

use ottla_protocol::testing::Random;
use ottla_storage::fs::OpenMode;
use ottla_storage::{Fs, OsFs};
use ottla_tiering::settings::Location;
use ottla_tiering::store::{self, Content, PART, Sink};
use ottla_tiering::{Store, StoreError, backup};

use crate::fake_s3::{FakeS3, Fault};

fn bucket_with(timeout_ms: &str) -> (FakeS3, Arc<dyn Store>) {
    let fake = FakeS3::start();
    let plugin = [
        ("storage.s3.endpoint.url", &*fake.endpoint),
        ("storage.aws.access.key.id", "THE-KEY-ID"),
        ("storage.aws.secret.access.key", "THE-SECRET"),
        ("storage.aws.session.token", "THE-TOKEN"),
        ("storage.s3.api.call.attempt.timeout", timeout_ms),
    ];
    let settings = crate::settings::s3(&plugin, &[("AWS_EC2_METADATA_DISABLED", "true")]);
    (
        fake,
        store::open(&Location::S3(settings.unwrap()), &Default::default(), || {}),
    )
}

fn bucket() -> (FakeS3, Arc<dyn Store>) {
    bucket_with("1000000")
}

pub(crate) fn put(store: &dyn Store, key: &str, bytes: &[u8]) -> Result<(), StoreError> {
    store.put(key, Content::Bytes(bytes), &|_| Ok(()))
}

pub(crate) fn get(store: &dyn Store, key: &str, range: Range<u64>) -> Result<Vec<u8>, StoreError> {
    let mut bytes = Vec::new();
    store
        .get(key, range, &mut Sink::Memory(&mut bytes))
        .map(|_| bytes)
}

pub(crate) fn keys(store: &dyn Store, prefix: &str) -> Vec<String> {
    let mut keys = Vec::new();
    store
        .list(prefix, &mut |key, _| keys.push(key.to_owned()))
        .unwrap();
    keys.sort();
    keys
}

/// Bytes that differ between the parts of an upload.
pub(crate) fn large(parts: u64) -> Vec<u8> {
    Random(1)
        .bytes(4099)
        .repeat((parts * PART / 4099) as usize + 5)
}

#[test]
fn an_interrupted_backup_in_a_directory_is_not_listed() {
    let dir = tempfile::tempdir().unwrap();
    let store = store::open(
        &Location::Directory(dir.path().to_owned()),
        &Default::default(),
        || {},
    );
    let key = "p/_ottla/cluster-1/2026-12-22T22-50-00Z";
    let stopped = store.put(key, Content::Bytes(b"{}"), &|_| Err(StoreError::Closed));
    assert_eq!(stopped, Err(StoreError::Closed));
    let listed = || ottla_tiering::backup::list(&*store, "p/").unwrap();
    assert!(listed().is_empty());
    put(&*store, key, b"{}").unwrap();
    assert_eq!(
        (listed(), keys(&*store, "")),
        (vec![key.into()], vec![key.into()])
    );
}

#[test]
fn a_directory_and_a_bucket_do_the_same() {
    let (dir, (_fake, bucket)) = (tempfile::tempdir().unwrap(), bucket());
    let (root, source, bytes) = (dir.path().join("root"), dir.path().join("source"), large(2));
    std::fs::write(&source, &bytes).unwrap();
    let unmounted = store::open(
        &Location::Directory(root.clone()),
        &Default::default(),
        || {},
    );
    assert!(unmounted.check("").is_err() && put(&*unmounted, "a/b", b"x").is_err());
    assert!(unmounted.delete(&["a/b".into()]).is_err());
    std::fs::create_dir(&root).unwrap();
    let (file, size) = (
        OsFs.open(&source, OpenMode::Read).unwrap(),
        bytes.len() as u64,
    );
    for store in [
        store::open(
            &Location::Directory(root.clone()),
            &Default::default(),
            || {},
        ),
        bucket,
    ] {
        let (store, paced) = (&*store, std::cell::RefCell::new(Vec::new()));
        store.check("").unwrap();
        let pace = |bytes| {
            paced.borrow_mut().push(bytes);
            Ok(())
        };
        store
            .put("a/large", Content::File(&*file, size), &pace)
            .unwrap();
        assert_eq!(paced.take(), [PART, PART, size - 2 * PART]);
        assert!(get(store, "a/large", 5..size + 9).unwrap() == bytes[5..]);
        let small = ["a/b/1", "a/b/2", "a/b/3", "a/bc", "c"];
        small
            .iter()
            .for_each(|key| put(store, key, b"abc").unwrap());
        assert_eq!(
            (keys(store, "a/b"), keys(store, "a/b/")),
            (keys(store, "")[..4].into(), keys(store, "a/")[..3].into())
        );
        assert_eq!(keys(store, "a/b"), small[..4]);
        assert_eq!(
            get(store, "a/none", 0..1),
            Err(StoreError::NotFound("a/none".into()))
        );
        assert!(matches!(
            store.get_small("c", 2),
            Err(StoreError::Invalid(_))
        ));
        assert!(matches!(
            put(store, "../out", b"x"),
            Err(StoreError::Invalid(_))
        ));
        store
            .delete(&[keys(store, ""), vec!["x/none".into()]].concat())
            .unwrap();
        assert!(keys(store, "").is_empty());
    }
    assert_eq!(std::fs::read_dir(root).unwrap().count(), 0);
}

#[test]
fn passing_faults_are_retried() {
    let (fake, store) = bucket();
    let busy = Fault::Status(503, "SlowDown");
    fake.state().faults = [busy, Fault::Close, Fault::None, busy, Fault::Cut].into();
    put(&*store, "k", b"0123456789").unwrap();
    assert_eq!(get(&*store, "k", 2..8).unwrap(), b"234567");
    assert_eq!(fake.state().requests, 6);
}

#[test]
fn wrong_bytes_are_never_taken() {
    let (fake, store) = bucket();
    put(&*store, "k", b"0123456789").unwrap();
    for fault in [Fault::OtherRange, Fault::ShortBody] {
        fake.state().faults = [fault].into();
        assert!(
            matches!(get(&*store, "k", 2..8), Err(StoreError::Failed(_))),
            "{fault:?}"
        );
    }
    assert!(get(&*store, "k", 10..12).is_err());
    fake.state().faults = [Fault::Flip].into();
    assert!(put(&*store, "small", b"abc").is_err());
    fake.state().faults = [Fault::None, Fault::None, Fault::Flip].into();
    assert!(put(&*store, "large", &large(1)).is_err());
    let state = fake.state();
    assert!(
        state.objects.len() == 1 && state.uploads.is_empty(),
        "the upload is aborted"
    );
}

#[test]
fn refusals_name_their_cause_and_no_key() {
    let (fake, store) = bucket();
    for (status, code, cause) in [
        (404, "NoSuchBucket", "the bucket does not exist"),
        (403, "InvalidAccessKeyId", "does not know the access key"),
        (403, "SignatureDoesNotMatch", "the secret key is wrong"),
        (403, "AccessDenied", "AccessDenied"),
        (301, "PermanentRedirect", "in the region eu-north-1"),
    ] {
        fake.state().faults = [Fault::Status(status, code)].into();
        let Err(StoreError::Failed(text)) = store.check("") else {
            panic!("{code} is no failure");
        };
        assert!(text.contains(cause) && !text.contains("THE-"), "{text}");
    }
    fake.state().locked = vec!["b".into()];
    assert!(store.delete(&["a".into(), "b".into()]).is_err());
}

#[test]
fn a_store_that_hangs_times_out_and_does_not_hold_up_a_stop() {
    let (fake, store) = bucket_with("50");
    fake.state().faults = [Fault::Hang; 9].into();
    assert!(
        get(&*store, "k", 0..1)
            .unwrap_err()
            .to_string()
            .contains("does not answer")
    );
    let (fake, store) = bucket();
    fake.state().faults = [Fault::Hang].into();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| get(&*store, "k", 0..1));
        while fake.state().requests == 0 {
            std::thread::yield_now();
        }
        store.close();
        assert_eq!(waiting.join().unwrap(), Err(StoreError::Closed));
    });
}

#[test]
fn backups_share_files_come_back_whole_and_are_pruned() {
    let (dir, (fake, store)) = (tempfile::tempdir().unwrap(), bucket());
    let (store, from, folder) = (&*store, dir.path().join("from"), "p/_ottla/c-1/");
    std::fs::create_dir_all(from.join("t-0")).unwrap();
    let files = [
        ("empty", Vec::new()),
        ("t-0/large", vec![1; 300_000]),
        ("t-0/small", vec![2; 9]),
    ];
    (files.iter()).for_each(|(name, bytes)| std::fs::write(from.join(name), bytes).unwrap());
    let upload = || backup::upload(store, &from, (folder, "2026"), &mut |_| {}).unwrap();
    let (first, _) = upload();
    std::fs::write(from.join("t-0/small"), "changed").unwrap();
    let (second, uploaded) = upload();
    assert_eq!((uploaded.new_bytes, uploaded.shared_bytes), (7, 300_000));
    assert_eq!(
        backup::list(store, "p/").unwrap(),
        [first.clone(), second.clone()]
    );
    let download = |key: &str| backup::download(store, key, &dir.path().join("to"), &mut |_, _| {});
    download(&first).unwrap();
    for (name, bytes) in &files {
        assert!(std::fs::read(dir.path().join("to").join(name)).unwrap() == *bytes);
    }
    assert_eq!(backup::prune(store, folder, 1).unwrap(), [first]);
    assert_eq!(fake.state().objects.len(), 3);
    download(&second).unwrap();
    (fake
        .state()
        .objects
        .values_mut()
        .find(|bytes| bytes.len() == 300_000))
    .unwrap()[7] = 0;
    assert!(
        download(&second)
            .unwrap_err()
            .to_string()
            .contains("damaged")
    );
}
