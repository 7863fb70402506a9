//! Tests of a group shard on virtual time: requests in, responses out, without sockets or real waiting.

mod bad_input;
mod classic;
mod cluster;
mod consumer;
mod consumer_client;
mod consumer_simulation;
mod costs;
mod delayed_requests;
mod expiration;
mod harness;
mod limits;
mod migration;
mod migration_simulation;
mod mixed_client;
mod offsets;
mod outdated_offsets;
mod rebalances;
mod requests;
mod share;
mod share_simulation;
mod simulation;
mod static_members;
mod streams;
mod streams_client;
mod streams_simulation;
mod transactional_offsets;
