//! Limits the size of responses that describe groups, configs, ACLs and other resources. Fetch responses have their own
//! limits (`handlers/fetch/max_bytes.rs`).
//!
//! Some requests name entities whose description is thousands of times longer than their name, and can name the same
//! one repeatedly: a 4 KiB request could ask for a gigabyte of group members. The code that builds such a response
//! therefore charges every element to a [`ResponseBudget`]. The first element that exceeds the budget, and every later
//! one, is replaced by an error.

use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::Encodable;

/// Maximum size of such a response: the most that librdkafka accepts by default (`receive.message.max.bytes`).
pub const MAX_RESPONSE_BYTES: usize = 100_000_000;

/// The error message, where the response has a field for one.
pub const TOO_LARGE: &str =
    "The response would exceed 100 MB: request fewer resources at a time, and each of them once.";

/// The number of bytes that may still be added to a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseBudget(usize);

impl Default for ResponseBudget {
    fn default() -> Self {
        Self(MAX_RESPONSE_BYTES)
    }
}

impl ResponseBudget {
    /// Build an element and charge its size, unless the budget is exhausted.
    ///
    /// # Errors
    /// INVALID_REQUEST when the budget is exhausted; every later call then fails as well.
    pub fn put<T: Encodable>(
        &mut self,
        version: i16,
        make: impl FnOnce() -> T,
    ) -> Result<T, ResponseError> {
        self.take(0)?;
        let element = make();
        self.take(size_of(&element, version)).map(|()| element)
    }

    /// Charge a part that is already in the response.
    pub fn spend(&mut self, part: &impl Encodable, version: i16) {
        // The part stays in the response; if it exhausts the budget, later elements are refused.
        let _ = self.take(size_of(part, version));
    }

    /// Charge `bytes`.
    ///
    /// # Errors
    /// INVALID_REQUEST when the budget is exhausted; every later call then fails as well.
    pub fn take(&mut self, bytes: usize) -> Result<(), ResponseError> {
        self.0 = self.0.saturating_sub(bytes);
        match self.0 {
            0 => Err(ResponseError::InvalidRequest),
            _ => Ok(()),
        }
    }
}

fn size_of(part: &impl Encodable, version: i16) -> usize {
    // An element that cannot be encoded makes the encoding of the response fail later.
    part.compute_size(version).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::kafka_protocol::protocol::StrBytes;
    use ottla_protocol::messages::describe_groups_response::DescribedGroup;

    use super::*;

    fn group(bytes: usize) -> DescribedGroup {
        let state = StrBytes::from_string("x".repeat(bytes));
        DescribedGroup::default().with_group_state(state)
    }

    #[test]
    fn elements_over_budget_are_not_built_and_later_ones_are_refused() {
        let mut budget = ResponseBudget(1000);
        assert!(budget.put(6, || group(400)).is_ok());
        assert!(budget.put(6, || group(400)).is_ok());
        let refused = Err(ResponseError::InvalidRequest);
        assert_eq!(budget.put(6, || group(400)), refused);
        let never = || -> DescribedGroup { panic!("built although the budget is exhausted") };
        assert_eq!(budget.put(6, never), refused);
        assert!(budget.take(1).is_err());
    }
}
