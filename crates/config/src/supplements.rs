//! What a configuration has besides its keys: Java's system properties, the JAAS file, the users of a new cluster,
//! the remote tier, and the sources of mirrors.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::bitnami::{Bitnami, ScramUser};
use super::input::{Input, Settings};
use super::mirror_source::SourceSettings;
use super::named_listeners::{NamedListeners, prefixed};
use super::remote_storage::RemoteStorage;
use super::report::{Finding, Verdict};
use super::sasl::jaas_file::{self, JaasFile};
use super::siblings::SiblingSigns;
use super::{
    BrokerConfig, HTTP_LISTENER, Origin, Setting, SystemProperties, java_security, key, mounts,
};
use crate::key_name;

/// The parts of a configuration that are not keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Supplements {
    system_properties: SystemProperties,
    jaas_file: Option<JaasFile>,
    first_scram_users: Vec<ScramUser>,
    pub(super) remote_storage: Option<RemoteStorage>,
    pub(super) mirror_sources: BTreeMap<String, SourceSettings>,
    pub(super) sibling_signs: SiblingSigns,
    pub(super) state_dir: Option<PathBuf>,
    pub(super) doubtful_keys: Vec<Finding>,
    /// No listener will be opened, so the logins of SASL listeners may be incomplete.
    pub(super) skips_logins: bool,
}

impl Supplements {
    /// Reads them, and adds the settings that follow from them and from the variables of Bitnami's image.
    pub(super) fn complete(
        input: &Input<'_>,
        listeners: &NamedListeners,
        has_file: bool,
        system_properties: SystemProperties,
        settings: &mut Settings,
        findings: &mut Vec<Finding>,
    ) -> Self {
        let variable = |name: &str| input.variable(name);
        let (mut of_bitnami, mut named) = (None, None);
        if listeners.all.iter().any(|one| one.protocol.uses_sasl()) {
            of_bitnami = mounts::find_for_bitnami("kafka_jaas.conf", input);
            named = JaasFile::path(&system_properties, &variable);
        }
        let mut bitnami = Bitnami {
            input,
            listeners,
            has_file,
            settings,
            findings,
        };
        bitnami.check_initial_controllers();
        bitnami.apply_tls();
        let first_scram_users = bitnami.apply_sasl(of_bitnami.is_some());
        let path =
            of_bitnami.or_else(|| named.map(|path| mounts::original(&path, input).unwrap_or(path)));
        let jaas_file =
            path.map(|path| JaasFile::read(path, &system_properties, &variable, input.read));
        findings.extend(
            jaas_file
                .iter()
                .flat_map(|file| stray_sections(file, listeners)),
        );
        add_default_truststore(&system_properties, listeners, settings);
        let unmet = java_security::unmet(&system_properties, input.read).into_iter();
        findings.extend(unmet.map(|unmet| {
            // Without TLS and SASL these options have nothing to protect.
            let (verdict, message) = match listeners.are_secured() {
                true => (Verdict::Unsafe, format!("rejected: {}", unmet.reason)),
                false => (Verdict::Unsupported, unmet.reason),
            };
            Finding {
                key: unmet.option,
                origin: Some(Origin::Environment(unmet.variable.to_owned())),
                verdict,
                message,
            }
        }));
        Self {
            system_properties,
            jaas_file,
            first_scram_users,
            ..Self::default()
        }
    }
}

/// Rejects sections that are meant for one listener, which would get the users of `KafkaServer` instead.
fn stray_sections(file: &JaasFile, listeners: &NamedListeners) -> Vec<Finding> {
    let is_stray = |(section, listener): &(&str, &str)| match listeners.get(listener) {
        Some(_) => *section != format!("{}.KafkaServer", listener.to_ascii_lowercase()),
        None => !listeners.is_of_other_nodes(listener),
    };
    let stray = file.listener_sections().filter(is_stray).map(|(section, _)| {
        let (property, names) = (jaas_file::PROPERTY, listeners.names());
        let text = format!(
            "rejected: nothing reads the section {section} in the file of {property}; a listener's section is \
             NAME.KafkaServer, and the names are {names}"
        );
        Finding::for_whole_config(Verdict::Unsafe, text)
    });
    stray.collect()
}

/// Gives the truststore of the JVM to the listeners that have none and need one. It is often a file of the JDK, which
/// is not here.
fn add_default_truststore(
    properties: &SystemProperties,
    listeners: &NamedListeners,
    settings: &mut Settings,
) {
    let has_peers = has_peers(settings);
    let asks =
        |settings: &Settings, key: &str| Some(settings.get(key)?.value.to_string() != "none");
    let needs = listeners
        .with_tls()
        .map(|listener| &*listener.name)
        .filter(|name| {
            let own = asks(settings, &prefixed(name, key_name!("ssl.client.auth")));
            has_peers || own.or_else(|| asks(settings, key_name!("ssl.client.auth"))) == Some(true)
        });
    let mut needs: Vec<_> = needs.collect();
    if asks(
        settings,
        &prefixed(HTTP_LISTENER, key_name!("ssl.client.auth")),
    ) == Some(true)
    {
        needs.push(HTTP_LISTENER);
    }
    for listener in needs {
        let is_set = |key: &&str| {
            settings.contains_key(*key) || settings.contains_key(&prefixed(listener, key))
        };
        if ["ssl.truststore.location", "ssl.truststore.certificates"]
            .iter()
            .any(is_set)
        {
            continue;
        }
        for (name, text) in java_security::truststore_keys(properties) {
            if let Some(value) = key(name).and_then(|key| key.parse(&text).ok()) {
                let origin = Origin::Derived("-Djavax.net.ssl.trustStore");
                settings.insert(prefixed(listener, name), Setting { value, origin });
            }
        }
    }
}

/// Whether this node connects to other nodes, which all but a single node do.
fn has_peers(settings: &Settings) -> bool {
    let text = |key: &str| settings.get(key).map(|setting| setting.value.to_string());
    let has_one_role = |roles: String| !(roles.contains("broker") && roles.contains("controller"));
    text(key_name!("process.roles")).is_some_and(has_one_role)
        || text(key_name!("controller.quorum.voters")).is_some_and(|voters| voters.contains(','))
        || text(key_name!("ottla.controller.listener.enable")).is_some_and(|text| text == "true")
}

impl BrokerConfig {
    /// The clusters from which topics can be mirrored, by name.
    pub fn mirror_sources(&self) -> &BTreeMap<String, SourceSettings> {
        &self.supplements.mirror_sources
    }

    /// The options `-Dkey=value` in `KAFKA_OPTS` and the other variables for the JVM.
    pub fn system_properties(&self) -> &SystemProperties {
        &self.supplements.system_properties
    }

    /// The JAAS file, if one is named and a listener has SASL.
    pub(super) fn jaas_file(&self) -> Option<&JaasFile> {
        self.supplements.jaas_file.as_ref()
    }

    /// The users of SCRAM that a new cluster starts with.
    pub fn first_scram_users(&self) -> &[ScramUser] {
        &self.supplements.first_scram_users
    }
}
