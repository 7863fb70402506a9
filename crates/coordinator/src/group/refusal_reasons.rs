//! Why the shards have just refused requests. The responses of the classic protocol have no field for a message, so the
//! reasons wait here until the broker records the error.

use std::collections::HashMap;
use std::sync::Mutex;

use ottla_protocol::ResponseError;
use ottla_storage::lock::lock;
use ottla_telemetry::memory_limit::shortened;

/// Maximum number of reasons that nobody has taken. Beyond it, they are all dropped.
const MAX_REASONS: usize = 1000;

/// A reason, and the advice if the usual one for its error does not fit.
pub(super) type Reason = (String, Option<&'static str>);

/// By group and error code.
#[derive(Debug, Default)]
pub(super) struct RefusalReasons(Mutex<HashMap<(String, i16), Reason>>);

impl RefusalReasons {
    pub(super) fn note(&self, group: &str, error: ResponseError, reason: String) {
        self.note_with_advice(group, error, (reason, None));
    }

    pub(super) fn note_with_advice(&self, group: &str, error: ResponseError, reason: Reason) {
        let mut all = lock(&self.0);
        if all.len() >= MAX_REASONS {
            all.clear();
        }
        all.insert((shortened(group).to_string(), error.code()), reason);
    }

    pub(super) fn take(&self, group: &str, error: ResponseError) -> Option<Reason> {
        lock(&self.0).remove(&(shortened(group).to_string(), error.code()))
    }
}
