//! Where the tier is, from a URL or from the configs of Aiven's plugin (`rsm.config.*`), and the limits of a broker.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

pub use ottla_http::aws::credentials::{Credentials, Secret};
use ottla_http::aws::credentials::{CredentialsError, Provider, given_keys, present};
use ottla_http::aws::endpoints::{is_http_url, is_of_amazon};
use ottla_protocol::ids::BrokerId;

use crate::object_key::is_plain;

/// The class of the plugin whose layout the tier has.
pub const PLUGIN_CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
/// The configs of the plugin that have an effect, without their prefix.
pub const PLUGIN_KEYS: [&str; 17] = [
    "chunk.size",
    "encryption.enabled",
    "key.prefix",
    "segment.format",
    "storage.aws.access.key.id",
    "storage.aws.checksum.check.enabled",
    "storage.aws.credentials.provider.class",
    "storage.aws.secret.access.key",
    "storage.aws.session.token",
    "storage.backend.class",
    "storage.root",
    "storage.s3.api.call.attempt.timeout",
    "storage.s3.bucket.name",
    "storage.s3.endpoint.url",
    "storage.s3.path.style.access.enabled",
    "storage.s3.region",
    "storage.s3.storage.class",
];

const S3_BACKEND: &str = "io.aiven.kafka.tieredstorage.storage.s3.S3Storage";
const DIRECTORY_BACKEND: &str = "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage";
const DEFAULT_CHUNK_SIZE: u32 = 4 << 20;
const DEFAULT_TIMEOUT_MS: u32 = 30_000;
/// Looks up a config or an environment variable.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The settings of a broker's tier.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This broker.
    pub broker: BrokerId,
    /// Where the objects are.
    pub storage: Storage,
    /// The directory for the unnamed files of the cache.
    pub cache_dir: PathBuf,
    /// `ottla.remote.cache.bytes`
    pub cache_bytes: u64,
    /// Maximum number of files of the cache.
    pub cache_files: usize,
    /// `remote.log.reader.threads`
    pub reader_threads: usize,
    /// `remote.log.reader.max.pending.tasks`
    pub max_pending_searches: usize,
    /// `remote.log.manager.task.interval.ms`
    pub task_interval: Duration,
    /// `ottla.remote.delete.delay.ms`
    pub delete_delay_ms: i64,
    /// How long a topic with remote segments must be unknown before the broker reports that.
    pub unknown_topic_grace: Duration,
    /// Each thread calls this first, to lower its priority.
    pub prepare_thread: fn(),
}

/// Where the objects are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Storage {
    /// The store.
    pub location: Location,
    /// The beginning of all keys.
    pub prefix: String,
    /// The plugin reads what this broker uploads in chunks of this size.
    pub chunk_size: u32,
}

/// A store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory.
    Directory(PathBuf),
    /// A bucket.
    S3(S3Settings),
}

/// How to reach a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Settings {
    /// Its name.
    pub bucket: String,
    /// Its region.
    pub region: String,
    /// The URL of the store, unless it is Amazon's.
    pub endpoint: Option<String>,
    /// The name of the bucket is in the path instead of the host name.
    pub is_path_style: bool,
    /// The storage class of new objects, unless it is the standard one.
    pub storage_class: Option<String>,
    /// The store keeps a SHA-256 with each object.
    pub stores_checksums: bool,
    /// How long a request may make no progress.
    pub timeout: Duration,
    /// Where the keys come from.
    pub credentials: Credentials,
}

/// Why there is no tier with these settings. The messages have no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// They are wrong.
    #[error("{0}")]
    Invalid(String),
    /// The plugin could use them, but this crate cannot.
    #[error("{0}")]
    Unsupported(String),
}

impl From<CredentialsError> for SettingsError {
    fn from(error: CredentialsError) -> Self {
        Self::Invalid(error.message_for("the bucket"))
    }
}

impl Storage {
    /// The storage at `url`, or without one where the configs of the plugin say. `plugin` looks these up without their
    /// prefix; with a URL they can still give endpoint, region and keys, and take precedence over `environment`.
    pub fn new(
        url: Option<&str>,
        plugin: Lookup<'_>,
        environment: Lookup<'_>,
    ) -> Result<Self, SettingsError> {
        let plugin = &|name: &str| present(plugin(name));
        let environment = &|name: &str| present(environment(name));
        refuse_other_layouts(plugin)?;
        let required = |name: &str| plugin(name).ok_or_else(|| invalid(name, "is missing"));
        let s3 = |bucket: &str| S3Settings::new(bucket, plugin, environment).map(Location::S3);
        let own_prefix = plugin("key.prefix").unwrap_or_default();
        let (location, prefix) = match url.map(|url| url.split_once("://")) {
            Some(Some(("s3", rest))) if !rest.contains(['?', '#', '@']) => {
                let (bucket, folder) = split_s3_url(rest);
                (s3(bucket)?, folder + &own_prefix)
            }
            Some(Some(("file", path))) if path.starts_with('/') => {
                (Location::Directory(path.into()), own_prefix)
            }
            Some(_) => {
                let what = "the URL must be s3://BUCKET, s3://BUCKET/FOLDER or file:///DIRECTORY";
                return Err(SettingsError::Invalid(what.into()));
            }
            None => match &*required("storage.backend.class")? {
                S3_BACKEND => (s3(&required("storage.s3.bucket.name")?)?, own_prefix),
                DIRECTORY_BACKEND => {
                    let root = required("storage.root")?;
                    (Location::Directory(root.into()), own_prefix)
                }
                other => return Err(unsupported(&format!("the storage backend {other}"))),
            },
        };
        // The keys in a bucket may begin with a slash. In a directory they would name files outside of it.
        let is_rooted = matches!(location, Location::S3(_))
            && plugin("key.prefix").is_some_and(|own| own == prefix);
        let relative = prefix
            .strip_prefix('/')
            .filter(|_| is_rooted)
            .unwrap_or(&prefix);
        if !is_plain(&format!("{relative}topic")) {
            return Err(SettingsError::Invalid(format!(
                "the prefix {prefix:?} has an empty folder, . or .., or begins with a slash in a directory"
            )));
        }
        let chunk_size = positive(plugin, "chunk.size")?.unwrap_or(DEFAULT_CHUNK_SIZE);
        Ok(Self {
            location,
            prefix,
            chunk_size,
        })
    }

    /// The storage at `url` with the endpoint and the keys of this one, if it is in the same bucket.
    pub fn in_same_bucket(&self, url: &str) -> Option<Self> {
        let Location::S3(s3) = &self.location else {
            return None;
        };
        let (bucket, prefix) = split_s3_url(url.strip_prefix("s3://")?);
        (bucket == s3.bucket).then(|| Self {
            prefix,
            ..self.clone()
        })
    }
}

/// The bucket and the prefix in what follows `s3://`.
fn split_s3_url(rest: &str) -> (&str, String) {
    let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
    match folder.trim_end_matches('/') {
        "" => (bucket, String::new()),
        folder => (bucket, format!("{folder}/")),
    }
}

/// As a URL.
impl fmt::Display for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::Directory(root) => write!(f, "file://{}", root.join(&self.prefix).display()),
            Location::S3(s3) => write!(f, "s3://{}/{}", s3.bucket, self.prefix),
        }
    }
}

impl S3Settings {
    fn new(bucket: &str, plugin: Lookup<'_>, env: Lookup<'_>) -> Result<Self, SettingsError> {
        let is_of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        let region = (plugin("storage.s3.region"))
            .or_else(|| env("AWS_REGION"))
            .or_else(|| env("AWS_DEFAULT_REGION"))
            .unwrap_or_else(|| "us-east-1".into());
        for (what, name) in [("bucket", bucket), ("region", &region)] {
            if name.is_empty() || !name.chars().all(is_of_name) {
                return Err(SettingsError::Invalid(format!(
                    "the {what} has no valid name"
                )));
            }
        }
        let endpoint = (plugin("storage.s3.endpoint.url"))
            .or_else(|| env("AWS_ENDPOINT_URL_S3"))
            .or_else(|| env("AWS_ENDPOINT_URL"));
        if endpoint.as_deref().is_some_and(|url| !is_http_url(url)) {
            let what = "the endpoint must be a URL such as https://HOST:PORT, without a user";
            return Err(SettingsError::Invalid(what.into()));
        }
        let is_amazon = (endpoint.as_deref()).is_none_or(is_of_amazon);
        let storage_class = plugin("storage.s3.storage.class").filter(|class| class != "STANDARD");
        // Other stores use these names for classes that can be read at once.
        if is_amazon && matches!(storage_class.as_deref(), Some("GLACIER" | "DEEP_ARCHIVE")) {
            let what = "names a class whose objects cannot be read without a restore: use GLACIER_IR or STANDARD_IA";
            return Err(invalid("storage.s3.storage.class", what));
        }
        let is_path_style = flag(plugin, "storage.s3.path.style.access.enabled")?;
        let timeout = positive(plugin, "storage.s3.api.call.attempt.timeout")?;
        Ok(Self {
            // Amazon's certificates do not cover names with more dots.
            is_path_style: is_path_style.unwrap_or(endpoint.is_some() || bucket.contains('.')),
            bucket: bucket.to_owned(),
            region,
            endpoint: endpoint.map(|url| url.trim_end_matches('/').to_owned()),
            storage_class,
            stores_checksums: flag(plugin, "storage.aws.checksum.check.enabled")? == Some(true),
            timeout: Duration::from_millis(timeout.unwrap_or(DEFAULT_TIMEOUT_MS).into()),
            credentials: credentials(plugin, env, is_amazon)?,
        })
    }
}

/// The keys in the configs of the plugin, or else the source of the provider that these name.
fn credentials(
    plugin: Lookup<'_>,
    env: Lookup<'_>,
    is_amazon: bool,
) -> Result<Credentials, SettingsError> {
    let configured = [
        "storage.aws.access.key.id",
        "storage.aws.secret.access.key",
        "storage.aws.session.token",
    ];
    if let Some(keys) = given_keys(plugin, configured)? {
        return Ok(keys);
    }
    if plugin("storage.aws.credentials.file").is_some() {
        return Err(unsupported("storage.aws.credentials.file"));
    }
    let class = plugin("storage.aws.credentials.provider.class");
    let provider = match class.as_deref().and_then(|class| class.rsplit('.').next()) {
        None | Some("DefaultCredentialsProvider") => Provider::DefaultChain { is_amazon },
        Some("EnvironmentVariableCredentialsProvider") => Provider::EnvironmentVariables,
        Some("WebIdentityTokenFileCredentialsProvider") => Provider::WebIdentity,
        Some("ContainerCredentialsProvider") => Provider::Container,
        Some("InstanceProfileCredentialsProvider") => Provider::InstanceProfile,
        Some(other) => return Err(unsupported(&format!("the provider {other}"))),
    };
    Ok(provider.choose(env)?)
}

fn refuse_other_layouts(plugin: Lookup<'_>) -> Result<(), SettingsError> {
    if flag(plugin, "encryption.enabled")? == Some(true) {
        return Err(unsupported("encryption by the plugin"));
    }
    match plugin("segment.format").filter(|format| !format.eq_ignore_ascii_case("kafka")) {
        Some(format) => Err(unsupported(&format!("the segment format {format}"))),
        None => Ok(()),
    }
}

fn flag(plugin: Lookup<'_>, name: &str) -> Result<Option<bool>, SettingsError> {
    let parsed = plugin(name).map(|text| text.to_ascii_lowercase().parse());
    (parsed.transpose()).map_err(|_| invalid(name, "must be true or false"))
}

fn positive(plugin: Lookup<'_>, name: &str) -> Result<Option<u32>, SettingsError> {
    let parse = |text: String| text.parse().ok().filter(|n| (1..1 << 30).contains(n));
    let parsed = plugin(name).map(|text| parse(text).ok_or(()));
    (parsed.transpose()).map_err(|()| invalid(name, "must be a number from 1 to 1073741823"))
}

fn invalid(name: &str, what: &str) -> SettingsError {
    SettingsError::Invalid(format!("the plugin's config {name} {what}"))
}

fn unsupported(what: &str) -> SettingsError {
    SettingsError::Unsupported(format!("{what} is not supported"))
}
