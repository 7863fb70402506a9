//! Why a keystore or truststore cannot be read, and the limits on what reading one may cost.

/// Most private keys in a store.
pub(super) const MAX_KEYS: usize = 256;
/// Most iterations for one key, as in Java. Tools take 2,048 to 600,000.
pub(super) const MAX_ITERATIONS: u32 = 5_000_000;
/// Most iterations for all keys of a file.
pub(super) const MAX_FILE_ITERATIONS: u32 = 20_000_000;
/// Most memory for scrypt, bytes. OpenSSL takes 16 MiB.
pub(super) const MAX_SCRYPT_MEMORY: u64 = 256 << 20;

/// Why the contents of a store cannot be read. The messages follow the name of the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyStoreError {
    /// It does not begin as a store does.
    #[error("is neither a JKS, a JCEKS nor a PKCS#12 file")]
    Format,
    /// It begins as a store does, but does not continue like one.
    #[error("is damaged or cut off")]
    Damaged,
    /// The checksum or the decrypted contents are not right with this password.
    #[error("has another password")]
    WrongPassword,
    /// It is valid, but uses something rare.
    #[error(
        "uses {0}, which is not supported: write it again with the defaults of keytool or openssl"
    )]
    Unsupported(String),
    /// A JCEKS file has entries that are serialized Java objects.
    #[error("contains secret keys, which only Java reads")]
    SecretKeys,
    /// Decrypting it would take too long.
    #[error(
        "takes too long to decrypt: the limits are {MAX_ITERATIONS} iterations for one key, {MAX_FILE_ITERATIONS} for the \
         file, and {} MiB for scrypt", MAX_SCRYPT_MEMORY >> 20
    )]
    Effort,
    /// It has too many private keys.
    #[error("contains more than {MAX_KEYS} private keys")]
    TooManyKeys,
}
