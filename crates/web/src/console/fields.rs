//! The fields of a form, and what is typed into them.

use std::collections::BTreeMap;

use maud::{Html, html};

/// No form has more. Further ones are ignored.
const MAX_FIELDS: usize = 100;
/// Most lines or words in a field that is a list.
pub(super) const MAX_ITEMS: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Line,
    Required,
    /// A required line that a browser must not fill in again.
    Confirmation,
    /// Required lines with suggestions.
    Topic,
    Place,
    /// A line that is shown only if there is a schema registry.
    Schema,
    /// See `config_table.rs`, which renders it.
    ConfigTable,
    /// A text with this many rows.
    Text(u8),
    Checkbox,
    /// One of these values, each with its label.
    Choice(&'static [(&'static str, &'static str)]),
    /// A sentence for the user, which stays when the form is shown again.
    Notice,
    Hidden,
}

/// The name of a field, its kind, its label, and a hint.
pub(super) struct Field(
    pub(super) &'static str,
    pub(super) Kind,
    pub(super) &'static str,
    pub(super) &'static str,
);

impl Field {
    pub(super) fn render(&self, values: &Values, has_focus: bool) -> Html {
        let &Self(name, kind, label, hint) = self;
        let value = values.exact(name);
        let title = html! { span { (label) " " small { (hint) } } };
        match kind {
            Kind::Hidden => html! { input type="hidden" name=(name) value=(value); },
            Kind::ConfigTable => html! {},
            Kind::Notice => html! {
                p.state hidden[value.is_empty()] { (value) }
                input type="hidden" name=(name) value=(value);
            },
            Kind::Choice(choices) => html! {
                label {
                    (title)
                    select name=(name) {
                        @for (choice, text) in choices { option value=(choice) selected[*choice == value] { (text) } }
                    }
                }
            },
            Kind::Checkbox => {
                html! { label.check { input type="checkbox" name=(name) checked[values.has(name)]; (title) } }
            }
            Kind::Text(rows) => html! {
                label {
                    (title)
                    // Browsers drop a line feed directly after the tag.
                    textarea name=(name) rows=(rows) autofocus[has_focus] autocapitalize="off" spellcheck="false" { "\n" (value) }
                }
            },
            // With autocomplete off, a browser that goes back would restore the text areas, but not these.
            Kind::Line
            | Kind::Required
            | Kind::Confirmation
            | Kind::Topic
            | Kind::Place
            | Kind::Schema => html! {
                label {
                    (title)
                    input name=(name) value=(value) required[!matches!(kind, Kind::Line | Kind::Schema)] autofocus[has_focus]
                        list=[matches!(kind, Kind::Topic | Kind::Place).then(|| format!("{name}-choices"))]
                        autocomplete=[(kind == Kind::Confirmation).then_some("off")] autocapitalize="off" spellcheck="false";
                }
            },
        }
    }
}

/// The values of a form or of a query string.
#[derive(Default)]
pub(super) struct Values(BTreeMap<String, String>);

impl Values {
    pub(super) fn from_form(encoded: &[u8]) -> Self {
        let pairs = form_urlencoded::parse(encoded).take(MAX_FIELDS);
        // Browsers send each line feed with a carriage return.
        Self(
            pairs
                .map(|(name, value)| (name.into_owned(), value.replace("\r\n", "\n")))
                .collect(),
        )
    }

    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    pub(super) fn exact(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// A value without the spaces around it.
    pub(super) fn get(&self, name: &str) -> &str {
        self.exact(name).trim()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// The parts of a value between these separators, without empty ones.
    pub(super) fn list(&self, name: &str, separators: &[char]) -> Result<Vec<&str>, String> {
        let items = self
            .get(name)
            .split(separators)
            .map(str::trim)
            .filter(|it| !it.is_empty());
        let items: Vec<_> = items.take(MAX_ITEMS + 1).collect();
        match items.len() > MAX_ITEMS {
            true => Err(format!("a form takes at most {MAX_ITEMS} {name}")),
            false => Ok(items),
        }
    }

    /// The lines of a value, each as `KEY=VALUE`.
    pub(super) fn pairs(&self, name: &str) -> Result<Vec<(&str, &str)>, String> {
        let pairs = self
            .list(name, &['\n'])?
            .into_iter()
            .map(|line| match line.split_once('=') {
                Some((key, value)) => Ok((key.trim(), value.trim())),
                None => Err(format!(
                    "write each line of the {name} as KEY=VALUE, also '{line}'"
                )),
            });
        pairs.collect()
    }
}
