//! Takes apart the DER of Kerberos and SPNEGO messages.
//!
//! picky-krb decodes their simple fields. It cannot decode a whole message, because it accepts only ASCII in names, where
//! Active Directory and Java use UTF-8.

use picky_asn1::wrapper::OctetStringAsn1;
use x509_parser::der_parser::asn1_rs::{Any, FromDer};

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const GENERAL_STRING: u8 = 0x1b;
pub(super) const SEQUENCE: u8 = 0x30;
/// The tags `[APPLICATION 0]` and `[0]`. Add the number to get the others.
pub(super) const APPLICATION: u8 = 0x60;
pub(super) const CONTEXT: u8 = 0xa0;

/// A sequence whose fields have the explicit tags `[0]`, `[1]` and so on.
pub(super) struct Fields<'a>(Vec<&'a [u8]>);

impl<'a> Fields<'a> {
    pub(super) fn from_bytes(sequence: &'a [u8]) -> Option<Self> {
        elements(sequence).map(Self)
    }

    /// The sequence inside a value with this tag.
    pub(super) fn inside(tag: u8, value: &'a [u8]) -> Option<Self> {
        Self::from_bytes(content(tag, value)?)
    }

    /// The encoded value of a field; `None` if the field is absent.
    pub(super) fn get(&self, number: u8) -> Option<&'a [u8]> {
        (self.0.iter()).find_map(|field| content(CONTEXT + number, field))
    }
}

/// The content of the first value in `der`; `None` if it has another tag.
pub(super) fn content(tag: u8, der: &[u8]) -> Option<&[u8]> {
    let (_, value) = Any::from_der(der).ok()?;
    (der.first() == Some(&tag)).then_some(value.data)
}

/// The encoded elements of a sequence.
pub(super) fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = content(SEQUENCE, sequence)?;
    let mut elements = Vec::new();
    while !rest.is_empty() {
        let (behind, _) = Any::from_der(rest).ok()?;
        elements.push(rest.split_off(..rest.len() - behind.len())?);
    }
    Some(elements)
}

/// A value with this tag and content.
pub(super) fn encode(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    let mut value = picky_asn1_der::to_vec(&OctetStringAsn1(content.to_vec())).ok()?;
    *value.first_mut()? = tag;
    Some(value)
}
