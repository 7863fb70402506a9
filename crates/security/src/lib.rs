//! Who may connect, and what they may do: TLS, SASL, principals and ACLs. The HTTP client is here as well, because
//! logins with OAuth need it.

pub mod authorizer;
pub mod http_get;
mod java_regex;
pub mod principal;
pub mod sasl;
pub mod tls;

pub use authorizer::{Authorizer, Decision, Operation, Resource, ResourceType, Subject};
pub use principal::Principal;
