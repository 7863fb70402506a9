//! The state of a cluster as KRaft records, the image that is built from them, and the controller that writes them.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | `cluster_health` | what is wrong with a cluster: the verdict of `ottla cluster status`, the status page and the metric of problems, over plain data |
//! | `metadata` | records, metadata log, image, controller, publisher; `voter` replicates the controller, and `controller_server.rs` is what brokers see of that |
//! | `planner` | where replicas and leaders should be: the plans of `ottla cluster rebalance` and its siblings, and of a controller that heals |
//! | `response_budget` | the maximum size of describe responses |
//!
//! # The controller
//!
//! The controller works in *rounds* (`metadata/round.rs`), one at a time: it decides on the waiting calls with an image
//! of its own, commits their records, and only then publishes and answers. A single node commits by syncing its log
//! (`metadata/embedded_controller.rs`), and has no Raft.
//!
//! A voter (`metadata/voter`) commits a round as one entry of Raft, which every voter applies to its metadata log and
//! its image. A new leader first *claims* the next epoch with an entry. Each entry names the epoch and offset that it
//! was decided on, and is skipped if the log has moved. The controller is a server of its own, with its own threads and
//! a `Broker` without partitions; its connections have the table `CONTROLLER_APIS`. A heartbeat counts from its arrival
//! (`controller/heartbeat_manager.rs`), so a slow round fences nobody. The request in an envelope runs through its
//! usual handler, with the principal of the client. The node's own broker calls the active controller like any other,
//! and takes its images from the voter (`cluster/local_reader.rs`). While that voter gets no entries, the broker
//! fetches the metadata from the active controller into memory (`cluster/detour.rs`).
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When may a broker shut down? | `metadata/controller/broker_heartbeat.rs` |
//! | Where do the replicas of a new partition go? | `metadata/controller/striped_replica_placer.rs` |
//! | When does the controller move replicas by itself? | `metadata/healing.rs` |
//! | Which leader does a voter name to brokers? | `metadata/voter/leadership.rs` |
//! | When does a leader doubt that it still leads? | `metadata/lease.rs` |
//! | When is a cluster healthy? | `assess` in `cluster_health.rs`; `causes.rs` beside it sorts the findings by cause, and `impact.rs` says whether clients are affected |

pub mod api_error;
pub mod restore;
pub mod expired_records;
pub mod response_budget;
pub mod features;
pub mod batch_file;
pub mod broker_epoch;
pub mod cache;
pub mod changes;
pub mod controller_client;
pub mod deleted_topic;
pub mod delta;
pub mod dump;
pub mod error;
pub mod format;
pub mod group_acls;
pub mod image;
pub mod incarnation;
pub mod internal_topic;
pub mod kafka_release;
pub mod lease;
pub mod loader;
pub mod metadata_publisher;
pub mod producer_id_manager;
pub mod quorum;
pub mod quorum_state;
pub mod raft_batch;
pub mod random_id;
pub mod record;
pub mod replication_settings;
pub mod schema_topic;
pub mod service;
pub mod snapshot;
pub mod tier_metadata;
pub mod topic_validation;

