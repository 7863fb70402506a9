//! Why a request fails.

use std::io;
use std::sync::Arc;

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a request has no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// There is no connection to the server, or no tunnel through the proxy.
    #[error("cannot connect: {0}")]
    Connect(String),
    /// The TLS handshake failed. The error of rustls is inside.
    #[error("the TLS handshake failed: {0}")]
    Tls(Arc<io::Error>),
    /// The response broke off, is too large, or is not HTTP.
    #[error("no valid answer: {0}")]
    Response(String),
}

impl From<hyper_util::client::legacy::Error> for Error {
    fn from(error: hyper_util::client::legacy::Error) -> Self {
        match causes(&error).find_map(|cause| cause.downcast_ref::<Self>()) {
            Some(own) => own.clone(),
            None => Self::Response(root_cause(&error)),
        }
    }
}

fn causes<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

/// The message of the innermost cause, which says most.
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}
