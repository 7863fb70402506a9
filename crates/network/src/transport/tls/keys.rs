//! Gives the keys of a rustls session to a decrypter in user space.

use std::io;

use rustls::crypto::cipher::{AeadKey, Iv, MessageDecrypter};
use rustls::{ConnectionTrafficSecrets, SupportedCipherSuite};

/// A key that cannot be used. rustls negotiates no such cipher suite.
pub(super) const UNKNOWN_CIPHER: &str = "the cipher suite has no counterpart in the kernel";

/// Decrypts what the client sends.
pub(super) fn decrypter(
    suite: SupportedCipherSuite,
    secrets: ConnectionTrafficSecrets,
) -> io::Result<Box<dyn MessageDecrypter>> {
    let (key, iv): (AeadKey, Iv) = match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv }
        | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
        | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (key, iv),
        _ => return Err(io::Error::new(io::ErrorKind::Unsupported, UNKNOWN_CIPHER)),
    };
    Ok(match suite {
        SupportedCipherSuite::Tls13(suite) => suite.aead_alg.decrypter(key, iv),
        SupportedCipherSuite::Tls12(suite) => {
            let fixed = suite.aead_alg.key_block_shape().fixed_iv_len;
            suite.aead_alg.decrypter(key, &iv.as_ref()[..fixed])
        }
    })
}
