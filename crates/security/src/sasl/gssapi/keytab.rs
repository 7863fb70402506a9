//! The keys of a node's services in a keytab, in MIT's format 2. No I/O.

use bytes::Buf;

use super::encryption::{EncryptionType, Key};
use super::name::KerberosName;

const MAGIC: [u8; 2] = [5, 2];
/// The number of other principals that an error names.
const NAMED: usize = 5;

/// Where a ticket is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// At a listener, which accepts only the keys of its own principal.
    Kafka,
    /// At the schema registry or the console, which also accept those of `HTTP/HOST` in the listener's realm.
    Http,
}

/// The AES keys with their versions.
#[derive(Debug)]
pub(super) struct Keytab {
    own: Vec<(u32, Key)>,
    http: Vec<(u32, Key)>,
}

struct Entry<'a> {
    name: KerberosName,
    version: u32,
    kind: i64,
    key: &'a [u8],
}

impl Keytab {
    /// Fails unless the file has a usable key of `service`. As in Java, the case of its name does not count.
    pub(super) fn parse(file: &[u8], service: &KerberosName) -> Result<Self, String> {
        let rest = file
            .strip_prefix(&MAGIC)
            .ok_or("it is no keytab, or is encoded as text")?;
        let entries = entries(rest).ok_or("it is damaged or incomplete")?;
        let is_own = |it: &&Entry<'_>| it.name.folded() == service.folded();
        let (own, others): (Vec<_>, Vec<_>) = entries.iter().partition(is_own);
        let Some(first) = own.first() else {
            let mut names =
                Vec::from_iter(others.iter().map(|it| format!("{:?}", it.name.to_string())));
            names.dedup();
            names.truncate(NAMED);
            return Err(format!(
                "it has no key of {service}, only of [{}]",
                names.join(", ")
            ));
        };
        let usable = |it: &&Entry<'_>| {
            Some((
                it.version,
                Key::new(EncryptionType::from_number(it.kind)?, it.key)?,
            ))
        };
        let keys: Vec<_> = own.iter().filter_map(usable).collect();
        if keys.is_empty() {
            let kind = EncryptionType::name_of_other(first.kind);
            return Err(format!(
                "its key of {service} is for {kind}, but only AES is supported"
            ));
        }
        let is_http = |it: &&Entry<'_>| {
            it.name.is_http() && it.name.realm.eq_ignore_ascii_case(&service.realm)
        };
        let http = Vec::from_iter(entries.iter().filter(is_http));
        Ok(Self {
            own: keys,
            http: http.iter().filter_map(usable).collect(),
        })
    }

    pub(super) fn has_http_key(&self) -> bool {
        !self.http.is_empty()
    }

    /// The keys that may decrypt a ticket. All are worth a try, because tools often get the version wrong when they make a
    /// keytab from a password, and can write keys with different salts under one version.
    pub(super) fn keys(&self, protocol: Protocol, kind: EncryptionType) -> Vec<&(u32, Key)> {
        let http = self.http.iter().filter(|_| protocol == Protocol::Http);
        let all = http.chain(&self.own);
        all.filter(|(_, key)| key.kind == kind).collect()
    }
}

fn entries(mut rest: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let len = rest.try_get_i32().ok()?;
        if len == 0 {
            break;
        }
        let record = rest.split_off(..usize::try_from(len.unsigned_abs()).ok()?)?;
        // A negative length marks the hole of an entry that was removed.
        if len > 0 {
            entries.push(entry(record)?);
        }
    }
    Some(entries)
}

fn entry(mut rest: &[u8]) -> Option<Entry<'_>> {
    let text = |rest: &mut &[u8]| Some(String::from_utf8_lossy(counted(rest)?).into_owned());
    let count = rest.try_get_u16().ok()?;
    let realm = text(&mut rest)?;
    let parts = (0..count).map(|_| text(&mut rest)).collect::<Option<_>>()?;
    let _name_type_and_time = rest.try_get_u64().ok()?;
    let short_version = rest.try_get_u8().ok()?;
    let kind = rest.try_get_i16().ok()?.into();
    let key = counted(&mut rest)?;
    let long_version = rest.try_get_u32().ok().filter(|version| *version != 0);
    Some(Entry {
        name: KerberosName { parts, realm },
        version: long_version.unwrap_or(short_version.into()),
        kind,
        key,
    })
}

fn counted<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = rest.try_get_u16().ok()?;
    rest.split_off(..usize::from(len))
}
