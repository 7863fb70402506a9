//! Finds out whether the kernel can encrypt TLS records.

use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::LazyLock;

use ottla_runtime::platform;
use rustls::crypto::aws_lc_rs::cipher_suite::{
    TLS13_AES_256_GCM_SHA384, TLS13_CHACHA20_POLY1305_SHA256,
};
use rustls::crypto::cipher::{AeadKey, Iv};
use rustls::{ConnectionTrafficSecrets as Secrets, SupportedCipherSuite};

/// What the kernel can do with the connections of TLS listeners.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KernelTls {
    /// Nothing: rustls encrypts. The module `tls` is missing, or does not know all ciphers.
    Missing,
    /// Encrypt with the key of the handshake (Linux before 6.14).
    FixedKey,
    /// Encrypt, and change the key when the client asks for it.
    NewKeys,
}

static SUPPORT: LazyLock<KernelTls> = LazyLock::new(|| {
    probe().unwrap_or_else(|error| {
        ottla_runtime::debug!(%error, "the kernel does not encrypt TLS records");
        KernelTls::Missing
    })
});

impl KernelTls {
    /// What this machine's kernel can do. Only the first call asks it.
    pub fn for_this_machine() -> Self {
        *SUPPORT
    }

    /// Tell the operator who encrypts, and what would be faster.
    pub fn log(self) {
        match self {
            Self::Missing if platform::is_portable() => {
                ottla_runtime::info!("TLS: the broker encrypts")
            }
            Self::Missing => ottla_runtime::info!(
                "TLS: the broker encrypts; if the kernel has the module `tls` (modprobe tls), stored records are sent \
                 without copies"
            ),
            Self::FixedKey => ottla_runtime::info!(
                "TLS: the kernel encrypts; clients that ask for a new key have to connect again (before Linux 6.14)"
            ),
            Self::NewKeys => ottla_runtime::info!("TLS: the kernel encrypts"),
        }
    }

    /// Whether it encrypts at all.
    pub(crate) fn encrypts(self) -> bool {
        self != Self::Missing
    }

    /// Whether a connection can get another key than that of its handshake.
    pub(crate) fn changes_keys(self) -> bool {
        self == Self::NewKeys
    }
}

/// Set a key for each cipher on a connection to ourselves: a kernel may know TLS, but not every cipher.
fn probe() -> io::Result<KernelTls> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let mut support = KernelTls::Missing;
    for (suite, secrets) in ciphers() {
        let socket = TcpStream::connect(address)?;
        let (socket, platform) = (socket.as_fd(), platform::current());
        platform.enable_tls(socket)?;
        platform.set_tls_key(socket, suite, 0, &secrets)?;
        support = match platform.set_tls_key(socket, suite, 0, &secrets) {
            Ok(()) => KernelTls::NewKeys,
            Err(_) => KernelTls::FixedKey,
        };
    }
    Ok(support)
}

/// Every kernel that knows AES-256-GCM knows AES-128-GCM.
fn ciphers() -> [(SupportedCipherSuite, Secrets); 2] {
    let iv = || Iv::from([0; 12]);
    let key = || AeadKey::from([0; 32]);
    [
        (
            TLS13_AES_256_GCM_SHA384,
            Secrets::Aes256Gcm {
                key: key(),
                iv: iv(),
            },
        ),
        (
            TLS13_CHACHA20_POLY1305_SHA256,
            Secrets::Chacha20Poly1305 {
                key: key(),
                iv: iv(),
            },
        ),
    ]
}
