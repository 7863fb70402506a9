//! How full the limits are that all clients share (`docs/limits.md`). Every limit has the same two series, so that one
//! alert covers them all.

use super::problem::{Kind, Problem, Subject};
use super::{Name, Page};

/// A limit is nearly reached above this share, percent.
const NEAR: usize = 80;

/// The state of one limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitUsage {
    /// What is in use.
    pub used: usize,
    /// The use from which on clients are refused or have to wait.
    pub capacity: usize,
}

impl LimitUsage {
    /// Adds the series of the limit called `limit`, whose name ends with `_bytes` unless it is a number of things.
    pub fn write(self, limit: &str, page: &mut Page) {
        self.write_with_refusal(limit, None, page);
    }

    /// As [`Self::write`]. `refusal` says what the limit has refused lately.
    pub fn write_with_refusal(self, limit: &str, refusal: Option<String>, page: &mut Page) {
        page.integer(Name::LimitUsed, &[limit], self.used as u64);
        page.integer(Name::LimitCapacity, &[limit], self.capacity as u64);
        page.limits.push(WrittenLimit {
            name: limit.to_owned(),
            usage: self,
            refusal,
        });
    }
}

/// A limit on a page of metrics.
#[derive(Debug)]
pub struct WrittenLimit {
    pub(super) name: String,
    pub(super) usage: LimitUsage,
    pub(super) refusal: Option<String>,
}

impl WrittenLimit {
    /// A request is refused if it does not fit, so a limit can refuse clients long before all of it is used.
    pub(super) fn problem(&self) -> Option<Problem> {
        let LimitUsage { used, capacity } = self.usage;
        let percent = used.saturating_mul(100).checked_div(capacity).unwrap_or(0);
        let (kind, state) = match percent {
            _ if self.refusal.is_some() => (Kind::LimitReached, "reached"),
            99.. => (Kind::LimitReached, "reached"),
            _ if percent > NEAR => (Kind::LimitNear, "nearly reached"),
            _ => return None,
        };
        let text = format!("the limit {} is {state}", self.name);
        let mut detail = format!("{used} of {capacity} are in use");
        if let Some(refusal) = &self.refusal {
            detail += &format!(". {}", refusal.trim_end_matches('.'));
        }
        Some(Problem::new(kind, Subject::Limit(self.name.clone()), text).with_detail(detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_reached_when_it_is_full_or_has_refused() {
        let kind = |used, capacity, refusal: Option<&str>| {
            let limit = WrittenLimit {
                name: "things".to_owned(),
                usage: LimitUsage { used, capacity },
                refusal: refusal.map(str::to_owned),
            };
            limit.problem().map(|it| it.kind)
        };
        assert_eq!([kind(80, 100, None), kind(0, 0, None)], [None, None]);
        assert_eq!(kind(81, 100, None), Some(Kind::LimitNear));
        assert_eq!(kind(100, 100, None), Some(Kind::LimitReached));
        assert_eq!(kind(0, 100, Some("No room.")), Some(Kind::LimitReached));
    }
}
