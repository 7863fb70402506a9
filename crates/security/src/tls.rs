//! TLS for listeners, with Apache Kafka's `ssl.*` keys.
//!
//! `store.rs` reads keystores and truststores, `engine.rs` makes a configuration for rustls of them, and `context.rs` holds
//! it for a listener. When files or configs change (`renewal.rs`), `ssl_factory.rs` tries the new stores in all their
//! roles (`roles.rs`), and replaces the old ones if they work.
//! `trust_manager.rs` decides whose certificates are accepted.

mod certificate;
mod cipher_suite;
mod client;
mod client_auth;
mod context;
mod contexts;
mod der;
mod distinguished_name;
mod engine;
mod key_manager;
mod node_claim;
mod peer;
mod principal_mapper;
mod renewal;
mod roles;
mod server_auth;
mod ssl_error;
mod ssl_factory;
mod store;
mod store_change;
mod stores;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod trial;
mod trust_manager;

pub use cipher_suite::ProtocolError;
pub use client::ClientTls;
pub use context::{PrincipalError, SslContext};
pub use contexts::SslContexts;
pub use node_claim::NodeClaim;
pub use principal_mapper::{NoMatchingRule, PrincipalMapper, RuleError};
pub use roles::is_between_nodes;
pub(crate) use server_auth::server_verifier;
pub use ssl_error::SslError;
pub use ssl_factory::OtherNodes;
pub use store::pem::PemError;
pub(crate) use store::truststore;
pub use store::{Budget, KeyEntry, KeyStore, KeyStoreError, StoreError};
pub use store_change::check_store_change;
pub use trial::TrialCertificates;
pub use trust_manager::{Reason, Refusal, TrustManager};
