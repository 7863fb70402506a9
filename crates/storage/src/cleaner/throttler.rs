//! Throttles and cancels a cleaning run.

use super::error::CleanError;

/// Called with the number of bytes read or written. It may block to throttle the run, and returns an error to cancel
/// it.
pub(crate) type Pace<'a> = &'a dyn Fn(u64) -> Result<(), CleanError>;
