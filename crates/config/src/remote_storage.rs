//! Finds the remote tier in a configuration: `ottla.remote.storage.url`, or Aiven's plugin with its configs. Those are no
//! keys of the broker, so they are never shown.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_tiering::settings::{self, Location, PLUGIN_CLASS, PLUGIN_KEYS, SettingsError, Storage};
use ottla_tiering::store::{self, S3Options, Store};

use super::input::{Input, Settings};
use super::providers::{Lookup, Providers};
use super::report::{Finding, Verdict};
use super::{BrokerConfig, Origin, Setting, Value, key};
use crate::key_name;

const URL: &str = "ottla.remote.storage.url";
const ENABLE: &str = "remote.log.storage.system.enable";
const CLASS: &str = "remote.log.storage.manager.class.name";
const METADATA_CLASS: &str = "remote.log.metadata.manager.class.name";
/// The configs of the metadata topic without their prefix, in the order of [`MetadataTopicSettings`], with their defaults.
const TOPIC_KEYS: [(&str, i16); 3] = [
    ("remote.log.metadata.topic.num.partitions", 50),
    ("remote.log.metadata.topic.replication.factor", 3),
    ("remote.log.metadata.topic.min.isr", 2),
];

/// The remote tier of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteStorage {
    pub storage: Storage,
    pub(crate) options: S3Options,
    pub metadata_topic: MetadataTopicSettings,
}

/// How `__remote_log_metadata` is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataTopicSettings {
    pub partitions: i16,
    pub replicas: i16,
    pub min_in_sync_replicas: i16,
}

/// The values of all keys as they are written, and what resolves the references in them.
pub(super) struct Texts<'a> {
    pub(super) texts: &'a BTreeMap<&'a str, &'a str>,
    pub(super) providers: &'a Providers,
    pub(super) input: &'a Input<'a>,
}

impl RemoteStorage {
    /// Its store, whose threads call `prepare_thread` first.
    pub fn open(&self, prepare_thread: fn()) -> Arc<dyn Store> {
        store::open(&self.storage.location, &self.options, prepare_thread)
    }

    /// Its store for a command that fails without it, and so waits for errors to pass.
    pub fn open_for_command(&self) -> Arc<dyn Store> {
        let options = self.options.clone().for_command();
        store::open(&self.storage.location, &options, || {})
    }

    /// The tier that `settings` ask for. With a plugin that cannot be replaced there is none, and tiered topics are
    /// offline.
    pub(super) fn find(
        texts: &Texts<'_>,
        settings: &mut Settings,
        findings: &mut Vec<Finding>,
    ) -> Option<Self> {
        let url = text_of(settings, URL).filter(|url| !url.is_empty());
        let is_enabled = settings
            .get(ENABLE)
            .map(|set| set.value == Value::Boolean(true));
        if url.is_none() && is_enabled != Some(true) {
            return None;
        }
        let cause = if url.is_some() { URL } else { ENABLE };
        let mut used = Vec::new();
        let found = match is_enabled {
            Some(false) => Err(SettingsError::Invalid(format!("{ENABLE} is false"))),
            _ => Self::read(url.as_deref(), texts, settings, &mut used),
        };
        let (verdict, message) = match found {
            Ok(found) => {
                for finding in findings.iter_mut().filter(|one| used.contains(&one.key)) {
                    (finding.verdict, finding.message) = (Verdict::Applied, String::new());
                }
                settings.entry(ENABLE.into()).or_insert(Setting {
                    value: Value::Boolean(true),
                    origin: Origin::Derived(URL),
                });
                return Some(found);
            }
            // A controller needs no store.
            Err(_) if url.is_none() && is_only_controller(settings) => return None,
            // The file may be one for Apache Kafka, whose environment has what is missing here.
            Err(SettingsError::Unsupported(what) | SettingsError::Invalid(what))
                if url.is_none() =>
            {
                (
                    Verdict::Unsupported,
                    format!("{what}, so tiered topics are offline"),
                )
            }
            Err(error) => (Verdict::Invalid, error.to_string()),
        };
        findings.retain(|one| one.key != cause || one.verdict != Verdict::Applied);
        findings.push(Finding {
            key: cause.to_owned(),
            origin: settings.get(cause).map(|set| set.origin.clone()),
            verdict,
            message,
        });
        None
    }

    /// `used` gets the names of the configs that have an effect.
    fn read(
        url: Option<&str>,
        texts: &Texts<'_>,
        settings: &Settings,
        used: &mut Vec<String>,
    ) -> Result<Self, SettingsError> {
        let unsupported = |what: String| {
            Err(SettingsError::Unsupported(format!(
                "{what} is not supported"
            )))
        };
        match text_of(settings, CLASS) {
            Some(class) if class != PLUGIN_CLASS => {
                return unsupported(format!("the plugin {class}"));
            }
            None if url.is_none() => {
                return unsupported(format!("a tier without {URL} or {CLASS}"));
            }
            _ => {}
        }
        let metadata_class = text_of(settings, METADATA_CLASS).unwrap_or_default();
        if Some(&*metadata_class) != key(METADATA_CLASS).and_then(|key| key.default) {
            return unsupported(format!("the metadata manager {metadata_class}"));
        }
        let prefix = |name| text_of(settings, name).unwrap_or_default();
        let of_storage = prefix(key_name!("remote.log.storage.manager.impl.prefix"));
        let of_topic = prefix(key_name!("remote.log.metadata.manager.impl.prefix"));
        used.extend(PLUGIN_KEYS.map(|name| format!("{of_storage}{name}")));
        used.extend(TOPIC_KEYS.map(|(name, _)| format!("{of_topic}{name}")));
        let plugin = texts.with_prefix(&of_storage)?;
        let environment = |name: &str| texts.input.variable(name);
        let storage = Storage::new(url, &|name| find(&plugin, name), &environment)?;
        let topic = texts.with_prefix(&of_topic)?;
        let [partitions, replicas, min_isr] = TOPIC_KEYS.map(|(name, default)| {
            let number = find(&topic, name).map_or(Ok(default), |text| text.trim().parse());
            let invalid = || format!("{of_topic}{name} must be a number from 1 to 32767");
            (number.ok().filter(|number| *number > 0))
                .ok_or_else(|| SettingsError::Invalid(invalid()))
        });
        Ok(Self {
            options: s3_options(&storage, &environment)?,
            storage,
            metadata_topic: MetadataTopicSettings {
                partitions: partitions?,
                replicas: replicas?,
                min_in_sync_replicas: min_isr?,
            },
        })
    }
}

/// The options in the `environment`. For a directory they are not even checked.
pub fn s3_options(
    storage: &Storage,
    environment: settings::Lookup<'_>,
) -> Result<S3Options, SettingsError> {
    match storage.location {
        Location::S3(_) => S3Options::from_environment(environment),
        Location::Directory(_) => Ok(S3Options::default()),
    }
}

fn is_only_controller(settings: &Settings) -> bool {
    let roles = settings
        .get(key_name!("process.roles"))
        .map(|set| &set.value);
    matches!(roles, Some(Value::List(roles)) if *roles == ["controller"])
}

impl Texts<'_> {
    /// The configs whose names begin with `prefix`, without it.
    fn with_prefix(&self, prefix: &str) -> Result<Vec<(&str, String)>, SettingsError> {
        let lookup = Lookup {
            env: &|name| self.input.variable(name),
            read: self.input.read,
        };
        let mut found = Vec::new();
        for (name, text) in self.texts {
            if let Some(inner) = name.strip_prefix(prefix) {
                let resolved = self.providers.resolve(text, &lookup, true);
                let invalid = |error| SettingsError::Invalid(format!("{name}: {error}"));
                found.push((inner, resolved.map_err(invalid)?));
            }
        }
        Ok(found)
    }
}

fn find(configs: &[(&str, String)], name: &str) -> Option<String> {
    let found = configs.iter().find(|(other, _)| *other == name);
    found.map(|(_, text)| text.clone())
}

/// The value of a key, or else its default.
fn text_of(settings: &Settings, name: &str) -> Option<String> {
    let set = settings.get(name).map(|set| set.value.to_string());
    set.or_else(|| key(name)?.default.map(str::to_owned))
}

impl BrokerConfig {
    /// The remote tier, if the broker has one.
    pub fn remote_storage(&self) -> Option<&RemoteStorage> {
        let found = self.supplements.remote_storage.as_ref();
        found.filter(|_| self.tiering.remote_log_storage_system_enable)
    }
}

#[cfg(test)]
mod tests {
    use ottla_tiering::settings::Location;

    use super::*;
    use crate::load::load;
    use crate::report::Report;

    const PLUGIN: &str = "remote.log.storage.system.enable=true
        remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
        rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage
        rsm.config.storage.s3.bucket.name=archive
        rsm.config.key.prefix=k/
        rsm.config.fetch.chunk.cache.size=1000
        rlmm.config.remote.log.metadata.topic.num.partitions=5";
    const KEYS: &str = "rsm.config.storage.aws.access.key.id=key-id
        rsm.config.storage.aws.secret.access.key=${env:SECRET}";

    fn loaded(parts: &[&str]) -> (Report, Result<BrokerConfig, String>) {
        let environment = [("AWS_EC2_METADATA_DISABLED", "true"), ("SECRET", "hunter2")];
        let (report, config) = load(&Input {
            file: Some(("server.properties".into(), parts.join("\n").into_bytes())),
            environment: (environment.map(|(name, value)| (name.into(), value.into()))).into(),
            ..Input::default()
        });
        (report, config.map_err(|error| error.to_string()))
    }

    fn verdict(report: &Report, key: &str) -> Verdict {
        let found = report.findings.iter().find(|finding| finding.key == key);
        found.unwrap().verdict
    }

    #[test]
    fn the_configs_of_the_plugin_name_the_tier_and_its_keys_are_never_shown() {
        let (report, config) = loaded(&[PLUGIN, KEYS]);
        let config = config.unwrap();
        let remote = config.remote_storage().unwrap();
        assert_eq!(remote.storage.to_string(), "s3://archive/k/");
        assert_eq!(remote.metadata_topic.partitions, 5);
        assert_eq!(verdict(&report, "rsm.config.key.prefix"), Verdict::Applied);
        let cache = verdict(&report, "rsm.config.fetch.chunk.cache.size");
        assert_eq!(cache, Verdict::NoEffect);
        let shown = format!("{config:?} {report:?}");
        assert!(!shown.contains("hunter2") && !shown.contains("key-id"));
    }

    #[test]
    fn a_url_is_enough() {
        let config = loaded(&["ottla.remote.storage.url=file:///tier"])
            .1
            .unwrap();
        let location = &config.remote_storage().unwrap().storage.location;
        assert_eq!(*location, Location::Directory("/tier".into()));
        assert_eq!(config.get(ENABLE).unwrap(), "true");
        assert_eq!(loaded(&[]).1.unwrap().remote_storage(), None);
    }

    #[test]
    fn other_layouts_leave_the_broker_without_a_tier() {
        for other in [
            "rsm.config.encryption.enabled=true",
            "rsm.config.segment.format=iceberg",
            "rsm.config.storage.aws.access.key.id=with space",
            "rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.gcs.GcsStorage",
            "remote.log.storage.manager.class.name=com.example.Other",
            "remote.log.metadata.manager.class.name=com.example.Other",
        ] {
            let (report, config) = loaded(&[PLUGIN, KEYS, other]);
            assert_eq!(config.unwrap().remote_storage(), None, "{other}");
            assert_eq!(verdict(&report, ENABLE), Verdict::Unsupported, "{other}");
        }
    }

    #[test]
    fn wrong_settings_stop_the_start() {
        let url = "ottla.remote.storage.url=file:///tier";
        for (parts, reason) in [
            (&["ottla.remote.storage.url=s3://bucket"][..], "no keys"),
            (&["ottla.remote.storage.url=gs://bucket"], "the URL must be"),
            (&[url, "rsm.config.encryption.enabled=true"], "encryption"),
            (&[url, "remote.log.storage.system.enable=false"], "is false"),
        ] {
            let error = loaded(parts).1.unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
