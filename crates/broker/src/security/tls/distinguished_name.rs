//! Distinguished names as text, exactly as Java's `X500Principal.getName()` prints them (RFC 2253). Mapping rules and ACLs
//! are written for that form. [`Name`] is the form in which Java compares them.

use std::fmt::Write;

use unicode_normalization::UnicodeNormalization;
use x509_parser::der_parser::asn1_rs::{Any, Oid, Tag, ToDer, oid};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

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
    pub(super) fn new(name: &X509Name<'_>) -> Self {
        let components = name.iter_rdn().map(|component| {
            let attributes = component.iter().map(|attribute| {
                let id = attribute.attr_type().as_bytes().to_vec();
                (id, canonical(attribute))
            });
            let mut attributes: Vec<_> = attributes.collect();
            attributes.sort();
            attributes
        });
        Self(components.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `other` is this name or one below it.
    pub(super) fn contains(&self, other: &Self) -> bool {
        other.0.starts_with(&self.0)
    }
}

fn canonical(attribute: &AttributeTypeAndValue<'_>) -> Value {
    let value = attribute.attr_value();
    let has_keyword = KEYWORDS.iter().any(|(id, _)| id == attribute.attr_type());
    if !has_keyword || !matches!(value.tag(), Tag::Utf8String | Tag::PrintableString) {
        return Value::Encoded(value.to_der_vec().unwrap_or_default());
    }
    let text = String::from_utf8_lossy(value.data);
    let words = text.trim_matches(|c| c <= ' ').split(' ');
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let folded = words.join(" ").to_uppercase().to_lowercase();
    Value::Text(folded.nfkd().collect())
}

/// The values of the attribute `id` in `name`, the most specific first; `None` for one that is no text.
pub(super) fn texts(name: &X509Name<'_>, id: &str) -> Vec<Option<String>> {
    let components: Vec<_> = name.iter_rdn().collect();
    let attributes = components.into_iter().rev().flat_map(|it| it.iter());
    let values = attributes.filter(|attribute| attribute.attr_type().to_id_string() == id);
    let text = |value: &Any<'_>| match value.tag() {
        Tag::UniversalString => (value.data.chunks(4))
            .map(|unit| char::from_u32(u32::from_be_bytes(unit.try_into().ok()?)))
            .collect(),
        _ => decode(value),
    };
    values.map(|value| text(value.attr_value())).collect()
}

/// The text of `name`: its last component comes first.
pub(super) fn rfc2253(name: &X509Name<'_>) -> String {
    let components: Vec<_> = name.iter_rdn().collect();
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
    known.map_or_else(|| id.to_id_string(), |(_, keyword)| (*keyword).to_owned())
}

/// The text of a string value; `None` for the types that Java prints in hexadecimal.
fn decode(value: &Any<'_>) -> Option<String> {
    let bytes = value.data;
    match value.tag() {
        Tag::Utf8String => Some(String::from_utf8_lossy(bytes).into_owned()),
        Tag::PrintableString | Tag::Ia5String | Tag::GeneralString | Tag::T61String => {
            Some(bytes.iter().map(|byte| char::from(*byte)).collect())
        }
        Tag::BmpString => {
            let pairs = bytes.chunks_exact(2);
            let units: Vec<_> = pairs
                .map(|pair| u16::from_be_bytes([pair[0], pair[1]]))
                .collect();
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
    let mut text = "#".to_owned();
    for byte in value.to_der_vec().unwrap_or_default() {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
    }
    text
}

#[cfg(test)]
mod tests;
