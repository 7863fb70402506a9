//! Wrap tokens with a checksum and without encryption (RFC 4121, section 4.2.6.2).

use subtle::ConstantTimeEq;

use super::KerberosError;
use super::encryption::{Key, Usage};

const HEADER_LEN: usize = 16;
/// The flags of a token from the server, and of one from the client. Neither is encrypted or uses a key of the server.
const FROM_ACCEPTOR: u8 = 1;
const FROM_INITIATOR: u8 = 0;
/// The other flags are to be ignored.
const KNOWN_FLAGS: u8 = 7;

pub(super) fn wrap(key: &Key, sequence: u32, payload: &[u8]) -> Result<Vec<u8>, KerberosError> {
    wrap_as(key, (FROM_ACCEPTOR, Usage::AcceptorWrap), sequence, payload)
        .ok_or(KerberosError::Encryption)
}

pub(super) fn wrap_as(
    key: &Key,
    (flags, usage): (u8, Usage),
    sequence: u32,
    payload: &[u8],
) -> Option<Vec<u8>> {
    let mut header = [
        &[5, 4, flags, 0xff, 0, 0, 0, 0][..],
        &u64::from(sequence).to_be_bytes(),
    ]
    .concat();
    let checksum = key.checksum(usage, &[payload, &header])?;
    header[5] = u8::try_from(checksum.len()).ok()?;
    Some([&header, payload, &checksum].concat())
}

/// The payload of a client's token. `sequence` is the number that it must have, if the client keeps count.
pub(super) fn unwrap(
    key: &Key,
    sequence: Option<u32>,
    token: &[u8],
) -> Result<Vec<u8>, KerberosError> {
    let malformed = KerberosError::Malformed("wrap token");
    let (header, data) = token
        .split_first_chunk::<HEADER_LEN>()
        .ok_or(malformed.clone())?;
    let [
        5,
        4,
        flags,
        0xff,
        len_high,
        len_low,
        turn_high,
        turn_low,
        ..,
        a,
        b,
        c,
        d,
    ] = *header
    else {
        return Err(malformed);
    };
    let checksum_len = usize::from(u16::from_be_bytes([len_high, len_low]));
    if flags & KNOWN_FLAGS != FROM_INITIATOR
        || checksum_len != key.kind.checksum_len()
        || data.len() < checksum_len
    {
        return Err(malformed);
    }
    // Windows rotates the checksum to the front.
    let mut payload = data.to_vec();
    payload.rotate_left(usize::from(u16::from_be_bytes([turn_high, turn_low])) % data.len());
    let checksum = payload.split_off(data.len() - checksum_len);
    let covered = [&payload, &header[..4], &[0; 4], &header[8..]];
    let expected = key.checksum(Usage::InitiatorWrap, &covered);
    if !expected.is_some_and(|expected| expected.ct_eq(&checksum).into()) {
        return Err(KerberosError::Checksum("wrap token"));
    }
    if sequence.is_some_and(|expected| expected != u32::from_be_bytes([a, b, c, d])) {
        return Err(KerberosError::Sequence);
    }
    Ok(payload)
}
