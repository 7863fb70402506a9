//! TLS for listeners, with Apache Kafka's `ssl.*` keys.
//!
//! `store.rs` reads keystores and truststores, `engine.rs` makes a configuration for rustls of them, and `context.rs` holds
//! it for a listener and replaces it when files or configs change, by the rules of `renewal.rs`.
//! `trust_manager.rs` decides whose certificates are accepted.

mod certificate;
mod cipher_suite;
mod client;
mod client_auth;
mod context;
mod contexts;
mod distinguished_name;
mod engine;
mod node_trust;
mod peer;
mod principal_mapper;
mod renewal;
mod server_auth;
mod store;
mod store_change;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
mod trial;
mod trust_manager;

pub use cipher_suite::ProtocolError;
pub use client::ClientTls;
pub use context::{PrincipalError, SslContext};
pub use contexts::SslContexts;
pub use engine::SslError;
pub use principal_mapper::{NoMatchingRule, PrincipalMapper, RuleError};
pub(in crate::security) use server_auth::server_verifier;
pub use store::pem::PemError;
pub(in crate::security) use store::truststore;
pub use store::{Budget, KeyEntry, KeyStore, KeyStoreError, StoreError};
#[doc(hidden)]
pub use store_change::check_store_change;
pub use trial::TrialCertificates;
pub use trust_manager::{Reason, Refusal, TrustManager};
