//! How often a request is repeated after an error that may pass, such as `SlowDown`.
//!
//! A broker gives up within seconds, because its next turn or the next fetch tries again. A command has no next turn, so it
//! goes on for about two minutes. But it does not wait that long for an address that it has never reached.
//!
//! `object_store` does the retrying. It decides by the status, whereas the standard mode of the AWS SDKs also looks at the
//! error code, so [`is_transient`] adds those codes.

use std::collections::HashMap;
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use hyper::http::uri::Authority;
use hyper::{StatusCode, Uri};
use object_store::client::{HttpError, HttpErrorKind};
use object_store::{BackoffConfig, RetryConfig};
use ottla_storage::lock::lock;

/// The library repeats no request whose first attempt began longer ago than this. On a slow link one attempt takes
/// minutes, so only the number of attempts is meant to be a limit. `transport.rs` ends a request that makes no progress.
const BUDGET: Duration = Duration::from_secs(60 * 60);
/// A command takes an address for wrong if this many attempts to connect fail, and none has ever worked.
const FIRST_ATTEMPTS: u32 = 3;
/// The number of addresses that are remembered. There are only those of the store, of its keys, and of redirects.
const MAX_ADDRESSES: usize = 16;

/// A command gives up a request that has timed out this often in a row: after two minutes, with the default timeout.
const SILENT_ATTEMPTS: u32 = 4;
/// The number of timed-out requests that are remembered; more than a command has in flight.
const MAX_SILENT_REQUESTS: usize = 256;
/// The codes that the standard mode of the AWS SDKs retries under any status, and those for which S3 asks to try again.
const TRANSIENT_CODES: [&str; 23] = [
    "BandwidthLimitExceeded",
    "ConditionalRequestConflict",
    "EC2ThrottledException",
    "IDPCommunicationError",
    "InternalError",
    "KMS.KMSInternalException",
    "KMS.ThrottlingException",
    "LimitExceededException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "ServiceUnavailable",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "TransactionInProgressException",
];

/// Whether a request should be repeated after an error with this status and code.
pub fn is_transient(status: StatusCode, code: &str) -> bool {
    status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED
        || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status)
        || TRANSIENT_CODES.contains(&code)
}

/// An error after which the library repeats the request, whatever its method.
pub fn retried(status: StatusCode, reason: &str) -> HttpError {
    let error = io::Error::other(format!("status {status}: {reason}"));
    HttpError::new(HttpErrorKind::Request, error)
}

/// A request is signed only once, so all its pauses together must stay below the 15 minutes for which that is valid.
pub(super) fn config(is_for_command: bool) -> RetryConfig {
    let (max_retries, least_pause_ms, most_pause_ms) = if is_for_command {
        (40, 500, 5000)
    } else {
        (4, 50, 2000)
    };
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(least_pause_ms),
            max_backoff: Duration::from_millis(most_pause_ms),
            base: 3.0,
        },
        max_retries,
        retry_timeout: BUDGET,
    }
}

/// What a command knows about the attempts that got no answer.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    /// For each address that it has tried, its failed attempts to connect; `None` once one has worked.
    addresses: Mutex<HashMap<Option<Authority>, Option<u32>>>,
    /// How often each request has timed out in a row.
    timeouts: Mutex<HashMap<Uri, u32>>,
}

impl Contacts {
    /// Note that a request has timed out. True if it should be repeated.
    pub(super) fn note_timeout(&self, to: &Uri) -> bool {
        let mut timeouts = lock(&self.timeouts);
        if timeouts.len() > MAX_SILENT_REQUESTS {
            timeouts.clear();
        }
        let count = timeouts.entry(to.clone()).or_default();
        *count += 1;
        *count < SILENT_ATTEMPTS
    }

    /// Note an attempt to connect. True if the address seems to be wrong.
    pub(super) fn note(&self, to: &Uri, has_connected: bool) -> bool {
        lock(&self.timeouts).remove(to);
        let mut known = lock(&self.addresses);
        if known.len() > MAX_ADDRESSES {
            known.clear();
        }
        let failures = known.entry(to.authority().cloned()).or_insert(Some(0));
        *failures = failures.filter(|_| !has_connected).map(|it| it + 1);
        *failures >= Some(FIRST_ATTEMPTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_that_was_never_reached_is_given_up_early() {
        let contacts = Contacts::default();
        let store = Uri::from_static("http://store.test/a");
        let wrong = Uri::from_static("http://wrong.test/a");
        assert!(!contacts.note(&store, true));
        let fail = |to| [(); 4].map(|()| contacts.note(to, false));
        assert_eq!(fail(&store), [false; 4]);
        assert_eq!(fail(&wrong), [false, false, true, true]);
    }
}
