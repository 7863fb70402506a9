//! The one place that escapes the names in a problem. Clients choose them, and none may pass for a command, for another
//! line, or for another part of a sentence.

use std::fmt;
use std::fmt::Display;
use std::ops::Add;

use crate::events::words::quoted;

/// The headline of a client's or a group's problem. It is joined with `+`, from literals and typed names.
#[derive(Clone, Debug, Default)]
pub struct Text(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Words(String),
    Topic(String),
    Name(String),
}

impl Text {
    /// Figures or words of the broker's own. They must contain no name.
    pub fn words(words: impl Display) -> Self {
        Self(vec![Part::Words(words.to_string())])
    }

    /// Only those who may describe this topic get to see the text.
    pub fn topic(name: &str) -> Self {
        Self(vec![Part::Topic(name.to_owned())])
    }

    /// A client id, a group id or a transactional id.
    pub fn name(name: &str) -> Self {
        Self(vec![Part::Name(name.to_owned())])
    }

    /// The items with commas between them.
    pub fn list(items: impl Iterator<Item = Self>) -> Self {
        items.reduce(|all, it| all + ", " + it).unwrap_or_default()
    }

    pub(super) fn into_topics(self) -> Vec<String> {
        let topics = self.0.into_iter().filter_map(|part| match part {
            Part::Topic(name) => Some(name),
            _ => None,
        });
        topics.collect()
    }
}

impl From<&'static str> for Text {
    fn from(words: &'static str) -> Self {
        Self::words(words)
    }
}

impl<T: Into<Self>> Add<T> for Text {
    type Output = Self;

    fn add(mut self, next: T) -> Self {
        self.0.extend(next.into().0);
        self
    }
}

impl Add<Text> for &'static str {
    type Output = Text;

    fn add(self, next: Text) -> Text {
        Text::words(self) + next
    }
}

impl Display for Text {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Words(words) => formatter.write_str(words),
            Part::Topic(name) | Part::Name(name) => formatter.write_str(&named(name)),
        })
    }
}

/// A name as a part of a sentence.
pub fn named(name: &str) -> String {
    quoted(name).replace('`', "\\u{60}")
}

/// A name as an argument of a command. `placeholder` stands for one that a shell could misread.
pub fn argument<'a>(name: &'a str, placeholder: &'a str) -> &'a str {
    let is_plain = quoted(name) == name && !name.starts_with('-') && !name.contains('*');
    if is_plain { name } else { placeholder }
}

/// An error or an event that a problem quotes. It may have names anywhere.
pub(super) fn escape_quote(quote: &mut String) {
    *quote = quote.replace('`', "'").replace(char::is_control, " ");
}
