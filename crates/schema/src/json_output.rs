//! The JSON that a record is decoded to.

use std::fmt::{self, Display, Write};

use crate::comparison::{Verdict, require};
use crate::json::Quoted;
use crate::limits::MAX_DECODED_BYTES;

/// A text that cannot grow beyond the limit. An array of nulls takes no bytes in Avro, so only this limits the work.
#[derive(Default)]
pub(crate) struct Output(String);

impl Output {
    /// With room for the JSON of a usual payload of this length.
    pub(crate) fn for_payload(len: usize) -> Self {
        Self(String::with_capacity(MAX_DECODED_BYTES.min(len + 128)))
    }

    pub(crate) fn put(&mut self, text: &dyn Display) -> Verdict {
        let written = write!(self.0, "{text}");
        self.check(written)
    }

    /// As [`Self::put`], without the cost of formatting.
    pub(crate) fn push(&mut self, text: &str) -> Verdict {
        self.0.push_str(text);
        self.check(Ok(()))
    }

    /// The name of a member, and its colon.
    pub(crate) fn name(&mut self, name: &str) -> Verdict {
        let written = Quoted(name).write_to(&mut self.0);
        self.0.push(':');
        self.check(written)
    }

    /// A stored string, as [`Text`] shows it.
    pub(crate) fn text(&mut self, bytes: &[u8]) -> Verdict {
        let Ok(text) = str::from_utf8(bytes) else {
            return self.put(&Text(bytes));
        };
        let written = Quoted(text).write_to(&mut self.0);
        self.check(written)
    }

    fn check(&self, written: fmt::Result) -> Verdict {
        require!(
            written.is_ok() && self.0.len() <= MAX_DECODED_BYTES,
            "the value has more than {} MiB as JSON",
            MAX_DECODED_BYTES >> 20
        );
        Ok(())
    }

    /// End an object or an array, in place of the comma after its last part.
    pub(crate) fn close(&mut self, bracket: char) -> Verdict {
        if self.0.ends_with(',') {
            self.0.pop();
        }
        self.0.push(bracket);
        self.check(Ok(()))
    }
}

impl From<Output> for String {
    fn from(output: Output) -> Self {
        output.0
    }
}

/// A stored string. A byte that is not UTF-8 becomes `\udc80` to `\udcff`, as in Python. No character has these escapes.
pub(crate) struct Text<'a>(pub(crate) &'a [u8]);

impl Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |valid: &str| {
            let quoted = Quoted(valid).to_string();
            quoted[1..quoted.len() - 1].to_owned()
        };
        write!(f, "\"{}\"", with_invalid_escaped(self.0, &escape))
    }
}

/// `valid` converts the parts that are UTF-8.
pub(crate) fn with_invalid_escaped(bytes: &[u8], valid: &dyn Fn(&str) -> String) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += &valid(chunk.valid());
        text.extend(chunk.invalid().iter().map(|it| format!("\\udc{it:02x}")));
    }
    text
}
