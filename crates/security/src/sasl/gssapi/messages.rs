//! The messages of Kerberos (RFC 4120) in the first tokens of GSS-API (RFC 4121, section 4.1), as plain values.

use picky_asn1::wrapper::{IntegerAsn1, OctetStringAsn1, Optional};
use picky_asn1_der::{from_bytes, to_vec};
use picky_krb::data_types::{
    EncApRepPart, EncApRepPartInner, EncryptedData, KerberosFlags, KerberosTime,
};
use picky_krb::messages::{ApRep, ApRepInner};

use super::KerberosError;
use super::der::{self, APPLICATION, Fields, GENERAL_STRING, INTEGER, OCTET_STRING};
use super::encryption::{EncryptionType, Key, Usage};
use super::name::KerberosName;

/// The object id of Kerberos 5, with its tag and length.
pub(super) const MECHANISM: [u8; 11] = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2];
pub(super) const REQUEST_ID: [u8; 2] = [1, 0];
const REPLY_ID: [u8; 2] = [2, 0];
const VERSION: u8 = 5;
const TICKET_TYPE: u8 = 1;
const AUTHENTICATOR_TYPE: u8 = 2;
const TICKET_CONTENT_TYPE: u8 = 3;
const REQUEST_TYPE: u8 = 14;
const REPLY_TYPE: u8 = 15;
/// The type of the "checksum" in which GSS-API has its flags, and their place in it.
const GSS_CHECKSUM: i64 = 0x8003;
const GSS_FLAGS_AT: usize = 20;
const GSS_MUTUAL: u8 = 2;
const GSS_REPLAY_OR_SEQUENCE: u8 = 4 | 8;
/// The number of this flag of a ticket.
const INVALID: usize = 7;

pub(super) struct Request {
    pub(super) service: KerberosName,
    pub(super) ticket: Encrypted,
    pub(super) authenticator: Encrypted,
}

pub(super) struct Encrypted {
    pub(super) kind: i64,
    pub(super) key_version: Option<u32>,
    pub(super) cipher: Vec<u8>,
}

/// A key as it stands in a message.
pub(super) struct RawKey {
    pub(super) kind: i64,
    pub(super) bytes: Vec<u8>,
}

/// What the KDC says about the client. Times are in seconds.
pub(super) struct Ticket {
    pub(super) client: KerberosName,
    pub(super) session_key: RawKey,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) is_invalid: bool,
}

/// What the client says, to prove that it has the session key now.
pub(super) struct Authenticator {
    pub(super) client: KerberosName,
    pub(super) time: i64,
    /// The fraction of the second.
    pub(super) microseconds: i64,
    pub(super) subkey: Option<RawKey>,
    pub(super) sequence: u32,
    pub(super) wants_reply: bool,
    /// Whether its wrap tokens continue `sequence`.
    pub(super) keeps_sequence: bool,
    /// The time as the reply must repeat it.
    exact_time: (KerberosTime, IntegerAsn1),
}

impl Request {
    pub(super) fn parse(token: &[u8]) -> Result<Self, KerberosError> {
        Self::read(token).ok_or(KerberosError::Malformed("first token"))
    }

    fn read(token: &[u8]) -> Option<Self> {
        let frame = der::content(APPLICATION, token)?;
        let message = frame.strip_prefix(&MECHANISM)?.strip_prefix(&REQUEST_ID)?;
        let request = Fields::inside(APPLICATION + REQUEST_TYPE, message)?;
        let ticket = Fields::inside(APPLICATION + TICKET_TYPE, request.get(3)?)?;
        let is_known = [request.get(0)?, ticket.get(0)?, request.get(1)?].map(integer)
            == [VERSION, VERSION, REQUEST_TYPE].map(|it| Some(it.into()));
        let read = Self {
            service: name(ticket.get(1)?, ticket.get(2)?)?,
            ticket: Encrypted::read(ticket.get(3)?)?,
            authenticator: Encrypted::read(request.get(4)?)?,
        };
        is_known.then_some(read)
    }
}

impl Encrypted {
    fn read(value: &[u8]) -> Option<Self> {
        let fields = Fields::from_bytes(value)?;
        Some(Self {
            kind: integer(fields.get(0)?)?,
            key_version: fields.get(1).and_then(unsigned),
            cipher: der::content(OCTET_STRING, fields.get(2)?)?.to_vec(),
        })
    }
}

impl RawKey {
    fn read(value: &[u8]) -> Option<Self> {
        let fields = Fields::from_bytes(value)?;
        Some(Self {
            kind: integer(fields.get(0)?)?,
            bytes: der::content(OCTET_STRING, fields.get(1)?)?.to_vec(),
        })
    }
}

impl Ticket {
    pub(super) fn parse(plain: &[u8]) -> Result<Self, KerberosError> {
        Self::read(plain).ok_or(KerberosError::UnreadableTicket)
    }

    fn read(plain: &[u8]) -> Option<Self> {
        let fields = Fields::inside(APPLICATION + TICKET_CONTENT_TYPE, plain)?;
        Some(Self {
            client: name(fields.get(2)?, fields.get(3)?)?,
            session_key: RawKey::read(fields.get(1)?)?,
            // Without a start time, a ticket is valid from the client's first authentication.
            start: seconds(fields.get(6).or(fields.get(5))?)?,
            end: seconds(fields.get(7)?)?,
            is_invalid: has_flag(&from_bytes(fields.get(0)?).ok()?, INVALID),
        })
    }
}

impl Authenticator {
    pub(super) fn parse(plain: &[u8]) -> Result<Self, KerberosError> {
        Self::read(plain).ok_or(KerberosError::Malformed("authenticator"))
    }

    fn read(plain: &[u8]) -> Option<Self> {
        let fields = Fields::inside(APPLICATION + AUTHENTICATOR_TYPE, plain)?;
        let checksum = Fields::from_bytes(fields.get(3)?)?;
        if integer(fields.get(0)?)? != i64::from(VERSION)
            || integer(checksum.get(0)?)? != GSS_CHECKSUM
        {
            return None;
        }
        let checksum = der::content(OCTET_STRING, checksum.get(1)?)?;
        let flags = checksum.get(GSS_FLAGS_AT..GSS_FLAGS_AT + 4)?[0];
        let subkey = match fields.get(6) {
            Some(key) => Some(RawKey::read(key)?),
            None => None,
        };
        let microseconds = fields.get(4)?;
        let time = fields.get(5)?;
        Some(Self {
            client: name(fields.get(1)?, fields.get(2)?)?,
            time: seconds(time)?,
            microseconds: integer(microseconds)?.clamp(0, 999_999),
            subkey,
            sequence: fields.get(7).map_or(Some(0), unsigned)?,
            wants_reply: flags & GSS_MUTUAL != 0,
            keeps_sequence: flags & GSS_REPLAY_OR_SEQUENCE != 0,
            exact_time: (from_bytes(time).ok()?, from_bytes(microseconds).ok()?),
        })
    }

    /// The token that proves the server to the client, and names the server's first sequence number.
    pub(super) fn reply(&self, session_key: &Key, sequence: u32) -> Option<Vec<u8>> {
        let (time, microseconds) = self.exact_time.clone();
        let sequence = IntegerAsn1::from_bytes_be_unsigned(sequence.to_be_bytes().to_vec());
        let part = EncApRepPart::from(EncApRepPartInner {
            ctime: time.into(),
            cusec: microseconds.into(),
            subkey: Optional(None),
            seq_number: Optional(Some(sequence.into())),
        });
        let cipher = session_key.encrypt(Usage::Reply, &to_vec(&part).ok()?)?;
        let reply = ApRep::from(ApRepInner {
            pvno: IntegerAsn1(vec![VERSION]).into(),
            msg_type: IntegerAsn1(vec![REPLY_TYPE]).into(),
            enc_part: encrypted_data(session_key.kind, cipher).into(),
        });
        framed(REPLY_ID, &to_vec(&reply).ok()?)
    }
}

fn encrypted_data(kind: EncryptionType, cipher: Vec<u8>) -> EncryptedData {
    EncryptedData {
        etype: IntegerAsn1(vec![kind as u8]).into(),
        kvno: Optional(None),
        cipher: OctetStringAsn1(cipher).into(),
    }
}

/// A message in the frame of GSS-API.
pub(super) fn framed(id: [u8; 2], message: &[u8]) -> Option<Vec<u8>> {
    der::encode(APPLICATION, &[&MECHANISM[..], &id, message].concat())
}

/// `None` unless it is UTF-8. Java replaces invalid bytes, which gives different clients the same name.
fn name(realm: &[u8], name: &[u8]) -> Option<KerberosName> {
    let text = |value: &[u8]| String::from_utf8(der::content(GENERAL_STRING, value)?.to_vec()).ok();
    let parts = der::elements(Fields::from_bytes(name)?.get(1)?)?;
    Some(KerberosName {
        parts: parts.into_iter().map(text).collect::<Option<_>>()?,
        realm: text(realm)?,
    })
}

fn integer(value: &[u8]) -> Option<i64> {
    let bytes = der::content(INTEGER, value)?;
    let (first, rest) = bytes.split_first().filter(|_| bytes.len() <= 8)?;
    let append = |high: i64, byte: &u8| high << 8 | i64::from(*byte);
    Some(rest.iter().fold(first.cast_signed().into(), append))
}

/// Some implementations write the upper half of these numbers as negative ones.
fn unsigned(value: &[u8]) -> Option<u32> {
    let number = integer(value)?;
    u32::try_from(number)
        .or(i32::try_from(number).map(i32::cast_unsigned))
        .ok()
}

fn has_flag(flags: &KerberosFlags, number: usize) -> bool {
    let byte = flags.0.as_bytes().get(1 + number / 8);
    byte.is_some_and(|byte| byte & (0x80 >> (number % 8)) != 0)
}

fn seconds(value: &[u8]) -> Option<i64> {
    let time = from_bytes::<KerberosTime>(value).ok()?.0;
    let month = time::Month::try_from(time.month()).ok()?;
    let date = time::Date::from_calendar_date(time.year().into(), month, time.day()).ok()?;
    let moment = date
        .with_hms(time.hour(), time.minute(), time.second())
        .ok()?;
    Some(moment.assume_utc().unix_timestamp())
}
