//! Whether a broker's refusal of a token may pass.
//!
//! After the provider has begun to sign with a new key, a broker refuses valid tokens until it has fetched that key. So a
//! client that has logged in before goes on trying for a while.

use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;
use tokio::time::Instant;

/// Longer than a broker puts off the fetch of its keys, and shorter than commands go on trying.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The logins of all connections with the same settings.
#[derive(Debug, Default)]
pub(super) struct TokenRefusals(Mutex<State>);

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    NeverAccepted,
    Accepted,
    RefusedSince(Instant),
}

impl TokenRefusals {
    pub(super) fn note_accepted(&self) {
        *lock(&self.0) = State::Accepted;
    }

    /// Returns whether another attempt may succeed.
    pub(super) fn note_refused(&self, now: Instant) -> bool {
        let mut state = lock(&self.0);
        match *state {
            State::NeverAccepted => false,
            State::Accepted => {
                *state = State::RefusedSince(now);
                true
            }
            State::RefusedSince(first) => now < first + TIMEOUT,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_was_accepted_tries_again_and_not_for_ever() {
        let refusals = TokenRefusals::default();
        let mut now = Instant::now();
        assert!(!refusals.note_refused(now));
        for _ in 0..2 {
            refusals.note_accepted();
            now += 10 * TIMEOUT;
            let times = [now, now + TIMEOUT / 2, now + TIMEOUT];
            assert_eq!(
                times.map(|at| refusals.note_refused(at)),
                [true, true, false]
            );
        }
    }
}
