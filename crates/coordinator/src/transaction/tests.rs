//! Tests of a transaction shard with a log, in-memory partitions and a manual clock.

mod records;
mod restore;
mod simulation;
mod transitions;
mod verification;
mod world;
