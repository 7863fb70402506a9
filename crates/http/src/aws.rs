//! AWS credentials for tiered storage, backups and the IAM login of Amazon MSK, and the HTTP client that fetches them.
//!
//! [`credentials`] chooses a source from the environment, without I/O. The crate `object_store` speaks the protocols of
//! these sources, over a [`transport`] with the broker's TLS library.

pub mod access_keys;
mod agent;
mod connector;
pub mod credentials;
pub mod endpoints;
pub mod options;
pub mod retries;
pub mod transport;
