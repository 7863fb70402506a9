//! Replication from other brokers: fetches the records of partitions that this broker follows, and asks the controller for
//! changes of the ISR of those that it leads.
//!
//! The partitions decide what they need, and say so in [`ReplicaEvent`](ottla_partition::replication::ReplicaEvent)s.
//! [`Fetcher`](fetcher::Fetcher) and [`AlterPartitionManager`](alter_partition_manager::AlterPartitionManager) turn these
//! into requests and handle the responses, without any I/O of their own but that of the logs. The tests run whole clusters
//! of them in a simulation.

mod alter_partition_manager;
pub(crate) mod fetch_session_handler;
mod fetcher;
pub mod fetcher_manager;
mod fetcher_task;
pub mod health_exchange;
pub mod removed_replicas;
pub mod repair;
mod sync_timeout;

#[cfg(test)]
pub(crate) mod tests;
mod tier_state;
