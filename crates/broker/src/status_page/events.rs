//! The recent events: all of them on `/events`, and those of a topic or a group on its page.

use std::cmp::Reverse;
use std::collections::HashMap;

use ottla_protocol::ids::Timestamp;

use super::html::Html;
use super::layout::{group_link, topic_link};
use super::table::{self, Column, Listing, Row};
use super::units::duration;
use crate::telemetry::events::Event;
use crate::telemetry::log::rfc3339;

/// Number of events in a section of another page.
const IN_SECTION: usize = 10;
/// Number of those that may have the same action.
const PER_ACTION: usize = 2;

const COLUMNS: &[Column<Event>] = &[
    Column::text("time", "When").sorted(|a, b| b.time_ms.cmp(&a.time_ms)),
    Column::text("what", "What happened"),
    Column::text("kind", "Kind").sorted(|a, b| a.kind.cmp(&b.kind)),
    Column::text("client", "Asked by"),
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

    /// Write the newest events of each action, so that frequent ones hide no other. Faults and deletions get the first places.
    pub(super) fn section(&self, html: &mut Html) {
        let mut counts = HashMap::<&str, usize>::new();
        let mut shown = Vec::from_iter(self.all.iter().filter(|event| {
            let count = counts.entry(&event.action).or_default();
            *count += 1;
            *count <= PER_ACTION
        }));
        shown.sort_by_key(|it| !it.is_warning && !it.action.ends_with("deleted"));
        shown.truncate(IN_SECTION);
        shown.sort_by_key(|it| Reverse(it.time_ms));
        self.titled("Recent events <a href=\"/events\">all</a>", &shown, html);
    }

    /// Write the events of a group.
    pub(super) fn of_group(&self, html: &mut Html) {
        self.titled(
            "Last rebalances and changes",
            &Vec::from_iter(&self.all),
            html,
        );
    }

    fn titled(&self, title: &'static str, events: &[&Event], html: &mut Html) {
        if !events.is_empty() {
            html.markup("<h2>").markup(title).markup("</h2>");
            self.table(events, None, html);
        }
    }

    /// Write the page with all events.
    pub(super) fn page(mut self, listing: &Listing, html: &mut Html) {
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
        html.markup("<h1>Recent events</h1>");
        listing.form("topic, group, user or word", COLUMNS, html);
        html.markup("<section id=\"rows\" data-live>");
        match selection.rows.is_empty() {
            true => _ = html.markup("<p>There are no such events.</p>"),
            false => self.table(&Vec::from_iter(&selection.rows), Some(listing), html),
        }
        selection.pages(listing, html);
        html.markup("</section><p class=\"note\">The nodes keep these in memory. Their logs have the older ones.</p>");
    }

    fn table(&self, events: &[&Event], listing: Option<&Listing>, html: &mut Html) {
        table::open(COLUMNS, listing, html.markup("<div class=\"events\">"));
        for event in events {
            Row::new(COLUMNS, html)
                .cell(|html| {
                    html.markup("<time title=\"")
                        .text(format_args!(
                            "{}, on node {}",
                            rfc3339(Timestamp(event.time_ms)),
                            event.node
                        ))
                        .markup("\">")
                        .text(duration(self.now.0.saturating_sub(event.time_ms)))
                        .markup(" ago</time>");
                })
                .cell(|html| text(event, html))
                .cell(|html| {
                    html.markup(match event.is_warning {
                        true => "<span class=\"tag warning\">",
                        false => "<span class=\"tag\">",
                    });
                    html.text(&event.kind).markup("</span>");
                })
                .cell(|html| {
                    if let Some(client) = &event.client {
                        html.name(&client.principal).markup(" <small>");
                        if !client.id.is_empty() {
                            html.markup("with ").name(&client.id);
                        }
                        html.text(format_args!(" at {}", client.address))
                            .markup("</small>");
                    }
                });
        }
        table::close(html);
        html.markup("</div>");
        if self.is_redacted {
            html.markup(
                "<p class=\"note\">Principals are shown only to those who may see records. The log and \
                 <code>ottla cluster events</code> have them.</p>",
            );
        }
    }
}

/// The text of an event, in which the name of its group or topic is a link.
fn text(event: &Event, html: &mut Html) {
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
    html.markup("<bdi>");
    match group.or(topic) {
        Some(name) => {
            link(
                &event.text[name.clone()],
                html.text(&event.text[..name.start]),
            );
            html.text(&event.text[name.end..])
        }
        None => html.text(&event.text),
    };
    html.markup("</bdi>");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::events::client;

    #[test]
    fn newer_events_do_not_hide_a_deletion() {
        let event = |action: String| Event {
            text: action.clone(),
            action,
            ..Event::default()
        };
        let newer = (0..100).map(|number| format!("action {}", number % 20));
        let all = newer.chain(["topic deleted".to_owned()]).map(event);
        let mut html = Html::default();
        Events::new(all.collect(), Timestamp(0), true).section(&mut html);
        let section = html.finish();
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
            let mut html = Html::default();
            Events::new(all, Timestamp(0), may_see_records).page(&Listing::of(query), &mut html);
            html.finish()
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
