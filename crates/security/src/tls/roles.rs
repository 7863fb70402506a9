//! The roles in which a node uses the stores of one listener, and whether new stores can fill them. No I/O, except
//! that the CAs of the system are read if there is no truststore.
//!
//! A node cannot know all that its peers demand. So each check refuses new stores only if those in use pass it. Stores
//! that are already broken, or that a check does not apply to, can always be replaced. A certificate that has only expired
//! still shows what the peers demand of its successor.

use ottla_config::{BrokerConfig, ClientAuth, Listener, SecurityProtocol, SslConfig};
use ottla_protocol::ids::Timestamp;
use rustls::pki_types::ServerName;

use super::principal_mapper::PrincipalMapper;
use super::renewal;
use super::renewal::{Overrides, ssl_config};
use super::stores::{Shown, Stores};
use super::trust_manager::x509::{Role, X509};
use super::trust_manager::{TrustManager, hostname};
use crate::Principal;

/// Whether a principal has the permission that nodes need at each other.
pub(super) type MayActAsNode<'a> = &'a dyn Fn(&Principal) -> bool;

/// Whether the nodes of a cluster reach each other through `listener`.
pub fn is_between_nodes(config: &BrokerConfig, listener: &str) -> bool {
    let between = [config.inter_broker_listener(), config.controller_listener()];
    let mut between = between.into_iter().flatten();
    !config.is_single_node() && between.any(|one| one.name.eq_ignore_ascii_case(listener))
}

/// What a node does with the stores of a listener.
pub(super) struct Roles {
    pub(super) listener: String,
    protocol: SecurityProtocol,
    /// It accepts connections.
    pub(super) is_server: bool,
    /// It connects to other nodes.
    pub(super) is_client: bool,
    asks_clients: bool,
    /// The names under which it may be reached. Empty if nobody checks them.
    hosts: Vec<ServerName<'static>>,
}

impl Roles {
    pub(super) fn new(
        config: &BrokerConfig,
        listener: &str,
        protocol: SecurityProtocol,
        is_server: bool,
    ) -> Self {
        let mut own = config.open_listeners();
        let own = own.find(|own| own.name.eq_ignore_ascii_case(listener));
        let checked = own.filter(|_| is_server && renewal::checks_host(config, listener));
        let settings = ssl_config(config, &Overrides::new(), listener, protocol);
        Self {
            listener: listener.to_owned(),
            protocol,
            is_server,
            is_client: is_between_nodes(config, listener),
            asks_clients: settings.client_auth != ClientAuth::None,
            hosts: checked.map_or_else(Vec::new, |own| hosts(config, own)),
        }
    }

    /// The `ssl.*` values of the listener, dynamic ones first.
    pub(super) fn settings(&self, config: &BrokerConfig, overrides: &Overrides) -> SslConfig {
        if self.is_server {
            ssl_config(config, overrides, &self.listener, self.protocol)
        } else {
            renewal::listener_config(config, overrides, &self.listener)
        }
    }
}

/// Why none of the certificates in `stores` is valid for a host that `listener` advertises, if that is so.
pub(super) fn host_mismatch(
    config: &BrokerConfig,
    listener: &str,
    stores: &Stores,
) -> Option<String> {
    let mut own = config.open_listeners();
    let own = own.find(|own| own.name.eq_ignore_ascii_case(listener))?;
    let certificates = Vec::from_iter(stores.shown().filter_map(|shown| parse(shown).ok()));
    hosts(config, own).iter().find_map(|host| {
        let results = certificates.iter().map(|it| hostname::check(it, host));
        let reason = results.min_by_key(Result::is_err)?.err()?;
        Some(reason.to_string())
    })
}

fn hosts(config: &BrokerConfig, listener: &Listener) -> Vec<ServerName<'static>> {
    let voters = config.static_voters();
    let mut voters = voters.iter().filter(|_| listener.is_controller);
    let as_voter = voters.find(|(id, _)| *id == config.node_id());
    let advertised = listener.advertised.as_ref().map(|at| at.host.as_str());
    let own = advertised.or_else(|| config.name_under_tls(listener));
    let hosts = [
        Some(own.unwrap_or(&listener.endpoint.host)),
        as_voter.map(|(_, at)| at.host.as_str()),
    ];
    let hosts = hosts.into_iter().flatten();
    let names = hosts.filter_map(|host| ServerName::try_from(host.to_owned()).ok());
    names.collect()
}

/// Stores that are to replace those in use. Each check returns the reason why they must not.
pub(super) struct Change<'a> {
    pub(super) roles: &'a Roles,
    pub(super) old: &'a Stores,
    pub(super) new: &'a Stores,
    pub(super) now: Timestamp,
}

impl Change<'_> {
    /// Checks what the new certificates are meant for, their hosts, and the principal that `rules` give them.
    pub(super) fn check_certificates(
        &self,
        rules: &str,
        may_act_as_node: MayActAsNode<'_>,
    ) -> Result<(), String> {
        let roles = self.roles;
        if roles.is_server {
            self.keep(|stores, shown| check_usage(stores, shown, Role::Server))?;
        }
        for host in &roles.hosts {
            self.keep(|_, shown| {
                let named = hostname::check(&parse(shown)?, host);
                named.map_err(|reason| format!("the new certificate {reason}"))
            })?;
        }
        if !roles.is_client || !roles.asks_clients {
            return Ok(());
        }
        let as_client = self.keep(|stores, shown| check_usage(stores, shown, Role::Client));
        as_client.map_err(|reason| format!("{reason}, because nodes show it to each other"))?;
        if roles.protocol != SecurityProtocol::Ssl {
            return Ok(());
        }
        let mapper = PrincipalMapper::new(rules).map_err(|error| error.to_string())?;
        self.keep(|_, shown| {
            let subject = &shown.parsed[0].subject;
            let user = mapper.user(subject).map_err(|_| {
                format!("none of ssl.principal.mapping.rules applies to the new subject {subject}")
            })?;
            if may_act_as_node(&Principal::user(&user)) {
                return Ok(());
            }
            Err(format!(
                "the new certificate makes this node User:{user}, who is not in super.users and lacks ClusterAction on \
                 the cluster"
            ))
        })
    }

    /// Checks that the new truststore accepts the new certificate. It stands in for the truststores of the peers, and
    /// the certificate for theirs.
    pub(super) fn check_own_trust(&self) -> Result<(), String> {
        let has_same_keys = self.new.has_keys_of(self.old);
        if has_same_keys && !self.roles.is_client && !self.roles.asks_clients {
            return Ok(());
        }
        // The truststore says little about clients, and for them any certificate is better than an expired one.
        let before = if self.roles.is_client {
            self.last_valid()
        } else {
            self.now
        };
        if trusts_at(self.old, self.old, before).is_err() {
            return self.check_intermediates();
        }
        let time = if has_same_keys { before } else { self.now };
        trusts_at(self.new, self.new, time).map_err(|reason| {
            if has_same_keys {
                format!(
                    "the new truststore does not accept this node's own certificate, which {reason}"
                )
            } else {
                format!("the new certificate {reason}")
            }
        })
    }

    /// Checks that a node with the new stores and one with the old ones accept each other, as the handshakes in Kafka's
    /// `SslFactory.SslEngineValidator` do. Nobody accepts an expired certificate, so then there is nothing to keep.
    pub(super) fn check_against_old(&self) -> Result<(), String> {
        if self.trusts(self.old, self.old).is_err() {
            return Ok(());
        }
        let is_shown = self.roles.is_server || self.roles.asks_clients;
        if is_shown && self.trusts(self.old, self.new).is_err() {
            return Err(
                "the current truststore does not accept the new certificate, so the other nodes would refuse this \
                 one; first add the new CA to the truststores of all nodes"
                    .to_owned(),
            );
        }
        self.trusts(self.new, self.old).map_err(|_| {
            "the new truststore does not accept the current certificate, so this node would refuse the others; keep \
             the old CA in it until all nodes have their new keystores"
                .to_owned()
        })
    }

    /// Checks that the change needs nothing of the peers, for a controller that cannot ask the brokers.
    pub(super) fn check_same_authorities(&self) -> Result<(), String> {
        let Some(trusted) = &self.old.trusted else {
            return Ok(());
        };
        let is_issuer_of = |authority: &_, stores| {
            let alone = Stores {
                trusted: Some(vec![Clone::clone(authority)]),
                ..self.old.clone()
            };
            self.trusts(&alone, stores).is_ok()
        };
        let issuers = Vec::from_iter(trusted.iter().filter(|it| is_issuer_of(*it, self.old)));
        if issuers.is_empty() {
            return Ok(());
        }
        let is_kept = |authority| self.new.trusted.iter().flatten().any(|it| it == authority);
        let doubt = if !issuers.iter().any(|it| is_issuer_of(*it, self.new)) {
            "the new certificate is of another CA, and a controller cannot ask whether the brokers trust that"
        } else if self.roles.asks_clients && !trusted.iter().all(is_kept) {
            "the new truststore lacks a CA, and a controller cannot ask whether brokers still have its certificates"
        } else {
            return Ok(());
        };
        Err(doubt.to_owned())
    }

    /// Whether the certificate in use gives this node a principal that the others deny, so that its subject has to change.
    pub(super) fn is_locked_out(&self, rules: &str, may_act_as_node: MayActAsNode<'_>) -> bool {
        let roles = self.roles;
        let Ok(mapper) = PrincipalMapper::new(rules) else {
            return false;
        };
        let is_allowed = |stores: &Stores| {
            let users = stores.shown().map(|it| mapper.user(&it.parsed[0].subject));
            users
                .flatten()
                .any(|it| may_act_as_node(&Principal::user(&it)))
        };
        let is_named_by_it =
            roles.is_client && roles.asks_clients && roles.protocol == SecurityProtocol::Ssl;
        is_named_by_it && !is_allowed(self.old) && is_allowed(self.new)
    }

    /// Whether both stores are replaced with a matching pair of another CA.
    pub(super) fn is_move(&self) -> bool {
        self.trusts(self.old, self.new).is_err()
            && self.trusts(self.new, self.old).is_err()
            && self.trusts(self.new, self.new).is_ok()
    }

    /// A file that was cut off behind a certificate can still be read.
    fn check_intermediates(&self) -> Result<(), String> {
        for new in self.new.shown() {
            let [own] = new.parsed else { continue };
            let issuers = self.old.shown().filter_map(|old| old.parsed.get(1));
            let mut intermediates = issuers.filter(|it| it.subject_der != it.issuer_der);
            if let Some(lost) = intermediates.find(|it| it.subject_der == own.issuer_der)
                && self.trusts(self.new, self.new).is_err()
            {
                return Err(format!(
                    "the new keystore lacks the certificate of the intermediate CA {}, which the current one has",
                    lost.subject
                ));
            }
        }
        Ok(())
    }

    /// Now, or the time at which the last chain in use has expired.
    fn last_valid(&self) -> Timestamp {
        let end = |shown: Shown<'_>| shown.parsed.iter().map(|it| it.not_after).min();
        let last = self.old.shown().filter_map(end).max();
        last.map_or(self.now, |last| last.min(self.now))
    }

    /// If a certificate in use passes `check`, one of the new ones has to.
    fn keep(&self, check: impl Fn(&Stores, Shown<'_>) -> Result<(), String>) -> Result<(), String> {
        if !self.old.shown().any(|shown| check(self.old, shown).is_ok()) {
            return Ok(());
        }
        let results = self.new.shown().map(|shown| check(self.new, shown));
        let best = results.min_by_key(Result::is_err);
        best.unwrap_or_else(|| Err("there is no certificate any more".to_owned()))
    }

    fn trusts(&self, judge: &Stores, peer: &Stores) -> Result<(), String> {
        trusts_at(judge, peer, self.now)
    }
}

/// Whether one of the certificates of `peer` leads to the truststore of `judge`.
fn trusts_at(judge: &Stores, peer: &Stores, time: Timestamp) -> Result<(), String> {
    let trust = judge.trust_manager();
    let trust = trust.ok_or("is not trusted, because no certificate is")?;
    let results = peer.shown().map(|it| check_path(&trust, it, time));
    let best = results.min_by_key(Result::is_err);
    best.unwrap_or_else(|| Err("is missing".to_owned()))
}

/// A chain that is not valid yet is judged at the time when it will be used. Its usage is checked elsewhere.
fn check_path(trust: &TrustManager, shown: Shown<'_>, now: Timestamp) -> Result<(), String> {
    let starts = shown.parsed.iter().map(|it| it.not_before);
    let time = starts.fold(now, Ord::max);
    let as_server = trust.check_server(shown.encoded, None, time);
    let checked = as_server.or_else(|_| trust.check_client(shown.encoded, time));
    checked.map_err(|refusal| refusal.to_string())
}

fn check_usage(stores: &Stores, shown: Shown<'_>, role: Role) -> Result<(), String> {
    // As in Java, a certificate that is in the truststore itself may be used for anything.
    let mut trusted = stores.trusted.iter().flatten();
    if trusted.any(|it| *it == shown.encoded[0]) {
        return Ok(());
    }
    let checked = parse(shown)?.check_role(role);
    checked.map_err(|reason| format!("the new certificate {reason}"))
}

fn parse(shown: Shown<'_>) -> Result<X509, String> {
    X509::parse(&shown.encoded[0]).map_err(|reason| format!("the new certificate {reason}"))
}
