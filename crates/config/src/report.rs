//! The report on all configured keys, which `serve` logs and `ottla config check` prints.

use std::fmt;

use super::Origin;

/// The result for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// Works as in Apache Kafka.
    Applied,
    /// Accepted, but has no effect.
    NoEffect,
    /// Requests something that Ottla does not support.
    Unsupported,
    /// Not a key of any Kafka version.
    Unknown,
    /// Removed by Kafka 4.x.
    Removed,
    /// Works; the message is for information.
    Note,
    /// Works, but is probably not intended.
    Warning,
    /// The value is invalid.
    Invalid,
    /// Not supported, and unsafe to ignore.
    Unsafe,
}

impl Verdict {
    const fn text(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::NoEffect => "no effect",
            Self::Unsupported => "not supported",
            Self::Unknown => "unknown",
            Self::Removed => "removed",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Invalid => "invalid",
            Self::Unsafe => "unsafe",
        }
    }

    /// Whether the broker refuses to start. `strict` also rejects keys that would otherwise be ignored.
    pub const fn is_fatal(self, strict: bool) -> bool {
        match self {
            Self::Invalid | Self::Unsafe => true,
            Self::Unknown | Self::Removed | Self::Unsupported => strict,
            Self::Applied | Self::NoEffect | Self::Note | Self::Warning => false,
        }
    }
}

/// A key and its verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The key as written by the user.
    pub key: String,
    /// The source of the value; `None` for a finding about several keys.
    pub origin: Option<Origin>,
    /// The verdict.
    pub verdict: Verdict,
    /// Advice or explanation; may be empty.
    pub message: String,
}

impl Finding {
    /// A finding about several keys.
    pub(super) fn for_whole_config(verdict: Verdict, message: String) -> Self {
        Self {
            key: String::new(),
            origin: None,
            verdict,
            message,
        }
    }

    /// Whether one key probably does not do what was intended. An unknown key counts only if it resembles a known one,
    /// because it may be a stray line of a password.
    pub(super) fn is_doubtful(&self) -> bool {
        matches!(self.verdict, Verdict::Warning | Verdict::Unknown)
            && !self.key.is_empty()
            && !self.message.is_empty()
    }
}

/// `server.properties:12 log.retention.hour: unknown, did you mean log.retention.hours?`
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin} ")?;
        }
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        match (self.verdict, self.message.is_empty()) {
            (verdict, true) => f.write_str(verdict.text()),
            (Verdict::Invalid | Verdict::Note | Verdict::Warning, false) => {
                f.write_str(&self.message)
            }
            (verdict, false) => write!(f, "{}, {}", verdict.text(), self.message),
        }
    }
}

/// The findings for all keys, in the order in which they were read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// One finding per key, followed by those about several keys.
    pub findings: Vec<Finding>,
}

impl Report {
    /// The number of keys with this verdict.
    pub fn count(&self, verdict: Verdict) -> usize {
        self.findings
            .iter()
            .filter(|finding| finding.verdict == verdict)
            .count()
    }

    /// Findings that users should read: all except `Applied` and `NoEffect`.
    pub fn notable(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|finding| !matches!(finding.verdict, Verdict::Applied | Verdict::NoEffect))
    }

    /// Findings for keys that are accepted but have no effect.
    pub fn without_effect(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|finding| finding.verdict == Verdict::NoEffect)
    }

    /// Findings that keep the broker from starting.
    pub fn fatal(&self, strict: bool) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(move |finding| finding.verdict.is_fatal(strict))
    }

    /// `41 keys: 30 applied, 7 no effect, 3 not supported, 1 unknown`.
    pub fn summary(&self) -> String {
        use Verdict::{Applied, Invalid, NoEffect, Removed, Unknown, Unsafe, Unsupported};
        // Notes and warnings come in addition to the verdict on a key, so they are not counted.
        let is_key = |finding: &&Finding| {
            finding.origin.is_some() && !matches!(finding.verdict, Verdict::Note | Verdict::Warning)
        };
        let keys = self.findings.iter().filter(is_key).count();
        let parts: Vec<_> = [
            Applied,
            NoEffect,
            Unsupported,
            Removed,
            Unknown,
            Invalid,
            Unsafe,
        ]
        .into_iter()
        .map(|verdict| (self.count(verdict), verdict.text()))
        .filter(|(count, _)| *count > 0)
        .map(|(count, text)| format!("{count} {text}"))
        .collect();
        let plural = if keys == 1 { "key" } else { "keys" };
        if parts.is_empty() {
            format!("{keys} {plural}")
        } else {
            format!("{keys} {plural}: {}", parts.join(", "))
        }
    }
}
