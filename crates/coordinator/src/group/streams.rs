//! The streams group protocol (KIP-1071): members send heartbeats, and the coordinator assigns tasks.
//!
//! A member is a stream thread of a Kafka Streams application. It sends the topology of the application when it joins;
//! the coordinator checks the topics, has internal ones created, and assigns the tasks of each subtopology: active ones,
//! and standby copies of their state. As in consumer groups, each change bumps the group epoch, for which a new target
//! assignment is computed, and members are reconciled with it step by step.
//!
//! If the group is configured for it, a task with state moves only after a warm-up task has copied that state.

mod assignor;
mod current_assignment;
mod describe;
mod draft;
mod endpoint;
mod footprint;
mod group;
mod group_footprint;
mod heartbeat;
mod member;
mod missed_tasks;
mod reported_offsets;
mod status;
mod tasks;
mod topology;
mod warmup;
mod warmup_state;

pub(super) use group::StreamsGroup;
pub(super) use heartbeat::{check, error_response};

/// The name of the task assignor.
const ASSIGNOR: &str = "sticky";
