//! A limit on the bytes per second to or from the store (KIP-956). A transfer may start when the earlier ones are paid
//! for.

use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;

/// The limit of one direction.
#[derive(Debug)]
pub(crate) struct Throttle(Mutex<State>);

#[derive(Debug)]
struct State {
    bytes_per_second: u64,
    paid_at: Duration,
}

impl Throttle {
    /// Without a limit.
    pub(crate) fn new() -> Self {
        Self(Mutex::new(State {
            bytes_per_second: u64::MAX,
            paid_at: Duration::ZERO,
        }))
    }

    /// Change the limit. Debts under the old one are forgiven.
    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        let mut state = lock(&self.0);
        if state.bytes_per_second != bytes_per_second {
            (state.bytes_per_second, state.paid_at) = (bytes_per_second, Duration::ZERO);
        }
    }

    /// Start a transfer of `bytes`, or return how long it has to wait.
    pub(crate) fn take(&self, bytes: u64, now: Duration) -> Result<(), Duration> {
        let mut state = lock(&self.0);
        if state.paid_at > now {
            return Err(state.paid_at - now);
        }
        let micros = bytes.saturating_mul(1_000_000) / state.bytes_per_second.max(1);
        state.paid_at = now + Duration::from_micros(micros);
        Ok(())
    }
}
