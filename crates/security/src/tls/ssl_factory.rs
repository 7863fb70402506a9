//! Replaces the keystore and the truststore of one listener, for its server and its clients together (`SslFactory`).
//!
//! New stores are tried first: by the checks of `roles.rs`, and then in connections to the other nodes. If they fail,
//! those in use stay. The new ones wait and are tried again at each check, because time passes and other nodes change.

use std::sync::Arc;

use ottla_config::{BrokerConfig, SslConfig};
use ottla_protocol::ids::Timestamp;
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::certificate::Certificate;
use super::client::ClientTls;
use super::context::SslContext;
use super::engine::SslEngine;
use super::renewal::{Overrides, Reread, Source};
use super::roles::{Change, Roles};
use super::stores::Stores;
use super::{renewal, stores};
use crate::Principal;

/// The advice for an [`Objection`] that awaits a restart.
const RESTART: &str = "The previous ones stay in use. Restart this controller when all other nodes have taken the previous \
    step of the change of the CA.";

/// The nodes that this one reaches through a listener.
pub trait OtherNodes: Send + Sync {
    /// Connects to them with `new`, and returns whether any has accepted it. With `is_server`, they also judge its
    /// certificate as that of a server. Blocks.
    ///
    /// # Errors
    /// The reason why a node that works with the stores in use does not work with the new ones.
    fn try_out(&self, new: Arc<ClientTls>, is_server: bool) -> Result<bool, String>;

    /// Whether other nodes connect to this listener that [`Self::try_out`] cannot ask.
    fn has_unasked_callers(&self) -> bool {
        false
    }

    /// Whether `principal` has the permission that nodes need at each other.
    fn may_act_as_node(&self, principal: &Principal) -> bool;
}

/// One look at the files and configs of a node.
pub(super) struct Check<'a> {
    pub(super) config: &'a BrokerConfig,
    pub(super) overrides: &'a Overrides,
    pub(super) now: Timestamp,
    pub(super) reread: Reread,
    /// Whether the dynamic configs have just been set again to the same values.
    pub(super) is_ordered: bool,
}

/// Why new stores are not in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    listener: String,
    /// Their files, or the keys with their text.
    places: Vec<String>,
    objection: Objection,
}

/// What speaks against new stores.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Objection {
    reason: String,
    /// They may be right, but only the operator can tell, and says so with a restart.
    awaits_restart: bool,
}

impl From<String> for Objection {
    fn from(reason: String) -> Self {
        Self {
            reason,
            awaits_restart: false,
        }
    }
}

/// Why stores were read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// Their files have changed, or the node has received SIGHUP.
    Files,
    /// The operator has set a dynamic config of the listener.
    Config,
    /// One request has named another keystore and another truststore.
    BothConfigs,
}

/// Stores that were read, and are not in use yet.
struct Waiting {
    /// One that cannot be read is replaced by the one in use.
    stores: Stores,
    unreadable: Option<Failure>,
    occasion: Occasion,
}

pub(super) struct SslFactory {
    pub(super) roles: Roles,
    server: Option<Arc<SslContext>>,
    clients: Vec<Arc<ClientTls>>,
    others: Option<Arc<dyn OtherNodes>>,
    source: Source,
    in_use: Stores,
    waiting: Option<Waiting>,
    pub(super) failure: Option<Failure>,
}

impl SslFactory {
    pub(super) fn for_server(config: &BrokerConfig, server: &Arc<SslContext>) -> Self {
        let roles = Roles::new(config, server.listener(), server.protocol, true);
        Self {
            server: Some(Arc::clone(server)),
            ..Self::new(roles, server.opened())
        }
    }

    /// For a listener that only other nodes have. `opened` is what its client has read.
    pub(super) fn new(roles: Roles, (source, in_use): (Source, Stores)) -> Self {
        Self {
            roles,
            server: None,
            clients: Vec::new(),
            others: None,
            source,
            in_use,
            waiting: None,
            failure: None,
        }
    }

    pub(super) fn add_client(
        &mut self,
        client: Arc<ClientTls>,
        others: Option<Arc<dyn OtherNodes>>,
    ) {
        client.stop_renewing_itself();
        self.clients.push(client);
        self.others = others.or(self.others.take());
    }

    /// Takes new stores if there are any, and they work. `refused` are those that cannot be used between the nodes.
    pub(super) fn refresh(&mut self, check: &Check<'_>, refused: &[Failure]) {
        let settings = self.roles.settings(check.config, check.overrides);
        let occasion = self.occasion(check, &settings);
        if self.source.advance(settings, check.now, check.reread) {
            self.waiting = Some(self.read(occasion));
        } else if self.source.is_being_written() {
            return;
        }
        let Some(waiting) = self.waiting.take() else {
            return;
        };
        let taken = self.take_what_works(&waiting, check, refused);
        let failure = taken.err().map(|objection| Failure {
            listener: self.roles.listener.clone(),
            places: self.changed_places(&waiting.stores),
            objection,
        });
        let failure = waiting.unreadable.clone().or(failure);
        self.log(failure.as_ref());
        self.waiting = failure.is_some().then_some(waiting);
        self.failure = failure;
    }

    fn occasion(&self, check: &Check<'_>, new: &SslConfig) -> Occasion {
        let old = &self.source.config;
        let prefix = renewal::prefix(&self.roles.listener);
        let has_configs = check.overrides.keys().any(|it| it.starts_with(&prefix));
        if old.keystore != new.keystore && old.truststore != new.truststore {
            Occasion::BothConfigs
        } else if old != new || check.is_ordered && has_configs {
            Occasion::Config
        } else {
            Occasion::Files
        }
    }

    fn read(&self, occasion: Occasion) -> Waiting {
        let settings = &self.source.config;
        let [keystore, truststore] = places(settings);
        let mut stores = self.in_use.clone();
        let mut unreadable = None;
        let failure = |place: String, reason: String| Failure {
            listener: self.roles.listener.clone(),
            places: vec![place],
            objection: reason.into(),
        };
        match stores::read_trusted(settings, !self.clients.is_empty()) {
            Ok(trusted) => stores.trusted = trusted,
            Err(error) => unreadable = Some(failure(truststore, error.to_string())),
        }
        match stores::read_keys(settings, self.roles.is_server) {
            Ok(keys) => stores.keys = keys,
            Err(error) => unreadable = Some(failure(keystore, error.to_string())),
        }
        Waiting {
            stores,
            unreadable,
            occasion,
        }
    }

    /// If both stores are new and fail together, one of them may work alone. Otherwise nodes that get a new CA and a
    /// certificate of it at the same time would wait for each other for ever.
    fn take_what_works(
        &mut self,
        waiting: &Waiting,
        check: &Check<'_>,
        refused: &[Failure],
    ) -> Result<(), Objection> {
        let new = &waiting.stores;
        let Err(objection) = self.take(new, waiting.occasion, check, refused) else {
            return Ok(());
        };
        if self.changed_places(new).len() < 2 {
            return Err(objection);
        }
        let only_trust = Stores {
            trusted: new.trusted.clone(),
            ..self.in_use.clone()
        };
        let only_keys = Stores {
            keys: new.keys.clone(),
            ..self.in_use.clone()
        };
        for half in [only_trust, only_keys] {
            if self.take(&half, Occasion::Files, check, refused).is_ok() {
                return self.take(new, waiting.occasion, check, refused);
            }
        }
        Err(objection)
    }

    /// Tries `new` in all roles, and uses it in all of them or in none.
    fn take(
        &mut self,
        new: &Stores,
        occasion: Occasion,
        check: &Check<'_>,
        refused: &[Failure],
    ) -> Result<(), Objection> {
        let changed = self.changed_places(new);
        if changed.is_empty() {
            return Ok(());
        }
        let settings = &self.source.config;
        let engine = (self.server.as_ref()).map(|_| SslEngine::from_stores(settings, new));
        let engine = engine.transpose().map_err(|error| error.to_string())?;
        let checks_host = renewal::checks_host(check.config, &self.roles.listener);
        let client =
            (!self.clients.is_empty()).then(|| ClientTls::from_stores(settings, new, checks_host));
        let client = client.transpose().map_err(|error| error.to_string())?;
        let client = client.map(Arc::new);
        self.try_out(new, client.as_ref(), occasion, check.now)?;
        let is_shared = |it: &&Failure| it.places.iter().any(|place| changed.contains(place));
        // Clients gain nothing if an expired certificate stays.
        if let Some(other) = refused.iter().find(is_shared)
            && occasion == Occasion::Files
            && !self.in_use.has_expired(check.now)
        {
            return Err(Objection {
                reason: format!("it waits until listener {} can use it", other.listener),
                ..other.objection
            });
        }
        if let Some((server, engine)) = self.server.as_ref().zip(engine) {
            server.replace(engine);
        }
        if let Some(client) = client {
            self.clients.iter().for_each(|it| it.replace(&client));
        }
        self.in_use = new.clone();
        Ok(())
    }

    fn try_out(
        &self,
        new: &Stores,
        client: Option<&Arc<ClientTls>>,
        occasion: Occasion,
        now: Timestamp,
    ) -> Result<(), Objection> {
        let settings = &self.source.config;
        let roles = &self.roles;
        let old = &self.in_use;
        let chains = new.chains();
        let change = Change {
            roles,
            old,
            new,
            now,
        };
        let others = self.others.as_ref();
        let may_act_as_node = |it: &Principal| others.is_none_or(|all| all.may_act_as_node(it));
        let rules = &settings.principal_mapping_rules;
        if !change.is_locked_out(rules, &may_act_as_node) {
            renewal::check_names(&old.chains(), &chains, settings).map_err(|it| it.to_string())?;
        }
        renewal::check_validity(&old.chains(), &chains, now).map_err(|it| it.to_string())?;
        change.check_certificates(rules, &may_act_as_node)?;
        // Only the operator knows whom the clients trust, and may say so with a dynamic config.
        if roles.is_server && (roles.is_client || occasion == Occasion::Files) {
            change.check_own_trust()?;
        }
        // Whoever names a matching pair of another CA moves all nodes to it on purpose.
        if !roles.is_client || occasion == Occasion::BothConfigs && change.is_move() {
            return Ok(());
        }
        if occasion == Occasion::Files && others.is_some_and(|all| all.has_unasked_callers()) {
            change
                .check_same_authorities()
                .map_err(|reason| Objection {
                    reason,
                    awaits_restart: true,
                })?;
        }
        let is_accepted = match others.zip(client) {
            Some((others, client)) => others.try_out(Arc::clone(client), roles.is_server)?,
            None => false,
        };
        if is_accepted {
            return Ok(());
        }
        Ok(change.check_against_old()?)
    }

    fn changed_places(&self, new: &Stores) -> Vec<String> {
        let [keystore, truststore] = places(&self.source.config);
        let keystore = (!new.has_keys_of(&self.in_use)).then_some(keystore);
        let truststore = (new.trusted != self.in_use.trusted).then_some(truststore);
        keystore.into_iter().chain(truststore).collect()
    }

    fn log(&self, failure: Option<&Failure>) {
        let listener = &self.roles.listener;
        match failure {
            None => {
                let own = self.in_use.shown().next().map(|it| &it.parsed[0]);
                let subject = own.map(|own| own.subject.as_str());
                let valid = own.map(Certificate::validity);
                ottla_runtime::info!(%listener, subject, valid, "read the certificates again");
            }
            Some(failure) if Some(failure) != self.failure.as_ref() => {
                let advice = failure.objection.awaits_restart.then_some(RESTART);
                ottla_runtime::warn!(%listener, advice, "cannot use the new certificates, the previous ones stay in use: {}", failure.detail());
            }
            Some(_) => {}
        }
    }
}

/// Where the keystore and the truststore come from.
fn places(settings: &SslConfig) -> [String; 2] {
    let stores = [
        (&settings.keystore, "ssl.keystore.certificate.chain"),
        (&settings.truststore, "ssl.truststore.certificates"),
    ];
    stores.map(|(store, key)| store.location.as_deref().unwrap_or(key).to_owned())
}

impl Failure {
    fn detail(&self) -> String {
        let places = self.places.join(" and ");
        let reason = &self.objection.reason;
        if reason.contains(&places) {
            return reason.clone();
        }
        format!("{places}: {reason}")
    }

    pub(super) fn problem(&self) -> Problem {
        let listener = &self.listener;
        let text = format!("listener {listener} cannot use its new certificates");
        let subject = Subject::Listener(listener.clone());
        let problem =
            Problem::new(Kind::CertificateNotRenewed, subject, text).with_detail(self.detail());
        if self.objection.awaits_restart {
            return problem.with_advice(RESTART);
        }
        problem
    }
}

#[cfg(test)]
mod tests;
