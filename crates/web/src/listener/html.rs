//! What all pages are made of. maud checks their markup at compile time, and escapes all text.

use std::cell::RefCell;
use std::fmt::Display;

use maud::{DOCTYPE, Html, Output, ToHtml, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Longest name that is shown in full, characters. Group ids can have thousands.
const MAX_NAME: usize = 300;
/// Everything but letters, digits and `-._~`.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

thread_local! {
    /// `ottla.http.path.prefix` of the broker whose page this thread renders.
    static PREFIX: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Render a page whose links begin with `prefix`.
pub(crate) fn under<T>(prefix: &str, render: impl FnOnce() -> T) -> T {
    let outer = PREFIX.replace(prefix.to_owned());
    let page = render();
    PREFIX.set(outer);
    page
}

/// An address on this listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link(String);

/// The address of `path`. An empty path stands for the present page.
pub(crate) fn link(path: &'static str) -> Link {
    match path {
        "" => Link(String::new()),
        path => PREFIX.with_borrow(|prefix| Link(format!("{prefix}{path}"))),
    }
}

impl Link {
    /// Add a part to the path.
    pub(crate) fn part(self, part: &str) -> Self {
        Self(format!("{}/{}", self.0, utf8_percent_encode(part, ENCODED)))
    }

    /// Add a parameter.
    pub(crate) fn with(self, name: &'static str, value: impl Display) -> Self {
        let (separator, value) = (
            if self.0.contains('?') { '&' } else { '?' },
            value.to_string(),
        );
        Self(format!(
            "{}{separator}{name}={}",
            self.0,
            utf8_percent_encode(&value, ENCODED)
        ))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl ToHtml for Link {
    fn append_html_to(&self, output: &mut Output) {
        output.push(&self.0);
    }
}

/// A name that a client chose. It cannot change the direction of any text, its own included.
pub(crate) fn name(name: &str) -> Html {
    let is_hidden = |it: char| {
        it.is_control() || matches!(it, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let end = name.char_indices().nth(MAX_NAME).map(|(end, _)| end);
    let shown = name[..end.unwrap_or(name.len())].replace(is_hidden, "\u{fffd}");
    html! { bdi { (shown) @if end.is_some() { "…" } } }
}

/// A whole document. `head` is added to what every head has.
pub(crate) fn document(title: &str, head: &Html, body: &Html) -> String {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width";
                meta name="color-scheme" content="light dark";
                title { (title) }
                link rel="icon" href=(link("/status.svg"));
                link rel="stylesheet" href=(link("/status.css"));
                (head)
            }
            body { (body) }
        }
    };
    document.into_string()
}

/// The links to what the listener serves for programs.
pub(crate) fn other_paths() -> Html {
    html! {
        a href=(link("/metrics")) { "metrics" } " · "
        a href=(link("/readyz?verbose")) { "readiness" } " · "
        a href=(link("/config")) { "configuration" } " · "
        a href=(link("/version")) { "version" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_and_long_ones_are_cut() {
        assert_eq!(
            name("</i><script>\u{0}\u{202e}").into_string(),
            "<bdi>&lt;/i&gt;&lt;script&gt;\u{fffd}\u{fffd}</bdi>"
        );
        assert_eq!(
            name(&"ä".repeat(301)).into_string(),
            format!("<bdi>{}…</bdi>", "ä".repeat(300))
        );
    }

    #[test]
    fn links_have_the_prefix_and_encoded_parts() {
        let made = under("/kafka", || {
            link("/groups")
                .part("a/b?")
                .with("q", "\"&")
                .with("from", 7)
        });
        assert_eq!(made.as_str(), "/kafka/groups/a%2Fb%3F?q=%22%26&from=7");
        assert_eq!(under("/kafka", || link("").with("q", "")).as_str(), "?q=");
        assert_eq!(link("/").as_str(), "/");
    }
}
