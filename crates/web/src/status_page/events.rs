//! The recent events: all of them on `/events`, and those of a topic or a group on its page.

use std::cmp::Reverse;
use std::collections::HashMap;

use maud::{Html, html};
use ottla_protocol::ids::Timestamp;
use ottla_telemetry::events::Event;
use ottla_telemetry::log::rfc3339;

use super::layout::{group_link, topic_link};
use super::table;
use super::table::{Column, Listing, cells};
use super::units::duration;
use crate::listener::html::{link, name};

/// Number of events in a section of another page.
const IN_SECTION: usize = 10;
/// Number of those that may have the same action.
const PER_ACTION: usize = 2;

const COLUMNS: &[Column<Event>] = &[
    Column::text("time", "Time").sorted(|a, b| b.time_ms.cmp(&a.time_ms)),
    Column::text("what", "Event"),
    Column::text("kind", "Kind").sorted(|a, b| a.kind.cmp(&b.kind)),
    Column::text("client", "Requested by"),
];

/// Events as one reader may see them, the newest first.
#[derive(Debug, Default)]
pub(super) struct Events {
    pub(super) all: Vec<Event>,
    pub(super) now: Timestamp,
    /// Whether anything was taken out of them.
    is_redacted: bool,
}

impl Events {
    /// Unless the reader `may_see_records`, nothing is left of clients, principals and the settings of brokers. So a search
    /// cannot find that either.
    pub(super) fn new(mut all: Vec<Event>, now: Timestamp, may_see_records: bool) -> Self {
        let mut is_redacted = false;
        for event in all.iter_mut().filter(|_| !may_see_records) {
            is_redacted |= event.client.take().is_some() || event.is_private;
            if event.is_private {
                (event.text, event.before, event.after) = (event.action.clone(), None, None);
            }
        }
        Self {
            all,
            now,
            is_redacted,
        }
    }

    /// The newest events of each action, so that frequent ones hide no other. Faults and deletions get the first places.
    pub(super) fn section(&self) -> Html {
        let mut counts = HashMap::<&str, usize>::new();
        let mut shown = Vec::from_iter(self.all.iter().filter(|event| {
            let count = counts.entry(&event.action).or_default();
            *count += 1;
            *count <= PER_ACTION
        }));
        shown.sort_by_key(|it| !it.is_warning && !it.action.ends_with("deleted"));
        shown.truncate(IN_SECTION);
        shown.sort_by_key(|it| Reverse(it.time_ms));
        self.titled(
            &html! { "Recent events " a href=(link("/events")) { "all" } },
            &shown,
        )
    }

    pub(super) fn group_section(&self) -> Html {
        self.titled(
            &html! { "Recent rebalances and changes" },
            &Vec::from_iter(&self.all),
        )
    }

    fn titled(&self, title: &Html, events: &[&Event]) -> Html {
        html! { @if !events.is_empty() { h2 { (title) } (self.table(events, None)) } }
    }

    /// The page with all events.
    pub(super) fn page(mut self, listing: &Listing) -> Html {
        let mut rows = std::mem::take(&mut self.all);
        rows.retain(|event| {
            let client = event
                .client
                .iter()
                .flat_map(|it| [&it.principal, &it.id, &it.address]);
            let mut texts = [&event.text, &event.action, &event.kind]
                .into_iter()
                .chain(client);
            texts.any(|text| listing.matches(text))
        });
        let selection = listing.select(rows, COLUMNS);
        html! {
            h1 { "Recent events" }
            (listing.form("topic, group, user or word", COLUMNS))
            section #rows data-live {
                @if selection.rows.is_empty() {
                    p { "No matching events." }
                } @else {
                    (self.table(&Vec::from_iter(&selection.rows), Some(listing)))
                }
                (selection.pages(listing))
            }
            p.note { "Nodes keep recent events in memory. Older ones are in their logs." }
        }
    }

    fn table(&self, events: &[&Event], listing: Option<&Listing>) -> Html {
        html! {
            div.events { (table::render(COLUMNS, listing, events.iter().map(|event| self.row(event)))) }
            @if self.is_redacted {
                p.note {
                    "Principals are shown only to users who can view records. The log and "
                    code { "ottla cluster events" } " have them."
                }
            }
        }
    }

    fn row(&self, event: &Event) -> Vec<Html> {
        cells![
            html! {
                time title={ (rfc3339(Timestamp(event.time_ms))) ", on node " (event.node) } {
                    (duration(self.now.0.saturating_sub(event.time_ms))) " ago"
                }
            },
            text(event),
            html! { span.tag.warning[event.is_warning] { (event.kind) } },
            html! {
                @if let Some(client) = &event.client {
                    (name(&client.principal)) " "
                    small { @if !client.id.is_empty() { "with " (name(&client.id)) } " at " (client.address) }
                }
            },
        ]
    }
}

/// The text of an event, in which the name of its group or topic is a link.
fn text(event: &Event) -> Html {
    let named = |noun: &str, name: &Option<String>| {
        let name = name.as_deref()?;
        let at = event.text.find(&format!("{noun} {name}"))? + noun.len() + 1;
        Some(at..at + name.len())
    };
    let (group, topic) = (named("group", &event.group), named("topic", &event.topic));
    let link = if group.is_some() {
        group_link
    } else {
        topic_link
    };
    let text = &event.text;
    match group.or(topic) {
        Some(name) => {
            html! { bdi { (&text[..name.start]) (link(&text[name.clone()])) (&text[name.end..]) } }
        }
        None => html! { bdi { (text) } },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_telemetry::events::client;

    #[test]
    fn newer_events_do_not_hide_a_deletion() {
        let event = |action: String| Event {
            text: action.clone(),
            action,
            ..Event::default()
        };
        let newer = (0..100).map(|number| format!("action {}", number % 20));
        let all = newer.chain(["topic deleted".to_owned()]).map(event);
        let section = Events::new(all.collect(), Timestamp(0), true)
            .section()
            .into_string();
        assert!(section.contains("topic deleted"), "{section}");
        assert_eq!(section.matches("<time").count(), IN_SECTION);
    }

    #[test]
    fn principals_are_only_for_those_who_may_see_records() {
        let event = |text: &str, is_private| Event {
            text: text.to_owned(),
            action: "user changed".to_owned(),
            topic: Some("orders".to_owned()),
            is_private,
            client: Some(client("alice", Some("tool"), [10, 0, 0, 7].into())),
            ..Event::default()
        };
        let page = |may_see_records, query| {
            let all = vec![
                event("deleted topic orders", false),
                event("added user carol", true),
            ];
            Events::new(all, Timestamp(0), may_see_records)
                .page(&Listing::from_query_string(query))
                .into_string()
        };
        let (open, closed) = (page(true, ""), page(false, ""));
        for private in ["alice", "tool", "10.0.0.7", "carol"] {
            assert!(
                open.contains(private) && !closed.contains(private),
                "{private}"
            );
        }
        assert!(
            closed.contains("deleted topic <a href=\"/topics/orders\">")
                && closed.contains("user changed")
        );
        assert!(
            page(true, "q=alice").contains("orders") && !page(false, "q=alice").contains("orders")
        );
    }
}
