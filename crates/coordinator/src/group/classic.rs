//! The classic group protocol (KIP-62 and later): members join, the leader assigns partitions, and all members sync.
//!
//! The coordinator does not interpret assignments: eager and cooperative rebalancing are up to the members. The log
//! holds only the result of each rebalance, one record per generation. Joining members, parked requests and deadlines
//! are not persisted; clients re-establish them after a restart.

mod downgrade;
mod footprint;
mod group;
mod group_footprint;
mod heartbeat;
mod join;
mod leave;
mod member;
mod members;
mod rebalance;
mod session_timeout;
mod state;
mod static_membership;
mod sync;
mod topic_names;
mod topic_watch;
mod upgrade;

pub(super) use downgrade::MemberProtocols;
pub(super) use group::ClassicGroup;
pub(super) use join::error_response as join_error_response;
pub(super) use session_timeout::check_session_timeout;
pub(super) use sync::error_response as sync_error_response;
