//! TBD

pub mod decisions;
pub mod server;
pub mod embedded;
pub mod voter;
pub mod raft_log;
pub mod healing;
pub mod round;
pub mod size_limit;
pub mod record_log;
pub mod offline;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod planner;

