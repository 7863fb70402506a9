//! The broker as a whole: its network, its handlers and the command `ottla`.
//!
//! Its Rust interface can change in any release. These modules are the entry points:
//!
//! | To | Use |
//! |---|---|
//! | run the `ottla` command | [`cli`] |
//! | run a broker inside your own program | [`server`], with [`config`], [`clock`], [`shutdown`] and [`telemetry`] |
//! | talk to a cluster | [`client`] |
//! | read a broker's metadata | [`metadata`] |
//! | check certificates, logins and ACLs | [`security`] |
//!
//! Several modules come from the crates that `ARCHITECTURE.md` lists. This crate has these itself, the highest layer
//! first:
//!
//! | Module | Content |
//! |---|---|
//! | `cli` | the commands that start a node or open its data directories; `ottla-cli` has all others |
//! | `server` | starts the parts of a broker in order and stops them in reverse order; `startup.rs` has the steps, `voter.rs` those of the controller of a voter |
//! | `status_page` | the status pages of the HTTP listener: this broker's report with the history of the last minutes, its merge with the reports of the other brokers, the records of topics, and the console |
//! | `schema_registry` | the listener of the schema registry, and the reading and writing of the topic `_schemas` |
//! | `network` | accepts connections, reads frames, sends responses in order |
//! | `handlers` | one file per API or small family of APIs, and the tables of all APIs; `controller_apis` has those of the controller listeners |
//! | `housekeeping` | periodic jobs: retention, compaction, checkpoints, flushes, tiered storage, and those of a controller |
//! | `faults` | the faults on demand of `--ephemeral --faults` |
//! | `broker` | the state that all handlers share |
//! | `client_usage` | what each client writes and reads, and why it is refused or throttled |
//! | `request` | the context of a request, and what a handler returns |
//! | `banner`, `preflight` | startup messages, and checks of the data directories before the start |
//! | `supervisor` | notifications to systemd |
//!
//! # Adding an API
//!
//! Describe its request in `protocol/guard/shapes`, or declare its messages in `protocol/declared` if `kafka-protocol`
//! lacks them, implement `Handler` in a new file under `handlers/`, and add it to `APIS`, or for the controller
//! listeners to `CONTROLLER_APIS`. The file contains everything specific to the API: name, versions, which error codes
//! are counted, where the throttle time goes, and which permissions the client needs. An API that only Ottla's brokers
//! and commands send goes into `OWN_APIS`, of which ApiVersions tells no other client.
//!
//! # Connections
//!
//! `ARCHITECTURE.md` describes the three ways in which a connection runs, and what it may block on. A connection whose
//! next request is always ready gives way to the others after each 64 KiB of requests (`Connection::serve_requests`).
//!
//! A client that exceeds its quota receives its response immediately, with `throttle_time_ms`. The connection is muted
//! for that time (`Connection::stay_muted`), because not all clients respect it. Handlers record usage and raise
//! `RequestContext::throttle`; the longest throttle time of all quotas applies.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | How many bytes does a fetch return? | `handlers/fetch/max_bytes.rs` |
//! | When may Kubernetes stop the next node? | `server/catch_up.rs` |
//! | What keeps single nodes from becoming several clusters by accident? | `config/siblings.rs` has the signs, and `server/siblings.rs` acts on them |
//! | Who may see what on the status page? | `telemetry/http/access.rs`; in the console, `status_page/visitor.rs` |
//! | Who counts what a client does? | `client_usage/handles.rs` counts bytes, and `client_usage/streaks.rs` decides which refusals are lasting |
//! | How does a test make a broker fail? | `cli/local_cluster.rs` owns the nodes and the rules; each node asks it in `faults.rs` |
//! | How does one node show the whole cluster? | `status_page/cluster.rs` asks all brokers with OttlaStatus, `peers.rs` decides how long to wait, and `reports.rs` merges the answers |

mod banner;
pub mod cli;
mod preflight;
pub mod server;
mod supervisor;













