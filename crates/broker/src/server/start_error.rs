//! Errors at startup.

use std::io;

use ottla_config::Endpoint;
use ottla_metadata::error::MetadataError;
use ottla_replication::cluster::JoinError;
use ottla_security::sasl::oauthbearer::JwksError;
use ottla_security::tls::SslError;

use super::data_dirs::DataDirError;

/// Why the broker cannot start. The messages say how to fix it.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The metadata log is invalid.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// The metadata log cannot be opened.
    #[error("{0}")]
    MetadataLog(Box<dyn std::error::Error + Send + Sync>),
    /// The broker cannot join its cluster.
    #[error(transparent)]
    Cluster(#[from] JoinError),
    /// A listener cannot be bound.
    #[error("cannot listen on {endpoint} ({name}): {error}{}", hint(.error))]
    Listen {
        /// The name of the listener.
        name: String,
        /// The configured address.
        endpoint: Endpoint,
        /// The reason.
        error: io::Error,
    },
    /// The TLS configuration of a listener is invalid.
    #[error("listener {name}: {error}")]
    Ssl {
        /// The name of the listener.
        name: String,
        /// The reason.
        error: SslError,
    },
    /// The signing keys for OAUTHBEARER cannot be used.
    #[error("listener {name}: sasl.oauthbearer.jwks.endpoint.url: {error}")]
    SigningKeys {
        /// The name of the listener.
        name: String,
        /// The reason.
        error: JwksError,
    },
    /// An error from the operating system.
    #[error(transparent)]
    Io(#[from] io::Error),
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "; another process uses this port: stop it, or choose another port with --port or in listeners"
        }
        io::ErrorKind::AddrNotAvailable => "; this machine does not have this address",
        io::ErrorKind::PermissionDenied => "; ports below 1024 require privileges",
        _ => "",
    }
}
