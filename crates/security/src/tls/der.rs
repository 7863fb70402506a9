//! Takes DER apart where x509-parser is more lenient than Java.

use x509_parser::der_parser::asn1_rs::{Any, FromDer, Oid};

/// The first byte of a sequence.
pub(super) const SEQUENCE: u8 = 0x30;
/// The most bytes of an object identifier, as in Java.
const MAX_ID: usize = 4096;
/// The bit of a byte which says that its number continues.
const CONTINUES: u8 = 0x80;

/// The encoded elements of `der`, which must be one value that begins with `tag`.
pub(super) fn elements(tag: u8, der: &[u8]) -> Option<Vec<&[u8]>> {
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

/// Whether `der` is one value, with nothing behind it.
pub(super) fn is_one_value(der: &[u8]) -> bool {
    matches!(Any::from_der(der), Ok(([], _)))
}

/// Whether `id` is not too long, and spelled in the only way that DER allows: each number is complete and not padded.
pub(super) fn is_sound(id: &Oid<'_>) -> bool {
    let bytes = id.as_bytes();
    bytes.len() <= MAX_ID
        && bytes.last().is_some_and(|byte| *byte < CONTINUES)
        && numbers(bytes).all(|number| !number.starts_with(&[CONTINUES]))
}

/// The numbers of `id` with dots between them; a question mark if it is not sound. x509-parser misprints those of UUIDs,
/// and a second number above 39.
pub(super) fn dotted(id: &Oid<'_>) -> String {
    if !is_sound(id) {
        return "?".to_owned();
    }
    let value = |number: &[u8]| {
        number.iter().try_fold(0_u128, |high, byte| {
            Some(high.checked_mul(128)? | u128::from(*byte & !CONTINUES))
        })
    };
    let values: Option<Vec<u128>> = numbers(id.as_bytes()).map(value).collect();
    let Some([first, others @ ..]) = values.as_deref() else {
        return id.to_id_string();
    };
    // The first two are encoded as one.
    let top = (*first / 40).min(2);
    let all = [top, *first - 40 * top]
        .into_iter()
        .chain(others.iter().copied());
    all.map(|it| it.to_string()).collect::<Vec<_>>().join(".")
}

fn numbers(id: &[u8]) -> impl Iterator<Item = &[u8]> {
    id.split_inclusive(|byte| *byte < CONTINUES)
}
