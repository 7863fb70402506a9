//! A KDC and a client for tests and fuzzers. It writes its own ASN.1, so that it shares no mistake with the server.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_config::SystemProperties;
use ottla_config::sasl::kerberos::KerberosConfig;
use ottla_protocol::ids::Timestamp;

use super::encryption::{EncryptionType, Key, Usage};
use super::keytab::Keytab;
use super::krb5_conf::{Krb5Conf, Line};
use super::name::KerberosName;
use super::short_namer::ShortNamer;
use super::{Acceptor, GssapiSaslServer, KerberosError, krb5_conf, messages, wrap_token};

pub const SERVICE: &str = "kafka/broker@HOME";
/// The object id of Kerberos 5.
pub const KERBEROS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2];
const SERVICE_KEY: [u8; 32] = [1; 32];
const SESSION_KEY: [u8; 32] = [2; 32];
const SUBKEY: [u8; 32] = [3; 32];

/// What a client sends. Times are in seconds.
#[derive(Clone, Debug)]
pub struct Client {
    pub name: String,
    /// The name in the authenticator, if that is another one.
    pub claimed_name: Option<String>,
    pub service: String,
    pub encryption_type: u8,
    pub key_version: u8,
    pub ticket_flags: u32,
    /// The size of the authorization data, in which Active Directory lists the groups.
    pub pac_len: usize,
    pub start: i64,
    pub end: i64,
    pub time: i64,
    pub gss_flags: u8,
    pub has_subkey: bool,
    pub sequence: u32,
}

impl Client {
    pub fn new(name: &str, now: i64) -> Self {
        Self {
            name: name.to_owned(),
            claimed_name: None,
            service: SERVICE.to_owned(),
            encryption_type: 18,
            key_version: 1,
            ticket_flags: 0,
            pac_len: 0,
            start: now,
            end: now + 3600,
            time: now,
            gss_flags: 8,
            has_subkey: true,
            sequence: 0x8000_0001,
        }
    }

    pub fn first_token(&self) -> Vec<u8> {
        self.first_token_with(&self.ticket(), &self.authenticator())
    }

    /// The first token inside that of SPNEGO, which offers the mechanisms with these object ids.
    pub fn spnego_token(&self, mechanisms: &[&[u8]]) -> Vec<u8> {
        let ids = Vec::from_iter(mechanisms.iter().flat_map(|id| value(6, id)));
        let offer = fields(&[(0, value(0x30, &ids)), (2, value(4, &self.first_token()))]);
        let spnego = value(6, &[0x2b, 6, 1, 5, 5, 2]);
        value(0x60, &[spnego, value(0xa0, &offer)].concat())
    }

    /// The first token, with these contents of its encrypted parts.
    pub fn first_token_with(&self, ticket: &[u8], authenticator: &[u8]) -> Vec<u8> {
        let encrypted = |key: &[u8], usage, plain| {
            let cipher = self.key(key).encrypt(usage, plain).unwrap_or_default();
            fields(&[
                (0, number(self.encryption_type)),
                (1, number(self.key_version)),
                (2, value(4, &cipher)),
            ])
        };
        let service_key = service_key(self.key_version);
        let [realm, service] = name(&self.service);
        let ticket = fields(&[
            (0, number(5)),
            (1, realm),
            (2, service),
            (3, encrypted(&service_key, Usage::Ticket, ticket)),
        ]);
        let request = fields(&[
            (0, number(5)),
            (1, number(14)),
            (2, flags(0)),
            (3, value(0x61, &ticket)),
            (
                4,
                encrypted(&SESSION_KEY, Usage::Authenticator, authenticator),
            ),
        ]);
        messages::framed(messages::REQUEST_ID, &value(0x6e, &request)).unwrap_or_default()
    }

    pub fn ticket(&self) -> Vec<u8> {
        let [realm, client] = name(&self.name);
        let transited = fields(&[(0, number(1)), (1, value(4, b""))]);
        let pac = fields(&[(0, number(1)), (1, value(4, &vec![0; self.pac_len]))]);
        let ticket = fields(&[
            (0, flags(self.ticket_flags)),
            (1, self.key_field(&SESSION_KEY)),
            (2, realm),
            (3, client),
            (4, transited),
            (5, time(self.start)),
            (7, time(self.end)),
            (10, value(0x30, &pac)),
        ]);
        value(0x63, &ticket)
    }

    pub fn authenticator(&self) -> Vec<u8> {
        let [realm, client] = name(self.claimed_name.as_ref().unwrap_or(&self.name));
        let checksum = [&[16][..], &[0; 19], &[self.gss_flags, 0, 0, 0]].concat();
        let checksum = fields(&[(0, value(2, &[0, 0x80, 3])), (1, value(4, &checksum))]);
        let mut all = vec![
            (0, number(5)),
            (1, realm),
            (2, client),
            (3, checksum),
            (4, number(7)),
            (5, time(self.time)),
        ];
        all.extend(self.has_subkey.then(|| (6, self.key_field(&SUBKEY))));
        all.push((7, value(2, &self.sequence.to_be_bytes())));
        value(0x62, &fields(&all))
    }

    pub fn wrap_token(&self, payload: &[u8]) -> Vec<u8> {
        let key = self.key(if self.has_subkey {
            &SUBKEY
        } else {
            &SESSION_KEY
        });
        wrap_token::wrap_as(&key, (0, Usage::InitiatorWrap), self.sequence, payload)
            .unwrap_or_default()
    }

    fn key(&self, bytes: &[u8]) -> Key {
        let kind = kind(self.encryption_type);
        Key::new(kind, &bytes[..kind.key_len()]).expect("invariant: the length is that of the type")
    }

    fn key_field(&self, bytes: &[u8]) -> Vec<u8> {
        let len = kind(self.encryption_type).key_len();
        fields(&[
            (0, number(self.encryption_type)),
            (1, value(4, &bytes[..len])),
        ])
    }
}

/// A keytab with a hole, and with the keys of a service in these versions and encryption types.
pub fn keytab(service: &str, keys: &[(u8, u8)]) -> Vec<u8> {
    let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes(), bytes].concat();
    let (parts, realm) = service.split_once('@').unwrap_or_default();
    let mut file = vec![5, 2, 0xff, 0xff, 0xff, 0xfd, 0, 0, 0];
    for (version, number) in keys {
        let mut entry = vec![0, parts.split('/').count() as u8];
        entry.extend(
            [realm]
                .into_iter()
                .chain(parts.split('/'))
                .flat_map(|text| counted(text.as_bytes())),
        );
        entry.extend([0, 0, 0, 1, 0, 0, 0, 0, *version, 0, *number]);
        entry.extend(counted(&service_key(*version)[..kind(*number).key_len()]));
        file.extend((entry.len() as u32).to_be_bytes());
        file.extend(entry);
    }
    file
}

/// [`SERVICE`] with this keytab and these lines of `[libdefaults]`, which are written into `dir`.
pub fn acceptor(dir: &Path, keys: &[u8], defaults: &str) -> Result<Acceptor, String> {
    let keytab = dir.join("keytab");
    let conf = dir.join("conf");
    let written = std::fs::write(&keytab, keys)
        .and(std::fs::write(&conf, format!("[libdefaults]\n{defaults}")));
    written.map_err(|error| error.to_string())?;
    let config = KerberosConfig {
        keytab,
        principal: SERVICE.to_owned(),
        rules: vec!["DEFAULT".to_owned()],
        max_reauth: None,
    };
    let options = format!("-Djava.security.krb5.conf={}", conf.display());
    let system = SystemProperties::read(&|name| (name == "KAFKA_OPTS").then(|| options.clone()));
    Acceptor::open(&config, &system, None)
}

/// The user after these tokens; `None` if the exchange is not complete. `now` is in seconds.
pub fn exchange(
    acceptor: &Acceptor,
    tokens: &[Vec<u8>],
    now: i64,
) -> Result<Option<String>, KerberosError> {
    let mut server = GssapiSaslServer::default();
    let mut user = None;
    for token in tokens {
        let client = server
            .evaluate(acceptor, token, Timestamp(now * 1000))?
            .client;
        user = client.map(|it| it.principal.name().to_owned());
    }
    Ok(user)
}

/// The user who has sent this token of HTTP Negotiate. `now` is in seconds.
pub fn negotiate(acceptor: &Acceptor, token: &[u8], now: i64) -> Result<String, KerberosError> {
    Ok(acceptor
        .negotiate(token, Timestamp(0), Timestamp(now * 1000))?
        .0)
}

/// Reads the bytes as a keytab, as a `krb5.conf`, and as rules with a name in their last line.
pub fn read_as_files(bytes: &[u8]) {
    if let Some(service) = KerberosName::parse(SERVICE, None) {
        drop(Keytab::parse(bytes, &service));
    }
    let text = ottla_text::decode(bytes).lossy();
    let settings = krb5_conf::lines(&text)
        .into_iter()
        .filter_map(|line| match line {
            Line::Setting(name, value) => Some((name.to_owned(), value.to_owned())),
            Line::Include(_) | Line::IncludeDir(_) => None,
        });
    drop(Krb5Conf::new(&BTreeMap::from_iter(settings)));
    let mut rules = Vec::from_iter(String::from_utf8_lossy(bytes).lines().map(str::to_owned));
    let name = rules
        .pop()
        .and_then(|name| KerberosName::parse(&name, Some("HOME")));
    if let (Ok(namer), Some(name)) = (ShortNamer::new(&rules, "HOME"), name) {
        let user = namer.user(&name).unwrap_or_else(|_| "refused".to_owned());
        assert!(!user.is_empty() && !user.contains(['/', '@']), "{user}");
    }
}

fn service_key(version: u8) -> [u8; 32] {
    SERVICE_KEY.map(|byte| byte ^ version)
}

/// A type that is not supported is encrypted like one that is.
fn kind(number: u8) -> EncryptionType {
    EncryptionType::from_number(number.into()).unwrap_or(EncryptionType::Aes128Sha1)
}

fn value(tag: u8, content: &[u8]) -> Vec<u8> {
    let len = match (content.len() as u16).to_be_bytes() {
        [0, short @ ..0x80] => vec![short],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    [&[tag], &len[..], content].concat()
}

fn fields(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let tagged = fields
        .iter()
        .flat_map(|(tag, field)| value(0xa0 + tag, field));
    value(0x30, &Vec::from_iter(tagged))
}

fn number(small: u8) -> Vec<u8> {
    value(2, &[small])
}

fn flags(bits: u32) -> Vec<u8> {
    value(3, &[&[0][..], &bits.to_be_bytes()].concat())
}

/// The realm and the rest.
fn name(text: &str) -> [Vec<u8>; 2] {
    let (parts, realm) = text.rsplit_once('@').unwrap_or_default();
    let parts = Vec::from_iter(
        parts
            .split('/')
            .flat_map(|part| value(0x1b, part.as_bytes())),
    );
    [
        value(0x1b, realm.as_bytes()),
        fields(&[(0, number(1)), (1, value(0x30, &parts))]),
    ]
}

fn time(seconds: i64) -> Vec<u8> {
    let at = time::OffsetDateTime::UNIX_EPOCH + time::Duration::seconds(seconds);
    let (hour, minute, second) = at.to_hms();
    let date = at.date().to_string().replace('-', "");
    value(
        0x18,
        format!("{date}{hour:02}{minute:02}{second:02}Z").as_bytes(),
    )
}
