//! Writes HTML. Markup comes only from the source code; everything else is escaped, whoever chose it.
//!
//! A template crate such as `maud` is not used: the types here give the same safety without a procedural macro.

use std::fmt::{self, Display, Write};

use super::url::encode;

/// Longest name that is shown in full, characters. Group ids can have thousands.
const MAX_NAME: usize = 300;

/// A document in progress.
#[derive(Debug, Default)]
pub(super) struct Html(String);

impl Html {
    /// Append markup. Only literals are `'static`, so text from clients cannot get here.
    pub(super) fn markup(&mut self, markup: &'static str) -> &mut Self {
        self.0.push_str(markup);
        self
    }

    /// Append text, or the value of an attribute in double quotes.
    pub(super) fn text(&mut self, text: impl Display) -> &mut Self {
        // Writing to a string cannot fail.
        let _ = write!(Escaped(&mut self.0), "{text}");
        self
    }

    /// Append a name that a client chose. Its writing direction does not affect the text around it.
    pub(super) fn name(&mut self, name: &str) -> &mut Self {
        self.markup("<bdi>");
        match name.char_indices().nth(MAX_NAME) {
            Some((end, _)) => self.text(&name[..end]).markup("…"),
            None => self.text(name),
        };
        self.markup("</bdi>")
    }

    /// Append a part of a URL, with everything but letters, digits and `-._~` encoded.
    pub(super) fn url_part(&mut self, part: &str) -> &mut Self {
        encode(part, &mut self.0);
        self
    }

    /// The document.
    pub(super) fn finish(self) -> String {
        self.0
    }
}

struct Escaped<'a>(&'a mut String);

impl Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            match character {
                '&' => self.0.push_str("&amp;"),
                '<' => self.0.push_str("&lt;"),
                '>' => self.0.push_str("&gt;"),
                '"' => self.0.push_str("&quot;"),
                '\'' => self.0.push_str("&#39;"),
                character if character.is_control() => self.0.push(char::REPLACEMENT_CHARACTER),
                character => self.0.push(character),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_never_becomes_markup() {
        let mut html = Html::default();
        html.markup("<i title=\"")
            .text("\" onload='x' &amp;")
            .markup("\">")
            .name("</i><script>\u{0}\n")
            .markup("</i>");
        assert_eq!(
            html.finish(),
            "<i title=\"&quot; onload=&#39;x&#39; &amp;amp;\">\
             <bdi>&lt;/i&gt;&lt;script&gt;\u{fffd}\u{fffd}</bdi></i>"
        );
    }

    #[test]
    fn long_names_are_cut() {
        let mut html = Html::default();
        html.name(&"ä".repeat(301));
        assert_eq!(html.finish(), format!("<bdi>{}…</bdi>", "ä".repeat(300)));
    }
}
