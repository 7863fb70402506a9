//! Has the kernel encrypt what is sent on a socket (kTLS), with the keys of a rustls session.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;

use nix::libc::{
    MSG_DONTWAIT, MSG_NOSIGNAL, SOL_TLS, TLS_1_2_VERSION, TLS_1_3_VERSION, TLS_CIPHER_AES_GCM_128,
    TLS_CIPHER_AES_GCM_256, TLS_CIPHER_CHACHA20_POLY1305, TLS_SET_RECORD_TYPE, tls_crypto_info,
    tls12_crypto_info_aes_gcm_128, tls12_crypto_info_aes_gcm_256,
    tls12_crypto_info_chacha20_poly1305,
};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::{TcpTlsTx, TcpUlp, TlsCryptoInfo};
use rustls::crypto::cipher::Iv;
use rustls::{ConnectionTrafficSecrets, ContentType, SupportedCipherSuite};
use socket2::{MsgHdr, SockRef};

pub(super) fn enable(socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(setsockopt(&socket, TcpUlp::default(), b"tls")?)
}

pub(super) fn set_send_key(
    socket: BorrowedFd<'_>,
    suite: SupportedCipherSuite,
    sequence: u64,
    secrets: &ConnectionTrafficSecrets,
) -> io::Result<()> {
    let info = crypto_info(suite, sequence, secrets).ok_or(io::ErrorKind::Unsupported)?;
    Ok(setsockopt(&socket, TcpTlsTx, &info)?)
}

fn crypto_info(
    suite: SupportedCipherSuite,
    sequence: u64,
    secrets: &ConnectionTrafficSecrets,
) -> Option<TlsCryptoInfo> {
    let tls12 = suite.tls13().is_none();
    let info = |cipher_type| tls_crypto_info {
        version: if tls12 {
            TLS_1_2_VERSION
        } else {
            TLS_1_3_VERSION
        },
        cipher_type,
    };
    let rec_seq = sequence.to_be_bytes();
    Some(match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv } => {
            let (salt, iv) = gcm_nonce(iv, tls12)?;
            TlsCryptoInfo::Aes128Gcm(tls12_crypto_info_aes_gcm_128 {
                info: info(TLS_CIPHER_AES_GCM_128),
                iv,
                key: key.as_ref().try_into().ok()?,
                salt,
                rec_seq,
            })
        }
        ConnectionTrafficSecrets::Aes256Gcm { key, iv } => {
            let (salt, iv) = gcm_nonce(iv, tls12)?;
            TlsCryptoInfo::Aes256Gcm(tls12_crypto_info_aes_gcm_256 {
                info: info(TLS_CIPHER_AES_GCM_256),
                iv,
                key: key.as_ref().try_into().ok()?,
                salt,
                rec_seq,
            })
        }
        ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
            TlsCryptoInfo::Chacha20Poly1305(tls12_crypto_info_chacha20_poly1305 {
                info: info(TLS_CIPHER_CHACHA20_POLY1305),
                iv: iv.as_ref().try_into().ok()?,
                key: key.as_ref().try_into().ok()?,
                salt: [],
                rec_seq,
            })
        }
        _ => return None,
    })
}

/// The fixed and the other part of the nonce.
///
/// With TLS 1.2, the kernel counts the second part up from the value given here. rustls has used the values `start ^ 0`,
/// `start ^ 1`, ... in the handshake, and no nonce may occur twice, so the kernel starts 2^32 further on.
fn gcm_nonce(iv: &Iv, tls12: bool) -> Option<([u8; 4], [u8; 8])> {
    let (salt, start) = iv.as_ref().split_first_chunk()?;
    let start: [u8; 8] = start.try_into().ok()?;
    let next = u64::from_be_bytes(start).wrapping_add(1 << 32);
    Some((*salt, if tls12 { next.to_be_bytes() } else { start }))
}

/// Send `message` as a record of the type `kind`, without waiting.
pub(super) fn send_control(
    socket: BorrowedFd<'_>,
    kind: ContentType,
    message: &[u8],
) -> io::Result<()> {
    let control = record_type(kind);
    let message = [IoSlice::new(message)];
    let header = MsgHdr::new().with_buffers(&message).with_control(&control);
    // A record is sent as a whole or not at all.
    SockRef::from(&socket).sendmsg(&header, MSG_DONTWAIT | MSG_NOSIGNAL)?;
    Ok(())
}

/// The control message `TLS_SET_RECORD_TYPE`: a `cmsghdr` and one byte, padded to the length of a word.
fn record_type(kind: ContentType) -> Vec<u8> {
    const LENGTH: usize = size_of::<usize>() + 2 * size_of::<i32>() + 1;
    let mut control = LENGTH.to_ne_bytes().to_vec();
    control.extend(SOL_TLS.to_ne_bytes());
    control.extend(TLS_SET_RECORD_TYPE.to_ne_bytes());
    control.push(kind.into());
    control.resize(LENGTH.next_multiple_of(size_of::<usize>()), 0);
    control
}
