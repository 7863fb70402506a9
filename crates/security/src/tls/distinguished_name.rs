//! Distinguished names as text, exactly as Java's `X500Principal.getName()` prints them (RFC 2253). Mapping rules and ACLs
//! are written for that form. [`Name`] is the form in which Java compares them.
//!
//! `x509-parser` does not print them, because its text differs from Java's.

use unicode_normalization::UnicodeNormalization;
use x509_parser::der_parser::asn1_rs::{Any, Class, FromDer, Oid, Tag, ToDer, oid};
use x509_parser::x509::AttributeTypeAndValue;

use super::der::{SEQUENCE, dotted, elements, is_sound};

/// The attributes that RFC 2253 gives a name to. All others are printed by number, with their value in hexadecimal.
static KEYWORDS: [(Oid<'static>, &str); 9] = [
    (oid!(2.5.4.3), "CN"),
    (oid!(2.5.4.6), "C"),
    (oid!(2.5.4.7), "L"),
    (oid!(2.5.4.8), "ST"),
    (oid!(2.5.4.10), "O"),
    (oid!(2.5.4.11), "OU"),
    (oid!(2.5.4.9), "STREET"),
    (oid!(0.9.2342.19200300.100.1.25), "DC"),
    (oid!(0.9.2342.19200300.100.1.1), "UID"),
];

/// A distinguished name that equals its other spellings: in another case, with more spaces, in another Unicode form, or
/// as `PrintableString` instead of `UTF8String`. Values of other types, and of attributes without a keyword, must be the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Name(Vec<Vec<(Vec<u8>, Value)>>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Value {
    Text(String),
    Encoded(Vec<u8>),
}

impl Name {
    /// `None` if the encoded `name` is damaged.
    pub(super) fn new(name: &[u8]) -> Option<Self> {
        let components = components(name)?.into_iter().map(|component| {
            let attributes = component.iter().map(|attribute| {
                let id = attribute.attr_type().as_bytes().to_vec();
                (id, canonical(attribute))
            });
            let mut attributes: Vec<_> = attributes.collect();
            attributes.sort();
            attributes
        });
        Some(Self(components.collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(Vec::is_empty)
    }

    /// Whether `other` is this name or one below it.
    pub(super) fn contains(&self, other: &Self) -> bool {
        other.0.starts_with(&self.0)
    }
}

/// The encoded issuer and subject in the `signed` part of a certificate. x509-parser ends a name without an error at a
/// component that is empty or that it cannot read, and what is left may be the name of somebody else.
pub(super) fn issuer_and_subject(signed: &[u8]) -> Option<(&[u8], &[u8])> {
    const VERSION: u8 = 0xa0;
    let fields = elements(SEQUENCE, signed)?;
    let first = usize::from(fields.first()?.starts_with(&[VERSION]));
    // The serial number and the algorithm come before them, and the validity between.
    Some((*fields.get(first + 2)?, *fields.get(first + 4)?))
}

/// The components of the encoded `name`, the most general first; `None` if it is damaged.
fn components(name: &[u8]) -> Option<Vec<Vec<AttributeTypeAndValue<'_>>>> {
    const SET: u8 = 0x31;
    let all = elements(SEQUENCE, name)?.into_iter();
    all.map(|set| {
        elements(SET, set)?
            .into_iter()
            .map(read_attribute)
            .collect()
    })
    .collect()
}

fn read_attribute(der: &[u8]) -> Option<AttributeTypeAndValue<'_>> {
    const ID: u8 = 6;
    /// The bits of a tag that continues in further bytes, which Java does not read.
    const LONG_TAG: u8 = 0x1f;
    let [id, value] = <[_; 2]>::try_from(elements(SEQUENCE, der)?).ok()?;
    if !id.starts_with(&[ID]) || *value.first()? & LONG_TAG == LONG_TAG {
        return None;
    }
    let (id, value) = (Oid::from_der(id).ok()?.1, Any::from_der(value).ok()?.1);
    is_sound(&id).then(|| AttributeTypeAndValue::new(id, value))
}

/// The type of `value` if it can be a string: a tag of another class, or a constructed one, has only the same number.
fn string_type(value: &Any<'_>) -> Option<Tag> {
    (value.class() == Class::Universal && value.header.is_primitive()).then(|| value.tag())
}

fn canonical(attribute: &AttributeTypeAndValue<'_>) -> Value {
    let value = attribute.attr_value();
    let has_keyword = KEYWORDS.iter().any(|(id, _)| id == attribute.attr_type());
    if !has_keyword
        || !matches!(
            string_type(value),
            Some(Tag::Utf8String | Tag::PrintableString)
        )
    {
        return Value::Encoded(value.to_der_vec().unwrap_or_default());
    }
    let text = String::from_utf8_lossy(value.data);
    let words = text.trim_matches(|c| c <= ' ').split(' ');
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let folded = words.join(" ").to_uppercase().to_lowercase();
    Value::Text(folded.nfkd().collect())
}

/// The values of the attribute `id` in `name`, the most specific first; `None` for one that is no text.
pub(super) fn texts(name: &[u8], id: &str) -> Vec<Option<String>> {
    let components = components(name).unwrap_or_default();
    let attributes = components.iter().rev().flatten();
    let values = attributes.filter(|attribute| dotted(attribute.attr_type()) == id);
    let text = |value: &Any<'_>| match string_type(value)? {
        Tag::UniversalString => (value.data.chunks(4))
            .map(|unit| char::from_u32(u32::from_be_bytes(unit.try_into().ok()?)))
            .collect(),
        _ => decode(value),
    };
    values.map(|value| text(value.attr_value())).collect()
}

/// The text of `name`: its last component comes first. A damaged one, which no accepted peer has, is a question mark.
pub(super) fn rfc2253(name: &[u8]) -> String {
    let Some(components) = components(name) else {
        return "?".to_owned();
    };
    let components = components.into_iter().rev().map(|component| {
        let attributes: Vec<_> = component.iter().map(attribute).collect();
        attributes.join("+")
    });
    components.collect::<Vec<_>>().join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let value = attribute.attr_value();
    let known = KEYWORDS
        .iter()
        .find(|(id, _)| id == attribute.attr_type())
        .and_then(|(_, keyword)| Some((keyword, decode(value)?)));
    match known {
        Some((keyword, text)) => format!("{keyword}={}", escape(&text)),
        None => format!("{}={}", name_of_type(attribute.attr_type()), hex(value)),
    }
}

fn name_of_type(id: &Oid<'_>) -> String {
    let known = KEYWORDS.iter().find(|(known, _)| known == id);
    known.map_or_else(|| dotted(id), |(_, keyword)| (*keyword).to_owned())
}

/// The text of a string value; `None` for the types that Java prints in hexadecimal.
fn decode(value: &Any<'_>) -> Option<String> {
    let bytes = value.data;
    match string_type(value)? {
        Tag::Utf8String => Some(String::from_utf8_lossy(bytes).into_owned()),
        Tag::PrintableString | Tag::Ia5String | Tag::GeneralString | Tag::T61String => {
            Some(bytes.iter().map(|byte| char::from(*byte)).collect())
        }
        Tag::BmpString => {
            const REPLACEMENT: u16 = 0xfffd;
            let unit =
                |pair: &[u8]| <[u8; 2]>::try_from(pair).map_or(REPLACEMENT, u16::from_be_bytes);
            let units: Vec<_> = bytes.chunks(2).map(unit).collect();
            Some(String::from_utf16_lossy(&units))
        }
        _ => None,
    }
}

/// Escapes the characters that separate the parts of a name, and white space at both ends.
fn escape(text: &str) -> String {
    let is_space = |c: char| matches!(c, ' ' | '\r');
    let inner = text.trim_start_matches(is_space);
    let lead = text.len() - inner.len();
    let trail = lead + inner.trim_end_matches(is_space).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => {
                escaped.extend(['\\', c]);
            }
            c if at < lead || at >= trail => escaped.extend(['\\', c]),
            c => escaped.push(c),
        }
    }
    escaped
}

/// The encoding of `value` after `#`.
fn hex(value: &Any<'_>) -> String {
    format!("#{}", hex::encode(value.to_der_vec().unwrap_or_default()))
}

#[cfg(test)]
mod tests;
