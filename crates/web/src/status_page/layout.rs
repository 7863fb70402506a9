//! The frame of every page, and what several pages share.

use std::fmt::Display;

use maud::{Html, ToHtml, html};
use ottla_protocol::declared::ottla_status::OffsetStatus;

use super::console_user::ConsoleUser;
use crate::listener::html;
use crate::listener::html::{Link, link, name, other_paths};

/// The broker and the reader, for the head of every page.
#[derive(Clone)]
pub(crate) struct Frame {
    pub(crate) node_id: i32,
    pub(crate) cluster_id: String,
    /// Who uses the console. Other readers have no actions.
    pub(crate) console_user: Option<ConsoleUser>,
}

impl Frame {
    /// The sections that the reader has, with the path and title of each.
    fn sections(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let has_console = self.console_user.is_some();
        let oversees = self.console_user.as_ref().is_none_or(ConsoleUser::oversees);
        let sections = [
            ("/", "Overview", oversees),
            ("/topics", "Topics", true),
            ("/groups", "Groups", true),
            ("/clients", "Clients", oversees),
            ("/events", "Events", oversees),
            ("/console/subjects", "Schemas", has_console),
            ("/console/acls", "ACLs", has_console),
            ("/console/quotas", "Quotas", has_console),
            ("/console/transactions", "Transactions", has_console),
        ];
        sections
            .into_iter()
            .filter_map(|(path, title, is_shown)| is_shown.then_some((path, title)))
    }

    /// A whole document. `section` is the path of its section. The script replaces elements with the attribute
    /// `data-live` every few seconds.
    pub(crate) fn document(&self, section: &str, title: &str, content: &Html) -> String {
        let body = html! {
            header {
                nav {
                    strong { "Ottla" }
                    @for (path, title) in self.sections() {
                        " " a href=(link(path)) aria-current=[(path == section).then_some("page")] { (title) }
                    }
                }
                p title={ "cluster " (self.cluster_id) } {
                    @if let Some(user) = self.console_user.as_ref().and_then(ConsoleUser::user) { (name(user)) " on " }
                    "node\u{a0}" (self.node_id)
                }
            }
            p #stale role="status" hidden { "The broker is not responding. Showing the last known state." }
            main { (content) }
            footer {
                "Ottla " (env!("CARGO_PKG_VERSION")) " · " (other_paths())
                @if self.console_user.is_none() {
                    " · " a href=(link("/console")) { "enable the console" }
                }
            }
        };
        let script = html! { script src=(link("/status.js")) defer {} };
        html::document(
            &format!("{title} · Ottla node {}", self.node_id),
            &script,
            &body,
        )
    }
}

/// The heading of a page, with links to what can be done there.
pub(crate) fn heading(title: impl ToHtml, actions: &Html) -> Html {
    html! { div.title { h1 { (title) } p.actions { (actions) } } }
}

pub(crate) fn topic_link(topic: &str) -> Html {
    html! { a href=(link("/topics").part(topic)) { (name(topic)) } }
}

/// Browsers resolve `.` and `..` in a path even if they are encoded, so these are in the query.
pub(crate) fn group_url(id: &str) -> Link {
    match id {
        "" | "." | ".." => link("/groups/").with("id", id),
        id => link("/groups").part(id),
    }
}

pub(crate) fn group_link(id: &str) -> Html {
    html! { a href=(group_url(id)) { @if id.is_empty() { "(empty id)" } @else { (name(id)) } } }
}

pub(crate) fn records_url(topic: &str) -> Link {
    link("/topics").part(topic).part("records")
}

/// The records of a group's partition from an offset on.
pub(crate) fn offset_url(of: &OffsetStatus, from: i64) -> Link {
    records_url(&of.topic)
        .with("partition", of.partition)
        .with("from", from)
}

/// A schema, which is probably a version of `subject`.
pub(crate) fn schema_url(id: impl Display, subject: &str) -> Link {
    link("/schemas")
        .part(&id.to_string())
        .with("subject", subject)
}

/// A name, or a dash in place of an empty one.
pub(crate) fn name_or_dash(text: &str) -> Html {
    html! { @if text.is_empty() { "–" } @else { (name(text)) } }
}

/// A line of a definition list.
pub(crate) fn fact(title: &str, value: &str) -> Html {
    html! { div { dt { (title) } dd { (value) } } }
}

/// A figure with its title, and what explains it.
pub(crate) fn tile(title: &str, value: &str, more: &Html) -> Html {
    html! { div { h2 { (title) } strong { (value) } (more) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_id_has_a_link_that_browsers_keep() {
        let link = |id| group_link(id).into_string();
        assert_eq!(link("a/b"), "<a href=\"/groups/a%2Fb\"><bdi>a/b</bdi></a>");
        assert!(link("..").starts_with("<a href=\"/groups/?id=..\">"));
        assert!(link("").starts_with("<a href=\"/groups/?id=\">(empty id)"));
    }
}
