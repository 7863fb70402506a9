//! URLs, and the choice of the source of keys. No socket is opened: the connector only records the requests.

use std::sync::{Arc, Mutex};

use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, GetOptions, ObjectStore};
use ottla_tiering::settings::{Location, S3Settings, SettingsError, Storage};
use ottla_tiering::store::s3::bucket;

pub(crate) type Pairs<'a> = &'a [(&'a str, &'a str)];

const KEYS: Pairs<'_> = &[
    ("AWS_ACCESS_KEY_ID", "id"),
    ("AWS_SECRET_ACCESS_KEY", "secret"),
];
const DISABLED: (&str, &str) = ("AWS_EC2_METADATA_DISABLED", "true");

pub(crate) fn storage(
    url: &str,
    plugin: Pairs<'_>,
    environment: Pairs<'_>,
) -> Result<Storage, SettingsError> {
    let find = |pairs: Pairs<'_>, name: &str| {
        let found = pairs.iter().find(|(other, _)| *other == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    Storage::new(Some(url), &|name| find(plugin, name), &|name| {
        find(environment, name)
    })
}

pub(crate) fn s3(plugin: Pairs<'_>, environment: Pairs<'_>) -> Result<S3Settings, SettingsError> {
    match storage("s3://b", plugin, environment)?.location {
        Location::S3(settings) => Ok(settings),
        Location::Directory(_) => panic!("not a bucket"),
    }
}

#[derive(Clone, Debug, Default)]
struct Recorder(Arc<Mutex<Vec<String>>>);

impl HttpConnector for Recorder {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Recorder {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri();
        (self.0.lock().unwrap()).push(format!("{}{}", uri.host().unwrap(), uri.path()));
        let mut refusal = HttpResponse::new(String::new().into());
        *refusal.status_mut() = hyper::StatusCode::BAD_REQUEST;
        Ok(refusal)
    }
}

/// Where the requests for one object would go.
async fn requests(plugin: Pairs<'_>, environment: Pairs<'_>) -> Vec<String> {
    let recorder = Recorder::default();
    let bucket = bucket(&s3(plugin, environment).unwrap(), recorder.clone()).unwrap();
    assert!(
        bucket
            .get_opts(&"key".into(), GetOptions::new())
            .await
            .is_err()
    );
    recorder.0.lock().unwrap().clone()
}

#[tokio::test]
async fn only_the_chosen_source_of_keys_is_asked() {
    assert_eq!(
        requests(&[], KEYS).await,
        ["b.s3.us-east-1.amazonaws.com/key"]
    );
    let endpoint = [("storage.s3.endpoint.url", "http://store.test:9000/")];
    assert_eq!(requests(&endpoint, KEYS).await, ["store.test/b/key"]);
    let virtual_host = [
        endpoint[0],
        ("storage.s3.path.style.access.enabled", "false"),
    ];
    assert_eq!(requests(&virtual_host, KEYS).await, ["b.store.test/key"]);
    let token = tempfile::NamedTempFile::new().unwrap();
    let token = token.path().to_str().unwrap();
    let web_identity = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_REGION", "r"),
        DISABLED,
    ];
    assert_eq!(requests(&[], &web_identity).await, ["sts.r.amazonaws.com/"]);
    let pod = [
        (
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            "http://agent.test/keys",
        ),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token),
        DISABLED,
    ];
    assert_eq!(requests(&[], &pod).await, ["agent.test/keys"]);
    let of_instance = requests(&[], &[]).await;
    assert!(matches!(&of_instance[..], [first] if first.ends_with("/latest/api/token")));
}

#[test]
fn without_keys_and_without_the_metadata_service_there_is_no_tier() {
    let class = "storage.aws.credentials.provider.class";
    let table: [(Pairs<'_>, Pairs<'_>); 8] = [
        (&[], &[DISABLED]),
        (&[], &[("AWS_EC2_METADATA_DISABLED", "TRUE")]),
        (&[], &KEYS[..1]),
        (&[("storage.aws.secret.access.key", "hunter2")], KEYS),
        (
            &[(class, "a.InstanceProfileCredentialsProvider")],
            &[DISABLED],
        ),
        (&[(class, "a.EnvironmentVariableCredentialsProvider")], &[]),
        (&[], &[("AWS_WEB_IDENTITY_TOKEN_FILE", "token")]),
        (&[], &[("AWS_ENDPOINT_URL", "http://127.0.0.1:1")]),
    ];
    for (plugin, environment) in table {
        let error = s3(plugin, environment).unwrap_err();
        assert!(
            matches!(&error, SettingsError::Invalid(text) if !text.contains("hunter2")),
            "{error}"
        );
    }
    assert!(!format!("{:?}", s3(&[], KEYS)).contains("\"secret\""));
}

#[test]
fn urls_name_a_store_and_a_prefix() {
    for (url, shown) in [
        ("s3://b", "s3://b/"),
        ("s3://b/one/two/", "s3://b/one/two/"),
        ("file:///mnt/tier", "file:///mnt/tier/"),
    ] {
        assert_eq!(storage(url, &[], KEYS).unwrap().to_string(), shown);
    }
    for url in [
        "b",
        "s3://",
        "s3://id:secret@b",
        "s3://b//x",
        "s3://b/../x",
        "file://x",
        "gs://b",
    ] {
        assert!(storage(url, &[], KEYS).is_err(), "{url}");
    }
}
