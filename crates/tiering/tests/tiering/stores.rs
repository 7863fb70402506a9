//! Stores that differ from Amazon's defaults, and slow links to them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_tiering::Store;
use ottla_tiering::settings::SettingsError;
use ottla_tiering::store::{self, S3Options};

use crate::fake_s3::{FakeS3, Fault};
use crate::s3::{get, keys, large, put};
use crate::settings::{Pairs, s3, storage};

const ENVIRONMENT: Pairs<'_> = &[
    ("AWS_ACCESS_KEY_ID", "id"),
    ("AWS_SECRET_ACCESS_KEY", "secret"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
];

fn options(variables: Pairs<'_>) -> Result<S3Options, SettingsError> {
    let find = |name: &str| variables.iter().find(|(other, _)| *other == name);
    S3Options::from_environment(&|name| find(name).map(|(_, value)| (*value).to_owned()))
}

fn open(fake: &FakeS3, plugin: Pairs<'_>, variables: Pairs<'_>) -> Arc<dyn Store> {
    let plugin = [plugin, &[("storage.s3.endpoint.url", &fake.endpoint)]].concat();
    let storage = storage("s3://b", &plugin, ENVIRONMENT).unwrap();
    store::open(&storage.location, &options(variables).unwrap(), || {})
}

#[test]
fn a_store_without_bulk_delete_is_asked_for_it_once() {
    let fake = FakeS3::start();
    let store = open(&fake, &[], &[]);
    fake.state().lacks_bulk_delete = true;
    for key in ["a", "b"] {
        put(&*store, key, b"x").unwrap();
        store.delete(&[key.into()]).unwrap();
    }
    let state = fake.state();
    assert_eq!((state.objects.len(), state.requests), (0, 5));
}

#[test]
fn the_words_of_an_error_in_a_key_decide_nothing() {
    let fake = FakeS3::start();
    let store = open(&fake, &[], &[]);
    fake.state().faults = [Fault::Status(404, "NoSuchBucket")].into();
    let missing = get(&*store, "a: NoSuchKey", 0..1);
    assert!(
        matches!(missing, Err(store::StoreError::Failed(_))),
        "{missing:?}"
    );
    fake.state().faults = [Fault::Status(403, "AccessDenied")].into();
    assert!(put(&*store, "a: InvalidRequest", b"x").is_err());
    assert_eq!(fake.state().requests, 2);
}

#[test]
fn a_range_with_the_status_200_is_taken_if_it_is_the_right_one() {
    let fake = FakeS3::start();
    let store = open(&fake, &[], &[]);
    fake.state().lacks_partial_status = true;
    put(&*store, "k", b"0123456789").unwrap();
    assert_eq!(get(&*store, "k", 2..5).unwrap(), b"234");
    fake.state().faults = [Fault::OtherRange].into();
    assert!(get(&*store, "k", 2..5).is_err());
}

#[test]
fn a_temporary_redirect_is_followed_with_a_new_signature_but_not_to_another_host() {
    let (first, second) = (FakeS3::start(), FakeS3::start());
    let store = open(&first, &[], &[]);
    let port = second.endpoint.rsplit(':').next().unwrap().parse().unwrap();
    first.state().faults = [
        Fault::Redirect("127.0.0.1", port),
        Fault::Redirect("localhost", port),
    ]
    .into();
    put(&*store, "k", b"value").unwrap();
    assert_eq!(second.state().objects["k"], b"value");
    let [before, after] =
        [&first, &second].map(|fake| fake.state().seen[0].1["authorization"].clone());
    assert_ne!(before, after);
    let signed = |header: &str| header.split("Signature=").next().unwrap().to_owned();
    assert_eq!(signed(&before), signed(&after));
    let refused = put(&*store, "other", b"value").unwrap_err().to_string();
    assert!(refused.contains("TemporaryRedirect"), "{refused}");
    assert_eq!(second.state().requests, 1);
}

#[test]
fn an_upload_for_which_the_store_has_waited_too_long_is_repeated() {
    let fake = FakeS3::start();
    fake.state().faults = [Fault::Status(400, "RequestTimeout")].into();
    put(&*open(&fake, &[], &[]), "k", b"value").unwrap();
    assert_eq!(fake.state().requests, 2);
}

#[test]
fn a_storage_class_of_amazon_that_needs_a_restore_is_refused() {
    let is_accepted = |class| {
        storage(
            "s3://b",
            &[("storage.s3.storage.class", class)],
            ENVIRONMENT,
        )
        .is_ok()
    };
    assert_eq!(
        ["GLACIER", "DEEP_ARCHIVE", "GLACIER_IR"].map(is_accepted),
        [false, false, true]
    );
}

#[test]
fn a_bucket_with_object_lock_gets_checksums() {
    for bytes in [vec![1], large(1)] {
        let fake = FakeS3::start();
        let store = open(&fake, &[], &[]);
        fake.state().has_object_lock = true;
        put(&*store, "first", &bytes).unwrap();
        assert!(fake.state().objects["first"] == bytes);
        let before = fake.state().requests;
        put(&*store, "second", b"x").unwrap();
        assert_eq!(fake.state().requests, before + 1);
    }
}

#[test]
fn the_name_of_an_error_in_a_key_is_no_error_and_hides_none() {
    let fake = FakeS3::start();
    let store = open(&fake, &[], &[]);
    put(&*store, "InternalError.SlowDown/0", &large(1)).unwrap();
    assert_eq!(fake.state().requests, 4);
    let mut faults = [Fault::None; 4];
    faults[3] = Fault::Status(200, "InternalError");
    fake.state().faults = faults.into();
    put(&*store, "other", &large(1)).unwrap();
    assert_eq!(
        keys(&*store, "").len(),
        2,
        "an error with the status 200 is retried"
    );
    fake.state().locked = vec!["NoSuchKey/0".into()];
    assert!(store.delete(&["NoSuchKey/0".into()]).is_err());
}

#[test]
fn a_transfer_that_makes_progress_does_not_time_out() {
    let fake = FakeS3::start();
    let store = open(
        &fake,
        &[("storage.s3.api.call.attempt.timeout", "3000")],
        &[],
    );
    // Each way takes more than four seconds.
    fake.state().pause = Duration::from_millis(35);
    let bytes = vec![7; 8 << 20];
    put(&*store, "k", &bytes).unwrap();
    assert!(get(&*store, "k", 0..8 << 20).unwrap() == bytes);
    assert_eq!(fake.state().requests, 2);
}

#[test]
fn an_error_after_a_slow_upload_is_retried_and_silence_is_not() {
    let fake = FakeS3::start();
    let store = open(
        &fake,
        &[("storage.s3.api.call.attempt.timeout", "3000")],
        &[],
    );
    // The first attempt takes more than four seconds.
    fake.state().pause = Duration::from_millis(35);
    fake.state().faults = [Fault::Status(503, "SlowDown")].into();
    put(&*store, "k", &vec![7; 8 << 20]).unwrap();
    assert_eq!(fake.state().requests, 2);
    fake.state().faults = [Fault::Hang].into();
    assert!(get(&*store, "k", 0..1).is_err());
    assert_eq!(fake.state().requests, 3);
}

#[test]
fn a_prefix_may_begin_with_a_slash_in_a_bucket_only() {
    let (fake, prefix) = (FakeS3::start(), [("key.prefix", "/kafka/")]);
    let store = open(&fake, &prefix, &[]);
    put(&*store, "/kafka/t", b"abc").unwrap();
    assert!(fake.state().objects.contains_key("/kafka/t"));
    assert_eq!(get(&*store, "/kafka/t", 1..3).unwrap(), b"bc");
    assert_eq!(keys(&*store, "/kafka/"), ["/kafka/t"]);
    store.delete(&["/kafka/t".into()]).unwrap();
    assert!(fake.state().objects.is_empty());
    assert!(storage("file:///tier", &prefix, &[]).is_err());
}

#[test]
fn uploads_ask_for_the_kms_key_and_go_through_the_proxy() {
    let (fake, proxy) = (FakeS3::start(), FakeS3::start());
    let url = proxy.endpoint.replace("://", "://user:p%40ss@");
    let store = open(
        &fake,
        &[],
        &[
            ("AWS_PROXY_URL", &url),
            ("AWS_SSE_KMS_KEY_ID", "alias/tier"),
        ],
    );
    put(&*store, "k", b"x").unwrap();
    assert_eq!(fake.state().requests, 0);
    let [(target, tunnel), (_, upload)] = &proxy.state().seen.clone()[..] else {
        panic!("not two requests");
    };
    assert!(fake.endpoint.ends_with(target));
    assert_eq!(tunnel["proxy-authorization"], "Basic dXNlcjpwQHNz");
    assert_eq!(upload["x-amz-server-side-encryption"], "aws:kms");
    assert_eq!(
        upload["x-amz-server-side-encryption-aws-kms-key-id"],
        "alias/tier"
    );
}

#[test]
fn wrong_options_are_named_without_their_secrets() {
    let table: [Pairs<'_>; 4] = [
        &[("AWS_PROXY_URL", "socks5://user:hunter2@proxy.test")],
        &[("AWS_ENDPOINT_URL_STS", "sts.test")],
        &[("AWS_SERVER_SIDE_ENCRYPTION", "yes")],
        &[
            ("AWS_SERVER_SIDE_ENCRYPTION", "AES256"),
            ("AWS_SSE_KMS_KEY_ID", "key"),
        ],
    ];
    for variables in table {
        let error = options(variables).unwrap_err().to_string();
        assert!(
            error.contains(variables[0].0) && !error.contains("hunter2"),
            "{error}"
        );
    }
    let (fake, empty) = (FakeS3::start(), tempfile::NamedTempFile::new().unwrap());
    let store = open(
        &fake,
        &[],
        &[("AWS_CA_BUNDLE", empty.path().to_str().unwrap())],
    );
    assert!(
        store
            .check("")
            .unwrap_err()
            .to_string()
            .contains("no certificate")
    );
}

#[test]
fn a_command_outlasts_more_refusals_than_a_broker_but_asks_once_for_what_is_not_implemented() {
    let fake = FakeS3::start();
    let storage = storage(
        "s3://b",
        &[("storage.s3.endpoint.url", &fake.endpoint)],
        ENVIRONMENT,
    );
    let options = S3Options::default().for_command();
    let store = store::open(&storage.unwrap().location, &options, || {});
    let slow_down = Fault::Status(503, "SlowDown");
    fake.state().faults = [
        slow_down,
        Fault::Close,
        Fault::Close,
        Fault::Close,
        slow_down,
    ]
    .into();
    put(&*store, "k", b"x").unwrap();
    fake.state().faults = [Fault::Status(501, "NotImplemented")].into();
    assert!(put(&*store, "k", b"x").is_err());
}

#[test]
fn a_command_repeats_a_stalled_request_three_times() {
    let fake = FakeS3::start();
    let plugin = [
        ("storage.s3.endpoint.url", &*fake.endpoint),
        ("storage.s3.api.call.attempt.timeout", "1000"),
    ];
    let location = storage("s3://b", &plugin, ENVIRONMENT).unwrap().location;
    let store = store::open(&location, &S3Options::default().for_command(), || {});
    fake.state().faults = [[Fault::Hang, Fault::None]; 4].concat().into();
    put(&*store, "k", b"x").unwrap();
    assert_eq!(get(&*store, "k", 0..1).unwrap(), b"x");
    assert_eq!(keys(&*store, ""), ["k"]);
    store.delete(&["k".into()]).unwrap();
    fake.state().faults = [Fault::Hang; 4].into();
    let error = get(&*store, "k", 0..1).unwrap_err().to_string();
    assert!(error.contains("does not answer"), "{error}");
    assert!(fake.state().faults.is_empty());
}

#[test]
fn transient_codes_are_retried_under_any_status_and_every_error_has_its_code() {
    let fake = FakeS3::start();
    let store = open(&fake, &[], &[]);
    for fault in [
        Fault::Status(400, "ThrottlingException"),
        Fault::Status(409, "OperationAborted"),
        Fault::Status(400, "KMS.ThrottlingException"),
    ] {
        fake.state().faults = [fault].into();
        put(&*store, "k", b"x").unwrap();
    }
    for fault in [Fault::Cut, Fault::Status(200, "Throttling")] {
        put(&*store, "k", b"x").unwrap();
        fake.state().faults = [fault, Fault::None, fault].into();
        assert_eq!(keys(&*store, ""), ["k"]);
        store.delete(&["k".into()]).unwrap();
    }
    for (status, code, attempts) in [
        (400, "ThrottlingException", 5),
        (400, "KMS.DisabledException", 1),
        (200, "AccessDenied", 1),
        (501, "NotImplemented", 1),
    ] {
        fake.state().faults = vec![Fault::Status(status, code); attempts].into();
        let error = store.list("", &mut |_, _| {}).unwrap_err().to_string();
        assert!(
            error.contains(code) && error.contains(&format!("status {status}")),
            "{error}"
        );
        assert!(
            fake.state().faults.is_empty() && !error.contains("Credential"),
            "{error}"
        );
    }
}

#[test]
fn foreign_keys_are_left_out_of_a_listing() {
    let fake = FakeS3::start();
    let store = open(&fake, &[], &[]);
    // The fake store escapes nothing. Every second key is a continuation token, so those need no escaping.
    for key in [
        "/a",
        "b",
        "other/",
        "other/../a",
        "other/a&#9;",
        "other/a//b",
        "p&amp;q",
    ] {
        fake.state().objects.insert(key.to_owned(), vec![0]);
    }
    assert_eq!(keys(&*store, ""), ["b", "p&q"]);
}

/// The requests for one read, if the fake store is also the source of the keys.
fn requests_for_keys(
    fake: &FakeS3,
    variables: Pairs<'_>,
) -> Vec<(String, HashMap<String, String>)> {
    let variables = [variables, &[("AWS_EC2_METADATA_DISABLED", "true")]].concat();
    let storage = storage(
        "s3://b",
        &[("storage.s3.endpoint.url", &fake.endpoint)],
        &variables,
    );
    let options = options(&variables).unwrap();
    let store = store::open(&storage.unwrap().location, &options, || {});
    drop(store.check(""));
    std::mem::take(&mut fake.state().seen)
}

#[test]
fn the_token_of_a_container_goes_only_to_its_agent_and_a_file_comes_first() {
    let fake = FakeS3::start();
    let keys = r#"{"AccessKeyId": "of-agent", "SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"}"#;
    fake.state().objects.insert("keys".into(), keys.into());
    let url = format!("{}/keys", fake.endpoint);
    let mut variables = vec![
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "of variable"),
    ];
    let seen = requests_for_keys(&fake, &variables);
    assert_eq!(seen[0].1["authorization"], "of variable");
    assert!(seen[1].1["authorization"].contains("Credential=of-agent/"));

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "of file").unwrap();
    variables.push((
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        file.path().to_str().unwrap(),
    ));
    let seen = requests_for_keys(&fake, &variables);
    assert_eq!(seen[0].1["authorization"], "of file");
}

#[test]
fn a_web_identity_has_the_name_of_its_session() {
    let fake = FakeS3::start();
    fake.state().faults = [Fault::Status(403, "AccessDenied")].into();
    let token = tempfile::NamedTempFile::new().unwrap();
    let variables = [
        (
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            token.path().to_str().unwrap(),
        ),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_ROLE_SESSION_NAME", "nightly"),
    ];
    assert_eq!(requests_for_keys(&fake, &variables).len(), 1);
    assert_eq!(fake.state().last_query["RoleSessionName"], "nightly");
}

/// No connection is made.
#[test]
fn a_token_goes_to_the_sts_of_its_store() {
    let (endpoint, region) = ("storage.s3.endpoint.url", "storage.s3.region");
    let table: [(Pairs<'_>, Pairs<'_>, &str); 7] = [
        (&[], &[], "https://sts.us-east-1.amazonaws.com"),
        (
            &[(region, "eusc-de-east-1")],
            &[],
            "https://sts.eusc-de-east-1.amazonaws.eu",
        ),
        (
            &[(region, "cn-north-1")],
            &[],
            "https://sts.cn-north-1.amazonaws.com.cn",
        ),
        (
            &[(endpoint, "https://s3.us-east-1.amazonaws.com")],
            &[],
            "https://sts.us-east-1.amazonaws.com",
        ),
        (
            &[(endpoint, "https://minio.test:9000/")],
            &[],
            "https://minio.test:9000",
        ),
        (
            &[(endpoint, "https://s3.amazonaws.com.test")],
            &[],
            "https://s3.amazonaws.com.test",
        ),
        (
            &[(endpoint, "https://ceph.test")],
            &[("AWS_ENDPOINT_URL_STS", "https://sts.test")],
            "https://sts.test",
        ),
    ];
    for (plugin, variables, expected) in table {
        let settings = s3(plugin, ENVIRONMENT).unwrap();
        assert_eq!(
            options(variables).unwrap().sts_endpoint(&settings),
            expected
        );
    }
}
