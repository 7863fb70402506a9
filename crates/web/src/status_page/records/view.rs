//! The HTML of the pages of records: the form, a list with a row for each record, and one record in full.

use maud::{Html, html};
use ottla_client::filter::Filter;
use ottla_client::schema_decoder::Side;
use time::UtcDateTime;

use super::excerpt::{Contents, NamedSchema};
use super::query::{MAX_PARTITIONS, Query};
use super::scan::{Direction, Entry, MAX_TIME, MAX_WORK};
use crate::listener::html::{Link, link};
use crate::status_page::layout::{records_url, schema_url, topic_link};
use crate::status_page::units::{bytes, counted, signed};
use crate::status_page::{action_links, layout};

/// Lines of a value in a list without a filter. With one, the text that was found must not be cut off.
const LINES: usize = 40;
/// Number of partitions that a note names.
const NAMED: usize = 10;

/// What was found for a page.
pub(super) struct Outcome {
    /// In the order in which they are shown.
    pub(super) entries: Vec<Entry>,
    pub(super) filter: Filter,
    /// The direction in which the logs were read.
    pub(super) direction: Direction,
    pub(super) is_newest_first: bool,
    /// Whether the limit of work has ended the page.
    pub(super) is_stopped: bool,
    /// For each partition, where the page with older records begins.
    pub(super) older: Vec<i64>,
    /// The same for newer records.
    pub(super) newer: Vec<i64>,
    /// Numbers of offsets: older ones, those that this page covers, and newer ones.
    pub(super) offsets: [i64; 3],
    /// By partition.
    pub(super) notes: Vec<(i32, Note)>,
}

/// Why records may be missing.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Note {
    /// The topic has too many partitions for one page.
    MorePartitions,
    /// No leader answers, and this broker has a copy.
    Follower,
    /// The leader with this id does not answer, for this reason, and this broker has no copy.
    Unanswered(i32, String),
    Offline,
    /// The topic has a delay, and records that wait for it.
    NotDue,
    /// The topic has a delay, and the leader does not say whether records wait for it.
    Delayed,
    /// The time was up before the last records were counted.
    Estimated,
    Unreadable(String),
}

impl Note {
    /// Whether it is unknown what records the partition has.
    const fn hides_records(&self) -> bool {
        matches!(
            self,
            Self::Unanswered(..) | Self::Offline | Self::Unreadable(_)
        )
    }
}

/// What a page is about.
pub(super) struct View<'a> {
    pub(super) topic: &'a str,
    pub(super) query: &'a Query,
    pub(super) has_actions: bool,
}

impl View<'_> {
    pub(super) fn heading(&self) -> Html {
        let is_list = self.query.offset.is_empty();
        let title = html! {
            (topic_link(self.topic)) " / "
            @if is_list { "Records" } @else { a href=(records_url(self.topic)) { "Records" } }
        };
        let actions = html! {
            @if self.has_actions && is_list { (action_links::for_records(self.topic, |url| self.query.search(url))) }
        };
        layout::heading(title, &actions)
    }

    pub(super) fn form(&self, partitions: usize) -> Html {
        let query = self.query;
        let inputs = [
            ("Text", "text", "in key, value or headers", &query.text),
            ("Key", "key", "exactly", &query.key),
            (
                "From offset or time (UTC)",
                "from",
                "0, -2h, 2026-01-31 12:30",
                &query.from,
            ),
        ];
        let ranges = (0..partitions).step_by(MAX_PARTITIONS).map(|first| {
            let range = format!("{first}-{}", partitions.min(first + MAX_PARTITIONS) - 1);
            match first {
                0 if partitions <= MAX_PARTITIONS => (String::new(), "all".to_owned()),
                0 => (String::new(), range),
                _ => (range.clone(), range),
            }
        });
        let options = ranges.chain((0..partitions).map(|it| (it.to_string(), it.to_string())));
        html! {
            form.search action=(records_url(self.topic)) {
                @for (title, name, hint, value) in inputs {
                    label {
                        (title)
                        input type="search" name=(name) placeholder=(hint) autocapitalize="off" spellcheck="false" value=(value);
                    }
                }
                @if partitions > 1 {
                    label.narrow {
                        "Partition"
                        select name="partition" {
                            @for (value, title) in options {
                                option value=(value) selected[value == query.partition] { (title) }
                            }
                        }
                    }
                }
                @if query.follows() == Some(true) { input type="hidden" name="follow" value="1"; }
                button.button { "Show" }
            }
        }
    }

    /// The records of a page, with links to the pages around it.
    pub(super) fn list(&self, outcome: &Outcome) -> Html {
        let (query, is_search) = (self.query, !outcome.filter.is_empty());
        let follows = query.follows() == Some(true);
        // Without any parameter the link would be empty, which is this very page.
        let newest = if is_search {
            query.search(link(""))
        } else {
            link("").with("partition", &query.partition)
        };
        // What was searched for may be in a header, or far into the value.
        let opens_first =
            (is_search && !follows && outcome.entries.len() == 1) || query.names_record();
        let lines = if is_search { usize::MAX } else { LINES };
        html! {
            section #records data-live[follows] data-follow[follows] {
                (notes(&outcome.notes))
                @if outcome.is_stopped { (unfinished(outcome, query)) }
                p.pages {
                    span { (amount(outcome)) }
                    @if follows {
                        a #follow href=(newest) title="The list waits while a record is open" { "Stop following" }
                    } @else if query.follows().is_some() {
                        a #follow href=(newest.with("follow", 1)) { "Follow new records" }
                    }
                    (neighbours(outcome, query))
                }
                @if !outcome.entries.is_empty() {
                    div.row.titles aria-hidden="true" {
                        @for title in ["Partition", "Offset", "Time (UTC)", "Key", "Value"] { span { (title) } }
                    }
                }
                @for (number, entry) in outcome.entries.iter().enumerate() {
                    details.entry open[opens_first && number == 0] {
                        (row(entry, &outcome.filter))
                        @let whole = html! { p.note { a href=(address(entry)) { "Show full record" } } };
                        article.record { (self.record(entry, &outcome.filter, lines, &whole)) }
                    }
                }
                @if outcome.entries.len() > 3 { p.pages { span {} (neighbours(outcome, query)) } }
            }
        }
    }

    /// One record, and false if it is known that there is none at the offset.
    pub(super) fn single(&self, outcome: &Outcome) -> (Html, bool) {
        let offset: i64 = self.query.offset.parse().unwrap_or(-1);
        let entry = outcome
            .entries
            .first()
            .filter(|entry| match &entry.contents {
                Ok(_) => entry.offset == offset,
                Err((first, _)) => *first <= offset,
            });
        let is_unknown = outcome.notes.iter().any(|(_, note)| note.hides_records());
        let whole = |entry: &Entry| {
            html! {
                p.note { "The rest is too large for this page. This command prints all of it:" }
                pre {
                    "ottla consume --partition " (entry.partition) " --from " (offset)
                    " --max-messages 1 --uncommitted --json -- " (self.topic)
                }
            }
        };
        let page = html! {
            @if let Some(entry) = entry {
                article.record { (self.record(entry, &outcome.filter, usize::MAX, &whole(entry))) }
            } @else {
                (notes(&outcome.notes))
                @if !is_unknown {
                    p {
                        "There is no record at offset " (signed(offset))
                        ". It has been deleted or not been written yet, or the offset marks the end of a transaction."
                    }
                }
            }
            p.pages {
                a href=(link("").with("partition", &self.query.partition).with("from", offset)) { "Browse from this offset →" }
            }
        };
        (page, entry.is_some() || is_unknown)
    }

    /// An entry with at most `lines` of its value. `if_cut` follows if a part of it is left out.
    fn record(&self, entry: &Entry, filter: &Filter, lines: usize, if_cut: &Html) -> Html {
        let contents = match &entry.contents {
            Ok(contents) => contents,
            Err((first, reason)) => {
                return html! {
                    p.about { "partition " (entry.partition) }
                    p { span.urgent { "Unreadable" } " from offset " (signed(*first)) " to " (signed(entry.offset)) ": " (reason) "." }
                };
            }
        };
        let (value, has_more_lines) = match &contents.value {
            Some(value) => value.block(filter, lines),
            None => (html! { p.note { "null value (tombstone)" } }, false),
        };
        html! {
            p.about {
                a href=(address(entry)) { "offset " (signed(entry.offset)) }
                " " span { "partition " (entry.partition) }
                " " span { (time(entry.timestamp)) }
                " " span { (bytes(contents.size as f64)) }
                @if entry.is_aborted {
                    " " span.tag.bad title="Consumers with read_committed skip it" { "aborted" }
                } @else if entry.is_unstable {
                    " " span.tag title="Consumers with read_committed do not see it yet" { "uncommitted" }
                }
                @for schema in &contents.schemas { " " (named_schema(schema, self.topic)) }
                @if self.has_actions { " " (action_links::for_record(self.topic, entry.partition, entry.offset)) }
            }
            (labels(contents, filter))
            (value)
            @if has_more_lines || contents.is_cut() { (if_cut) }
        }
    }
}

fn offsets(number: i64) -> String {
    counted(number.unsigned_abs(), "offset", "offsets")
}

/// Says that the limit of work has ended the page.
fn unfinished(outcome: &Outcome, query: &Query) -> Html {
    let [older, covered, newer] = outcome.offsets;
    let (left, at) = match outcome.direction {
        Direction::Older => (older, &outcome.older),
        Direction::Newer => (newer, &outcome.newer),
    };
    html! {
        p.state {
            "Not done yet: " (offsets(covered)) " read, " (signed(left)) " left. "
            "A page stops after " (bytes(MAX_WORK as f64)) " or " (MAX_TIME.as_secs()) " seconds. "
            a id="further" class="button" href=(query.url(outcome.direction, at)) { "Continue search" }
        }
    }
}

/// How many records a page has, and in which order.
fn amount(outcome: &Outcome) -> String {
    let ([older, covered, newer], is_search) = (outcome.offsets, !outcome.filter.is_empty());
    let amount = match outcome.entries.len() as u64 {
        0 if is_search => format!("Nothing found in {}", offsets(covered)),
        0 if outcome.notes.iter().any(|(_, note)| note.hides_records()) => {
            "No records can be shown".to_owned()
        }
        0 if older + newer == 0 => "There are no records".to_owned(),
        0 => "There are no records here".to_owned(),
        shown if is_search => format!("{shown} found in {}", offsets(covered)),
        shown => counted(shown, "record", "records"),
    };
    match (outcome.entries.len(), outcome.is_newest_first) {
        (..=1, _) => amount,
        (_, true) => amount + ", newest first",
        (_, false) => amount + ", oldest first",
    }
}

/// The line of an entry in a list.
fn row(entry: &Entry, filter: &Filter) -> Html {
    html! {
        summary.row {
            span { (entry.partition) } " " span { (signed(entry.offset)) } " "
            @if let Ok(contents) = &entry.contents {
                span { (time(entry.timestamp).trim_end_matches(" UTC")) } " "
                code { @if let Some(key) = &contents.key { (key.inline(filter)) } } " "
                code {
                    @if entry.is_aborted {
                        span.tag.bad { "aborted" } " "
                    } @else if entry.is_unstable {
                        span.tag.warning { "uncommitted" } " "
                    }
                    @for schema in contents.schemas.iter().filter(|it| it.side == Side::Value && it.has_registry) {
                        span.tag.warning[schema.failure.is_some()] { "schema " (schema.id) @if schema.failure.is_some() { ", not decoded" } } " "
                    }
                    @if let Some(value) = &contents.value { (value.inline(filter)) } @else { i { "null" } }
                }
            } @else {
                span {} " " code {} " " span.urgent { "unreadable" }
            }
        }
    }
}

/// Links to the previous and the next page, if there are offsets for them.
fn neighbours(outcome: &Outcome, query: &Query) -> Html {
    let older =
        (outcome.offsets[0] > 0).then(|| (query.url(Direction::Older, &outcome.older), "Older"));
    let newer =
        (outcome.offsets[2] > 0).then(|| (query.url(Direction::Newer, &outcome.newer), "Newer"));
    let (previous, next) = match outcome.is_newest_first {
        true => (newer, older),
        false => (older, newer),
    };
    html! {
        @if let Some((url, title)) = previous { " " a href=(url) rel="prev" { "← " (title) } }
        @if let Some((url, title)) = next { " " a href=(url) rel="next" { (title) " →" } }
    }
}

/// The page of one record.
fn address(entry: &Entry) -> Link {
    link("")
        .with("partition", entry.partition)
        .with("offset", entry.offset)
}

fn named_schema(schema: &NamedSchema, topic: &str) -> Html {
    let name = format!("{} schema {}", schema.side.name(), schema.id);
    html! {
        span.tag {
            @if schema.has_registry {
                a href=(schema_url(schema.id, schema.side.subject(topic).as_str())) { (name) }
            } @else {
                (name)
            }
            @if let Some(failure) = &schema.failure { ", not decoded: " (failure) }
        }
    }
}

/// Key and headers.
fn labels(contents: &Contents, filter: &Filter) -> Html {
    html! {
        @if let Some(key) = &contents.key { p.labels { b { "key" } " " code { (key.inline(filter)) } } }
        @if !contents.headers.is_empty() {
            table.headers {
                caption { "headers" }
                @for (key, value) in &contents.headers {
                    tr {
                        th scope="row" { code { (key.inline(filter)) } }
                        td { code { @if let Some(value) = value { (value.inline(filter)) } @else { i { "null" } } } }
                    }
                }
            }
            @if contents.more_headers > 0 { p.note { "and " (contents.more_headers) " more headers" } }
        }
    }
}

/// A timestamp in a form that the field `from` takes.
fn time(timestamp: i64) -> String {
    match UtcDateTime::from_unix_timestamp(timestamp / 1000) {
        _ if timestamp < 0 => "no time".to_owned(),
        Err(_) => format!("@{timestamp}"),
        Ok(at) => format!(
            "{}-{:02}-{:02} {:02}:{:02}:{:02}.{:03} UTC",
            at.year(),
            u8::from(at.month()),
            at.day(),
            at.hour(),
            at.minute(),
            at.second(),
            timestamp % 1000
        ),
    }
}

/// Each note once, with the partitions that have it.
fn notes(notes: &[(i32, Note)]) -> Html {
    let mut texts = Vec::new();
    for (number, (_, note)) in notes.iter().enumerate() {
        if notes[..number].iter().any(|(_, earlier)| earlier == note) {
            continue;
        }
        let same = notes.iter().filter(|(_, other)| other == note);
        let same: Vec<_> = same.map(|(partition, _)| partition.to_string()).collect();
        let partitions = match same.len() {
            1 => format!("Partition {}", same[0]),
            2..=NAMED => format!("Partitions {}", same.join(", ")),
            all => format!(
                "Partitions {} and {} more",
                same[..NAMED].join(", "),
                all - NAMED
            ),
        };
        let text = match note {
            Note::MorePartitions => format!(
                "These are the first {MAX_PARTITIONS} partitions. Choose the others under Partition."
            ),
            Note::Follower => format!(
                "{partitions}: no leader answers. This is a copy, which may lack the newest records."
            ),
            Note::Unanswered(leader, reason) => format!(
                "{partitions}: unknown, and left out. Their leader is broker {leader}: {reason}."
            ),
            Note::Delayed => format!(
                "{partitions}: records that are not due yet are left out. They are shown when consumers get them."
            ),
            Note::Estimated => format!(
                "{partitions}: there was no time to count so many records, so the page may begin later than asked."
            ),
            Note::Offline => format!("{partitions}: offline or still being opened, and left out."),
            Note::NotDue => format!(
                "{partitions}: newer records are not due yet. They are shown when consumers get them."
            ),
            Note::Unreadable(reason) => format!("{partitions}: cannot read further: {reason}."),
        };
        texts.push(text);
    }
    html! { @for text in texts { p.state { (text) } } }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Timestamp;

    use super::*;
    use ottla_client::place::Place;

    #[test]
    fn a_time_that_is_shown_can_be_jumped_to() {
        assert_eq!(time(951_868_799_050), "2000-02-29 23:59:59.050 UTC");
        assert_eq!(time(-1), "no time");
        for timestamp in [0, 951_868_799_050, i64::MAX] {
            let place = Place::parse(&time(timestamp));
            assert_eq!(place, Ok(Place::At(Timestamp(timestamp))));
        }
    }

    #[test]
    fn a_note_names_its_partitions_once() {
        let elsewhere =
            |partition, leader| (partition, Note::Unanswered(leader, "it hangs".to_owned()));
        let html = notes(&[elsewhere(0, 2), elsewhere(1, 3), elsewhere(2, 2)]).into_string();
        assert_eq!(html.matches("<p").count(), 2, "{html}");
        assert!(html.contains("Partitions 0, 2: unknown"), "{html}");
    }
}
