//! What a node serves over HTTP: metrics, health checks, the status pages, the console and the schema registry.
//!
//! | Module | Content |
//! |---|---|
//! | `listener` | the HTTP listener, with the pages' style sheet and script |
//! | `status_page` | the pages that show the cluster |
//! | `console` | the forms that change it, by running commands as the console's user |
//! | `schema_registry` | the registry's listener, and the reading and writing of `_schemas`; `ottla-schema` decides each request |
//! | `host` | what the pages need of the Kafka listeners and the commands; `ottla-broker` provides it |
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Who may see what? | `listener/routes.rs` has the table of paths, and `listener/access.rs` the rule; in the console, `status_page/console_user.rs` |
//! | How does one node show the whole cluster? | `status_page/cluster.rs` asks all brokers with OttlaStatus, `peers.rs` beside it decides how long to wait, and `reports.rs` merges the answers |
//! | Why do no two schemas get one id? | `conditional_append.rs` in `ottla-partition` refuses a change that was decided on an old state, and `schema_registry/service.rs` decides again. Each request reads an immutable copy of the state |

pub mod console;
pub mod host;
pub mod listener;
mod mount;
pub mod schema_registry;
pub mod status_page;
