//! The HTTP client, and AWS credentials.
//!
//! | Module | Content |
//! |---|---|
//! | [`aws`] | AWS credentials, and the transport under `object_store` |
//! | `client` | [`Client`] makes all other requests. The caller supplies the TLS settings, the proxy and the time limit |
//! | `proxy` | TCP connections for both, directly or through a [`Proxy`] |

pub mod aws;
mod client;
mod error;
mod proxy;
mod stream;

pub use client::{Client, read_body};
pub use error::Error;
pub use proxy::{Proxy, ProxyProtocol};
