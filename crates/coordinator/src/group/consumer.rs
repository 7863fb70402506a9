//! The consumer group protocol (KIP-848): members send heartbeats, and the coordinator assigns partitions.
//!
//! Each change of members, subscriptions or topics bumps the group epoch, for which a new target assignment is
//! computed. Members are then reconciled with the target step by step through their heartbeats. All of this state is in
//! the log: a request is decided on a draft copy of the group, and replaying the resulting records makes the same
//! changes to the group itself.

mod classic_member;
mod counts;
mod current_assignment;
mod downgrade;
mod draft;
mod footprint;
mod group;
mod group_footprint;
mod heartbeat;
mod member;
mod regex;
mod removal;
mod subscription;
mod target_assignment;
mod upgrade;

pub(super) use downgrade::Downgrading;
pub(super) use group::ConsumerGroup;
pub(super) use heartbeat::check;
