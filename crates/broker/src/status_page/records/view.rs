//! The HTML of the pages of records: the form, a list with a row for each record, and one record in full.

use time::UtcDateTime;

use super::excerpt::{Contents, NamedSchema};
use super::query::{MAX_PARTITIONS, Query};
use super::scan::{Direction, Entry, MAX_TIME, MAX_WORK};
use crate::client::filter::Filter;
use crate::status_page::html::Html;
use crate::status_page::layout::{schema_link, topic_link};
use crate::status_page::units::{bytes, counted, signed};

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

pub(super) fn heading(topic: &str, query: &Query, html: &mut Html) {
    topic_link(topic, html.markup("<h1>"));
    html.markup(match query.offset.is_empty() {
        true => " / Records</h1>",
        false => " / <a href=\"records\">Records</a></h1>",
    });
}

pub(super) fn form(query: &Query, partitions: usize, html: &mut Html) {
    html.markup("<form class=\"search\" action=\"records\">");
    let mut input = |start: &'static str, value: &str| {
        html.markup(start)
            .markup(" autocapitalize=\"off\" spellcheck=\"false\" value=\"")
            .text(value)
            .markup("\"></label>");
    };
    input(
        "<label>Text<input type=\"search\" name=\"text\" placeholder=\"in key, value or headers\"",
        &query.text,
    );
    input(
        "<label>Key<input type=\"search\" name=\"key\" placeholder=\"exactly\"",
        &query.key,
    );
    input(
        "<label>From offset or time (UTC)<input type=\"search\" name=\"from\" placeholder=\"0, -2h, 2026-01-31 12:30\"",
        &query.from,
    );
    if partitions > 1 {
        html.markup("<label class=\"narrow\">Partition<select name=\"partition\">");
        let mut option = |value: &str, title: &str| {
            html.markup("<option value=\"").text(value);
            html.markup(if value == query.partition {
                "\" selected>"
            } else {
                "\">"
            });
            html.text(title).markup("</option>");
        };
        for first in (0..partitions).step_by(MAX_PARTITIONS) {
            let range = format!("{first}-{}", partitions.min(first + MAX_PARTITIONS) - 1);
            match first {
                0 if partitions <= MAX_PARTITIONS => option("", "all"),
                0 => option("", &range),
                _ => option(&range, &range),
            }
        }
        for index in 0..partitions {
            option(&index.to_string(), &index.to_string());
        }
        html.markup("</select></label>");
    }
    html.markup("<button class=\"button\">Show</button></form>");
}

/// The records of a page, with links to the pages around it.
pub(super) fn list(outcome: &Outcome, query: &Query, topic: &str, html: &mut Html) {
    html.markup(match query.follows() {
        Some(true) => "<section id=\"records\" data-live data-follow>",
        _ => "<section id=\"records\">",
    });
    notes(&outcome.notes, html);
    let [older, covered, newer] = outcome.offsets;
    let offsets = |number: i64| counted(number.unsigned_abs(), "offset", "offsets");
    let is_search = !outcome.filter.is_empty();
    if outcome.is_stopped {
        let (left, at) = match outcome.direction {
            Direction::Older => (older, &outcome.older),
            Direction::Newer => (newer, &outcome.newer),
        };
        html.markup("<p class=\"state\">")
            .text(format_args!(
                "Not done yet: {} read, {} left. A page stops after {} or {} seconds. ",
                offsets(covered),
                signed(left),
                bytes(MAX_WORK as f64),
                MAX_TIME.as_secs()
            ))
            .markup("<a id=\"further\" class=\"button\" href=\"");
        query.link(outcome.direction, at, html);
        html.markup("\">Search further</a></p>");
    }
    html.markup("<p class=\"pages\"><span>");
    match outcome.entries.len() as u64 {
        0 if is_search => html.text(format_args!("Nothing found in {}", offsets(covered))),
        0 if outcome.notes.iter().any(|(_, note)| note.hides_records()) => {
            html.markup("No records can be shown")
        }
        0 if older + newer == 0 => html.markup("There are no records"),
        0 => html.markup("There are no records here"),
        shown if is_search => html.text(format_args!("{shown} found in {}", offsets(covered))),
        shown => html.text(counted(shown, "record", "records")),
    };
    if outcome.entries.len() > 1 {
        html.markup(match outcome.is_newest_first {
            true => ", newest first",
            false => ", oldest first",
        });
    }
    html.markup("</span>");
    if let Some(follows) = query.follows() {
        html.markup("<a id=\"follow\" href=\"?partition=")
            .url_part(&query.partition);
        html.markup(match follows {
            true => "\" title=\"The list waits while a record is open\">Stop following</a>",
            false => "&amp;follow=1\">Follow new records</a>",
        });
    }
    neighbours(outcome, query, html);
    html.markup("</p>");
    let lines = if is_search { usize::MAX } else { LINES };
    if !outcome.entries.is_empty() {
        html.markup(
            "<div class=\"row titles\" aria-hidden=\"true\"><span>Partition</span><span>Offset</span>\
             <span>Time (UTC)</span><span>Key</span><span>Value</span></div>",
        );
    }
    for (number, entry) in outcome.entries.iter().enumerate() {
        // What was searched for may be in a header, or far into the value.
        let is_only_find = is_search && outcome.entries.len() == 1;
        row(
            entry,
            &outcome.filter,
            is_only_find || (number == 0 && query.names_record()),
            html,
        );
        if record(entry, topic, &outcome.filter, lines, html) {
            address(entry, html.markup("<p class=\"note\"><a href=\""));
            html.markup("\">Show the whole record</a></p>");
        }
        html.markup("</article></details>");
    }
    if outcome.entries.len() > 3 {
        neighbours(
            outcome,
            query,
            html.markup("<p class=\"pages\"><span></span>"),
        );
        html.markup("</p>");
    }
    html.markup("</section>");
}

/// Begin the `details` of an entry in a list, with its row.
fn row(entry: &Entry, filter: &Filter, is_open: bool, html: &mut Html) {
    html.markup(match is_open {
        true => "<details class=\"entry\" open>",
        false => "<details class=\"entry\">",
    });
    html.markup("<summary class=\"row\"><span>")
        .text(entry.partition)
        .markup("</span> <span>")
        .text(signed(entry.offset))
        .markup("</span> <span>");
    let Ok(contents) = &entry.contents else {
        html.markup("</span> <code></code> <span class=\"urgent\">unreadable</span></summary>");
        return;
    };
    html.text(time(entry.timestamp).trim_end_matches(" UTC"))
        .markup("</span> <code>");
    if let Some(key) = &contents.key {
        key.inline(filter, html);
    }
    html.markup("</code> <code>");
    if entry.is_aborted {
        html.markup("<span class=\"tag bad\">aborted</span> ");
    } else if entry.is_unstable {
        html.markup("<span class=\"tag warning\">uncommitted</span> ");
    }
    match &contents.value {
        Some(value) => value.inline(filter, html),
        None => _ = html.markup("<i>null</i>"),
    }
    html.markup("</code></summary>");
}

/// Links to the previous and the next page, if there are offsets for them.
fn neighbours(outcome: &Outcome, query: &Query, html: &mut Html) {
    let older = (
        Direction::Older,
        &outcome.older,
        outcome.offsets[0],
        "Older",
    );
    let newer = (
        Direction::Newer,
        &outcome.newer,
        outcome.offsets[2],
        "Newer",
    );
    let (previous, next) = match outcome.is_newest_first {
        true => (newer, older),
        false => (older, newer),
    };
    for ((direction, at, offsets, title), before, after) in [
        (previous, "\" rel=\"prev\">← ", "</a>"),
        (next, "\" rel=\"next\">", " →</a>"),
    ] {
        if offsets > 0 {
            query.link(direction, at, html.markup(" <a href=\""));
            html.markup(before).markup(title).markup(after);
        }
    }
}

/// One record. Returns false if it is known that there is none at the offset.
pub(super) fn single(outcome: &Outcome, query: &Query, topic: &str, html: &mut Html) -> bool {
    let offset: i64 = query.offset.parse().unwrap_or(-1);
    let entry = outcome
        .entries
        .first()
        .filter(|entry| match &entry.contents {
            Ok(_) => entry.offset == offset,
            Err((first, _)) => *first <= offset,
        });
    let is_unknown = outcome.notes.iter().any(|(_, note)| note.hides_records());
    match entry {
        None if is_unknown => notes(&outcome.notes, html),
        Some(entry) => {
            if record(entry, topic, &outcome.filter, usize::MAX, html) {
                html.markup("<p class=\"note\">The rest is too large for this page. This command prints all of it:</p><pre>")
                    .text(format_args!(
                        "ottla consume --partition {} --from {offset} --max-messages 1 --uncommitted --json -- {topic}",
                        entry.partition
                    ))
                    .markup("</pre>");
            }
            html.markup("</article>");
        }
        None => {
            notes(&outcome.notes, html);
            html.markup("<p>There is no record at offset ").text(signed(offset)).markup(
                ". It has been deleted or not been written yet, or the offset marks the end of a transaction.</p>",
            );
        }
    }
    html.markup("<p class=\"pages\"><a href=\"?partition=")
        .url_part(&query.partition)
        .markup("&amp;from=")
        .text(offset)
        .markup("\">The records from here on →</a></p>");
    entry.is_some() || is_unknown
}

/// Write the address of the page of one record.
fn address(entry: &Entry, html: &mut Html) {
    html.markup("?partition=")
        .text(entry.partition)
        .markup("&amp;offset=")
        .text(entry.offset);
}

/// Begin an `article` with an entry. Returns whether a part of it is left out.
fn record(entry: &Entry, topic: &str, filter: &Filter, lines: usize, html: &mut Html) -> bool {
    html.markup("<article class=\"record\"><p class=\"about\">");
    let contents = match &entry.contents {
        Ok(contents) => contents,
        Err((first, reason)) => {
            html.text(format_args!("partition {}", entry.partition))
                .markup("</p><p><span class=\"urgent\">Unreadable</span> ")
                .text(format_args!(
                    "from offset {} to {}: {reason}.",
                    signed(*first),
                    signed(entry.offset)
                ))
                .markup("</p>");
            return false;
        }
    };
    address(entry, html.markup("<a href=\""));
    html.markup("\">offset ")
        .text(signed(entry.offset))
        .markup("</a> <span>partition ")
        .text(entry.partition)
        .markup("</span> <span>")
        .text(time(entry.timestamp))
        .markup("</span> <span>")
        .text(bytes(contents.size as f64))
        .markup("</span>");
    if entry.is_aborted {
        html.markup(
            " <span class=\"tag bad\" title=\"Consumers with read_committed skip it\">aborted</span>",
        );
    } else if entry.is_unstable {
        html.markup(
            " <span class=\"tag\" title=\"Consumers with read_committed do not see it yet\">\
             waits for a transaction</span>",
        );
    }
    for schema in &contents.schemas {
        named_schema(schema, topic, html);
    }
    labels(contents, filter, html.markup("</p>"));
    let has_more_lines = match &contents.value {
        Some(value) => value.block(filter, lines, html),
        None => {
            html.markup("<p class=\"note\">null value (tombstone)</p>");
            false
        }
    };
    has_more_lines || contents.is_cut()
}

fn named_schema(schema: &NamedSchema, topic: &str, html: &mut Html) {
    let name = format!("{} schema {}", schema.side.name(), schema.id);
    html.markup(" <span class=\"tag\">");
    match schema.has_registry {
        true => {
            schema_link(schema.id, schema.side.subject(topic).as_str(), html);
            html.text(name).markup("</a>")
        }
        false => html.text(name),
    };
    if let Some(failure) = &schema.failure {
        html.text(format_args!(", not decoded: {failure}"));
    }
    html.markup("</span>");
}

/// Key and headers.
fn labels(contents: &Contents, filter: &Filter, html: &mut Html) {
    if let Some(key) = &contents.key {
        key.inline(filter, html.markup("<p class=\"labels\"><b>key</b> <code>"));
        html.markup("</code></p>");
    }
    if contents.headers.is_empty() {
        return;
    }
    html.markup("<p class=\"labels\"><b>headers</b>");
    for (key, value) in &contents.headers {
        key.inline(filter, html.markup(" <code class=\"tag\">"));
        match value {
            Some(value) => value.inline(filter, html.markup("<i>: </i>")),
            None => _ = html.markup("<i>: null</i>"),
        }
        html.markup("</code>");
    }
    if contents.more_headers > 0 {
        html.text(format_args!(" and {} more", contents.more_headers));
    }
    html.markup("</p>");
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
fn notes(notes: &[(i32, Note)], html: &mut Html) {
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
        html.markup("<p class=\"state\">").text(text).markup("</p>");
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Timestamp;

    use super::*;
    use crate::client::place::Place;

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
        let mut html = Html::default();
        let elsewhere =
            |partition, leader| (partition, Note::Unanswered(leader, "it hangs".to_owned()));
        notes(
            &[elsewhere(0, 2), elsewhere(1, 3), elsewhere(2, 2)],
            &mut html,
        );
        let html = html.finish();
        assert_eq!(html.matches("<p").count(), 2, "{html}");
        assert!(html.contains("Partitions 0, 2: unknown"), "{html}");
    }
}
