//! Whoever cannot read a log makes its segment suspect (`damage.rs`). A fetch also logs why: its client gets only an
//! error code, and most clients retry without a word.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::Offset;
use ottla_storage::error::ReadError;
use ottla_storage::scrub::segment_in;

use crate::role::Role;
use crate::{Partition, error_code};

impl Partition {
    /// The error code for a fetch at `offset` that has failed. Damage and errors of the disk are reported and logged.
    pub fn report_read_failure(&self, offset: Offset, error: &ReadError) -> ResponseError {
        if self.report_damage(offset, error)
            && let Some(suppressed) = self.read_failures.pass(self.context().wall_time())
        {
            ottla_runtime::error!(partition = %self.id, %offset, %error, suppressed, "cannot read the log for a fetch");
        }
        error_code::for_read_error(error)
    }

    /// A read at `offset` has failed. True if that may be damage, which makes the segment suspect.
    pub fn report_damage(&self, offset: Offset, error: &ReadError) -> bool {
        // The files of a replica that was just deleted are missing on purpose.
        let is_expected = matches!(error, ReadError::OffsetOutOfRange { .. })
            || self.assignment().role == Role::None;
        if !is_expected {
            self.suspect(segment_in(error).unwrap_or(offset));
        }
        !is_expected
    }
}
