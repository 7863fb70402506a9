//! Consumer, share and streams groups, and transactions.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | `share` | the partitions that share groups read: which member works on which records, and the members' sessions |
//! | `coordinator` | groups, transactions, and the progress of share groups: shards without I/O (decide, append, replay, respond); `runtime.rs` runs them |
//!
//! # A share fetch
//!
//! `handlers/share_fetch.rs` in `crates/broker` continues the member's session and applies its acknowledgements.
//! `share/delayed_share_fetch.rs` then asks each `SharePartition` where records may be available, finds the batches in
//! the log, and acquires records in them; only batches with acquired records are sent, like those of a Fetch. An append
//! wakes one waiting member, which wakes the next one when it has its records. All changes of a share partition but
//! acquisitions are written by the share coordinator, one write at a time, before they are answered. Records that the
//! group gives up stay in its state until `share/dead_letter_queue.rs` has written their dead letters.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Which record does a member of a share group get? | `SharePartition::acquire` in `share/share_partition/acquisition.rs` |
//! | When is a group refused? | `coordinator/group/memory.rs` reserves what each kind of group estimates in its `footprint.rs` |
//! | When does an open transaction time out? | `coordinator/transaction/timeout.rs` |
//! | What do consumer, share and streams groups have in common? | `coordinator/group/modern_group.rs` |
//! | Why does a heartbeat cost the same in a group of any size? | `ModernGroup::set_member` updates counts, a draft shares the maps of its group (`coordinator/group/shared_map.rs`), and `topics_cache.rs` beside it keeps what depends on topics |
//! | Where does the lag of a group come from? | `coordinator/group/lag.rs`; `lag/leaders.rs` beside it asks other brokers, and `lag/remote_lags.rs` keeps their answers |
//! | Which topics does a regular expression match? | `coordinator/group/consumer/subscription.rs`; the handler sends the client's permissions along as a `TopicAccess` |
//! | Which offset commits are accepted? | `coordinator/group/offset_commit.rs` |

pub mod share_partition;
pub mod group;
pub mod internal_topic;
pub mod loader;
pub mod record;
pub mod runtime;
pub mod shard;
pub mod share;
pub mod share_progress;
pub mod topic_client;
pub mod transaction;
