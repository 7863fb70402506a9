//! Takes DER apart where x509-parser is more lenient than Java.

use x509_parser::der_parser::asn1_rs::{Any, FromDer};

/// The first byte of a sequence.
pub(in crate::security::tls) const SEQUENCE: u8 = 0x30;

/// The encoded elements of `der`, which must be one value that begins with `tag`.
pub(in crate::security::tls) fn elements(tag: u8, der: &[u8]) -> Option<Vec<&[u8]>> {
    let (rest, value) = Any::from_der(der).ok()?;
    if der.first() != Some(&tag) || !rest.is_empty() {
        return None;
    }
    let (mut elements, mut content) = (Vec::new(), value.data);
    while !content.is_empty() {
        let (behind, _) = Any::from_der(content).ok()?;
        elements.push(&content[..content.len() - behind.len()]);
        content = behind;
    }
    Some(elements)
}
