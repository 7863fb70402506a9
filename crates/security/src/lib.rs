//! Who a client is, and what it may do: TLS, SASL, principals and ACLs.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Whose certificate is accepted? | `tls/trust_manager.rs`, for listeners and for the connections that Ottla makes. Only the client for S3 and AWS credentials, in `ottla-http`, uses webpki instead |
//! | Which denials for groups apply to a client? | `authorizer/unknown_groups.rs` if its groups are unknown, and otherwise `principal.rs` |
//! | Which logins end when a user is removed? | `sasl/revocable.rs` |
//! | With which TLS and proxy settings does a login with OAuth make requests? | `http_get.rs` |

pub mod authorizer;
pub mod http_get;
mod java_regex;
mod principal;
pub mod sasl;
pub mod tls;

pub use authorizer::{Authorizer, Decision, Operation, Resource, ResourceType, Subject};
pub use principal::Principal;
