//! An answer of a store that repeating the request would not change. Decisions use its status and its code, and never the
//! text of an error, which also has the key of the object.

use std::error::Error;

use hyper::StatusCode;

/// The errors of Amazon and of MinIO for an upload without a checksum to a bucket with Object Lock.
const WITHOUT_CHECKSUM: [&str; 2] = ["InvalidRequest", "MissingContentMD5"];

#[derive(Clone, Debug, thiserror::Error)]
#[error("status {status}: {text}")]
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    /// Such as `NoSuchKey`.
    pub(super) code: String,
    /// The code with a hint.
    pub(super) text: String,
}

impl Refusal {
    /// The refusal that has caused an error of the library.
    pub(super) fn from_error(error: &object_store::Error) -> Option<&Self> {
        let first: &(dyn Error + 'static) = error;
        let mut causes = std::iter::successors(Some(first), |error| (*error).source());
        causes.find_map(|cause| cause.downcast_ref())
    }

    pub(super) fn is_missing_key(&self) -> bool {
        self.status == StatusCode::NOT_FOUND && self.code == "NoSuchKey"
    }

    pub(super) fn asks_for_checksum(&self) -> bool {
        WITHOUT_CHECKSUM.contains(&self.code.as_str())
    }

    /// Whether the store may just not take this kind of request.
    pub(super) fn may_be_unsupported(&self) -> bool {
        (400..410).contains(&self.status.as_u16()) || self.status == StatusCode::NOT_IMPLEMENTED
    }
}
