//! The name of a subject, with its context: `orders-value`, or `:.test:orders-value` in the context `.test`.

use std::fmt;
use std::sync::Arc;

use crate::error::{Code, Error};
use crate::limits::MAX_SUBJECT_BYTES;

/// The context of subjects that name none.
pub(crate) const DEFAULT_CONTEXT: &str = ".";

/// The context whose config and mode all others inherit. It has no subjects.
const GLOBAL_CONTEXT: &str = ".__GLOBAL";

/// A subject. One without a name stands for its context, and the default one for the whole registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject(Arc<str>);

fn split(text: &str) -> Option<(&str, &str)> {
    let rest = text.strip_prefix(':').filter(|it| it.starts_with('.'))?;
    Some(rest.split_once(':').unwrap_or((rest, "")))
}

impl Subject {
    /// The subject with this name, which may have a context.
    pub fn new(text: &str) -> Self {
        Self::in_context(DEFAULT_CONTEXT, text)
    }

    /// The subject `text` in `context`, unless it names a context itself.
    pub fn in_context(context: &str, text: &str) -> Self {
        Self(match split(text).unwrap_or((context, text)) {
            (DEFAULT_CONTEXT, name) if split(name).is_none() => name.into(),
            (context, name) => format!(":{context}:{name}").into(),
        })
    }

    /// Its context, which begins with a dot.
    pub fn context(&self) -> &str {
        split(&self.0).map_or(DEFAULT_CONTEXT, |(context, _)| context)
    }

    /// The name without the context.
    pub fn name(&self) -> &str {
        split(&self.0).map_or(&self.0, |(_, name)| name)
    }

    /// The name with the context.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The topic whose ACLs govern it.
    pub fn topic(&self) -> &str {
        let name = self.name();
        name.strip_suffix("-key")
            .or(name.strip_suffix("-value"))
            .unwrap_or(name)
    }

    pub(crate) fn is_global(&self) -> bool {
        self.context() == GLOBAL_CONTEXT && self.name().is_empty()
    }

    /// Whether a lookup that finds nothing here goes on to the subjects of this name in other contexts.
    pub(crate) fn may_be_elsewhere(&self) -> bool {
        self.context() == DEFAULT_CONTEXT && !self.name().is_empty()
    }

    /// Whose config and mode apply to it, the most specific first. Unlike in Confluent's registry, other contexts inherit
    /// from the default context what the global one does not set.
    pub(crate) fn scopes(&self) -> Vec<Self> {
        let mut scopes = vec![self.clone()];
        scopes.extend([self.context(), GLOBAL_CONTEXT].map(|it| Self::in_context(it, "")));
        if ![DEFAULT_CONTEXT, GLOBAL_CONTEXT].contains(&self.context()) {
            scopes.push(Self::default());
        }
        scopes
    }

    /// Refuse a name that nothing new may be stored under.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let fault = if self.0.len() > MAX_SUBJECT_BYTES {
            &format!("has more than {MAX_SUBJECT_BYTES} bytes")
        } else if self.0.contains(char::is_control) {
            "has a control character"
        } else if matches!(self.name(), "__GLOBAL" | "__EMPTY" | "*")
            || self.0.starts_with(":*:")
            || self.context() == GLOBAL_CONTEXT && !self.is_global()
        {
            "is reserved"
        } else {
            return Ok(());
        };
        Err(Code::InvalidSubject.because(format!("The name of the subject {fault}")))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
