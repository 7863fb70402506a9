//! What the comparisons of all formats share: the first difference with its place, and a limit on their work.

use std::collections::HashMap;
use std::fmt::{self, Display};

use crate::limits::{MAX_DEPTH, MAX_STEPS};

/// What is wrong, and where in a schema or a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    /// Names with a slash before each.
    path: String,
    reason: String,
}

/// Faults are copied and remembered, so the names that they quote are cut off.
const MAX_TEXT_BYTES: usize = 300;

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}

impl Fault {
    /// The same fault, seen from the type or value that contains the part `name`.
    pub(crate) fn within(self, name: &str) -> Self {
        let path = format!("/{}{}", shortened(name), shortened(&self.path));
        Self { path, ..self }
    }
}

impl From<&str> for Fault {
    fn from(reason: &str) -> Self {
        Self {
            path: String::new(),
            reason: shortened(reason).to_owned(),
        }
    }
}

impl From<String> for Fault {
    fn from(reason: String) -> Self {
        reason.as_str().into()
    }
}

impl Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.as_str() {
            "" => f.write_str(&self.reason),
            path => write!(f, "at {path}: {}", self.reason),
        }
    }
}

/// Fails with the reason unless the condition holds.
macro_rules! require {
    ($holds:expr, $($reason:tt)+) => {
        match $holds {
            true => {}
            false => return Err(format!($($reason)+).into()),
        }
    };
}
pub(crate) use require;

/// Whether a reader's schema reads the data of a writer's schema.
pub(crate) type Verdict = Result<(), Fault>;

/// The steps that a verdict counts as while it is remembered, so that the limit also bounds the memory.
const STEPS_TO_REMEMBER: usize = 20;

/// The work of one comparison.
#[derive(Default)]
pub(crate) struct Work {
    steps: usize,
    depth: usize,
    verdicts: HashMap<(usize, usize), Verdict>,
    /// The pairs that are being compared, and whether each has been assumed to be compatible meanwhile.
    open: HashMap<(usize, usize), bool>,
    /// The pairs that were found compatible, in that order.
    accepted: Vec<(usize, usize)>,
}

impl Work {
    pub(crate) fn spend(&mut self, steps: usize) -> Verdict {
        self.steps += steps;
        require!(!self.is_exhausted(), "the limit is reached");
        Ok(())
    }

    /// If so, the verdict means nothing.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.steps > MAX_STEPS
    }

    /// Compare on the next level, which takes `steps` of its own.
    pub(crate) fn deeper(
        &mut self,
        steps: usize,
        compare: &mut dyn FnMut(&mut Self) -> Verdict,
    ) -> Verdict {
        self.spend(if self.depth < MAX_DEPTH {
            steps
        } else {
            MAX_STEPS
        })?;
        self.depth += 1;
        let verdict = compare(self);
        self.depth -= 1;
        verdict
    }

    /// Compare a pair of types, unless that has been done. A pair that contains itself counts as compatible there.
    pub(crate) fn once(
        &mut self,
        pair: (usize, usize),
        compare: &mut dyn FnMut(&mut Self) -> Verdict,
    ) -> Verdict {
        self.spend(1)?;
        if let Some(verdict) = self.verdicts.get(&pair) {
            return verdict.clone();
        }
        if let Some(is_assumed) = self.open.get_mut(&pair) {
            *is_assumed = true;
            return Ok(());
        }
        self.open.insert(pair, false);
        let before = self.accepted.len();
        let verdict = self.deeper(STEPS_TO_REMEMBER, compare);
        let was_assumed = self.open.remove(&pair) == Some(true);
        if verdict.is_ok() {
            self.accepted.push(pair);
        } else if was_assumed {
            // These verdicts may rest on the wrong assumption.
            for pair in self.accepted.drain(before..) {
                self.verdicts.remove(&pair);
            }
        }
        self.verdicts.insert(pair, verdict.clone());
        verdict
    }
}
