//! Checks a client's ticket and authenticator (RFC 4120, section 3.2.3).

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::SystemProperties;
use ottla_config::sasl::kerberos::KerberosConfig;
use ottla_protocol::ids::Timestamp;
use ottla_storage::lock::lock;

use super::KerberosError;
use super::encryption::{EncryptionType, Key, Usage};
use super::keytab::Protocol;
use super::keytab_file::KeytabFile;
use super::krb5_conf::Krb5Conf;
use super::messages::{Authenticator, Encrypted, RawKey, Request, Ticket};
use super::name::KerberosName;
use super::replay_cache::ReplayCache;
use super::short_namer::ShortNamer;
use super::spnego::NegTokenInit;
use crate::sasl::error::shown;

const MICROSECONDS: i64 = 1_000_000;

/// A listener as a service of Kerberos.
#[derive(Debug)]
pub struct Acceptor {
    service: KerberosName,
    keytab: Arc<KeytabFile>,
    conf: Krb5Conf,
    namer: ShortNamer,
    replays: Arc<Mutex<ReplayCache>>,
    pub(in crate::sasl) max_reauth: Option<Duration>,
}

/// What the server knows of a client whose ticket it has accepted.
#[derive(Debug)]
pub(in crate::sasl) struct Context {
    pub(super) user: String,
    /// The time in its authenticator, in microseconds.
    time: i64,
    /// The key of the wrap tokens.
    pub(super) key: Key,
    pub(super) own_sequence: u32,
    /// Set if the client numbers its tokens.
    pub(super) client_sequence: Option<u32>,
}

impl Acceptor {
    /// Read the keytab and `krb5.conf`. A token that `sibling` has accepted is refused here, and the other way round.
    pub(in crate::sasl) fn open(
        config: &KerberosConfig,
        system: &SystemProperties,
        sibling: Option<&Self>,
    ) -> Result<Self, String> {
        let conf = Krb5Conf::read(system)?;
        let service = KerberosName::parse(&config.principal, conf.default_realm.as_deref());
        let service = service.ok_or(format!(
            "the principal {} has no realm, and krb5.conf names no default_realm",
            config.principal
        ))?;
        let default_realm = conf.default_realm.as_ref().unwrap_or(&service.realm);
        Ok(Self {
            keytab: Arc::new(KeytabFile::open(&config.keytab, &service)?),
            namer: ShortNamer::new(&config.rules, default_realm)?,
            replays: sibling
                .map(|it| Arc::clone(&it.replays))
                .unwrap_or_default(),
            max_reauth: config.max_reauth,
            service,
            conf,
        })
    }

    pub(in crate::sasl) async fn refresh_keys(&self) {
        self.keytab.refresh().await;
    }

    /// Why the keytab cannot be used any more.
    pub(in crate::sasl) fn keytab_failure(&self) -> Option<String> {
        self.keytab.failure()
    }

    /// The principal that HTTP clients would ask for, if the keytab has no key for HTTP.
    pub(in crate::sasl) fn missing_http_principal(&self) -> Option<String> {
        let host = self.service.parts.get(1).map_or("HOST", String::as_str);
        let principal = format!("HTTP/{host}@{}", self.service.realm);
        (!self.keytab.keys().has_http_key()).then_some(principal)
    }

    /// Check the token of HTTP Negotiate. Returns the user, and the token for the response.
    ///
    /// The replay cache lacks the logins before `started`, so tokens of that time are refused (RFC 4120, section 3.2.3).
    /// A listener can accept them, because there a client goes on to prove that it has the session key.
    pub(in crate::sasl) fn negotiate(
        &self,
        token: &[u8],
        started: Timestamp,
        now: Timestamp,
    ) -> Result<(String, Option<Vec<u8>>), KerberosError> {
        let offer = NegTokenInit::parse(token)?;
        let (context, reply) = self.accept(Protocol::Http, offer.token, now)?;
        if context.time.div_euclid(1000) < started.0 {
            return Err(KerberosError::BeforeStart);
        }
        Ok((context.user, offer.response(reply)))
    }

    /// Check the client's first token. Returns the reply too, if the client has asked for one.
    pub(super) fn accept(
        &self,
        protocol: Protocol,
        token: &[u8],
        now: Timestamp,
    ) -> Result<(Context, Option<Vec<u8>>), KerberosError> {
        let request = Request::parse(token)?;
        let ticket = self.decrypt_ticket(protocol, &request)?;
        let session_key = self.session_key(&ticket.session_key)?;
        let cipher = &request.authenticator.cipher;
        let plain = session_key.decrypt(Usage::Authenticator, cipher);
        let authenticator =
            Authenticator::parse(&plain.ok_or(KerberosError::Checksum("authenticator"))?)?;
        let now = now.0.div_euclid(1000);
        check(&ticket, &authenticator, now, self.conf.clock_skew)?;
        let key = match &authenticator.subkey {
            Some(subkey) => self.session_key(subkey)?,
            None => session_key.clone(),
        };
        let user = self.namer.user(&ticket.client)?;
        let time = authenticator.time * MICROSECONDS + authenticator.microseconds;
        let oldest = (now - self.conf.clock_skew) * MICROSECONDS;
        lock(&self.replays).insert(&ticket.client, cipher, time, oldest)?;
        let mut own_sequence = authenticator.sequence;
        let mut reply = None;
        if authenticator.wants_reply {
            own_sequence = random_sequence().ok_or(KerberosError::Encryption)?;
            reply = Some(
                authenticator
                    .reply(&session_key, own_sequence)
                    .ok_or(KerberosError::Encryption)?,
            );
        }
        let context = Context {
            user,
            time,
            key,
            own_sequence,
            client_sequence: authenticator
                .keeps_sequence
                .then_some(authenticator.sequence),
        };
        Ok((context, reply))
    }

    /// Only the key decides, as in Java. In Active Directory, all names of one account have the same key.
    fn decrypt_ticket(
        &self,
        protocol: Protocol,
        request: &Request,
    ) -> Result<Ticket, KerberosError> {
        let found = &request.service;
        let own = &self.service;
        let is_http = protocol == Protocol::Http && found.is_http();
        match self.decrypt(protocol, &request.ticket) {
            Ok(plain) => Ticket::parse(&plain),
            Err(_) if !found.realm.eq_ignore_ascii_case(&own.realm) => Err(KerberosError::Realm {
                found: shown(&found.realm),
                own: own.realm.clone(),
            }),
            Err(_) if is_http && !self.keytab.keys().has_http_key() => {
                Err(KerberosError::NoHttpKey(shown(&found.parts.join("/"))))
            }
            Err(_) if !is_http && found.folded() != own.folded() => Err(KerberosError::Service {
                found: shown(&found.parts.join("/")),
                own: own.parts.join("/"),
            }),
            Err(error) => Err(error),
        }
    }

    fn decrypt(&self, protocol: Protocol, ticket: &Encrypted) -> Result<Vec<u8>, KerberosError> {
        let kind = supported("ticket", ticket.kind)?;
        let keytab = self.keytab.keys();
        let mut keys = keytab.keys(protocol, kind);
        keys.sort_by_key(|(version, _)| Some(*version) != ticket.key_version);
        let decrypt = |(_, key): &&(u32, Key)| key.decrypt(Usage::Ticket, &ticket.cipher);
        if let Some(plain) = keys.iter().find_map(decrypt) {
            return Ok(plain);
        }
        let versions = || keys.iter().map(|(version, _)| *version);
        let newest = versions().max().ok_or(KerberosError::NoKey(kind.name()))?;
        Err(match ticket.key_version {
            Some(needed) if versions().all(|it| it != needed) => {
                KerberosError::KeyVersion { needed, newest }
            }
            _ => KerberosError::WrongKey,
        })
    }

    fn session_key(&self, raw: &RawKey) -> Result<Key, KerberosError> {
        let kind = supported("session key", raw.kind)?;
        if !self.conf.permitted.contains(&kind) {
            return Err(KerberosError::NotPermitted(kind.name()));
        }
        Key::new(kind, &raw.bytes).ok_or(KerberosError::Malformed("session key"))
    }
}

fn supported(part: &'static str, number: i64) -> Result<EncryptionType, KerberosError> {
    EncryptionType::from_number(number).ok_or_else(|| KerberosError::EncryptionType {
        part,
        name: EncryptionType::name_of_other(number),
    })
}

/// All times are in seconds. As in Java, the realms that a ticket has passed through are left to the KDC. Active Directory
/// does not say that it has checked them.
fn check(
    ticket: &Ticket,
    authenticator: &Authenticator,
    now: i64,
    skew: i64,
) -> Result<(), KerberosError> {
    let ahead = authenticator.time - now;
    if ticket.client != authenticator.client {
        Err(KerberosError::OtherClient)
    } else if ahead.abs() > skew {
        Err(KerberosError::ClockSkew {
            ahead,
            allowed: skew,
        })
    } else if ticket.is_invalid {
        Err(KerberosError::Invalid)
    } else if ticket.start > now + skew {
        Err(KerberosError::NotYetValid(ticket.start - now))
    } else if ticket.end < now - skew {
        Err(KerberosError::Expired(now - ticket.end))
    } else {
        Ok(())
    }
}

/// It has 30 bits, as with MIT and Java, because some clients misread larger ones.
fn random_sequence() -> Option<u32> {
    let mut bytes = [0; 4];
    aws_lc_rs::rand::fill(&mut bytes).ok()?;
    Some(u32::from_be_bytes(bytes) >> 2)
}
