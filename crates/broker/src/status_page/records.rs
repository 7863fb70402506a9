//! The records of a topic, as this broker's replicas have them: `/topics/NAME/records`.
//!
//! `query` reads what is asked for, `scan` finds the records in the logs with a limit on its work, `batch` decodes them,
//! `filter` chooses among them, and `view` and `excerpt` show them. All of it runs on a blocking thread.

use std::ops::Range;

use ottla_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use ottla_storage::fs::Source;

use super::html::Html;
use crate::broker::Broker;
use crate::client::place::Place;
use crate::partition::Partition;
use crate::partition::topic::Topic;
use filter::Filter;
use query::{MAX_PARTITIONS, Query};
use scan::{Cursor, Direction, MAX_TIME, Search};
use view::{Note, Outcome};

mod batch;
mod excerpt;
mod filter;
mod query;
mod scan;
mod view;

/// Number of records on a page.
const RECORDS: usize = 25;

/// Write the page. Returns whether what it is about exists.
pub(super) fn page(broker: &Broker, topic: &Topic, query: &str, html: &mut Html) -> bool {
    let query = Query::of(query);
    view::heading(&topic.name, &query, html);
    if topic.internal {
        html.markup(
            "<p>The records of internal topics are not shown. They hold the state of groups and transactions.</p>",
        );
        return false;
    }
    if query.offset.is_empty() {
        view::form(&query, topic.partition_count(), html);
    }
    match read(broker, topic, &query) {
        Ok(outcome) if query.offset.is_empty() => {
            view::list(&outcome, &query, html);
            true
        }
        Ok(outcome) => view::single(&outcome, &query, &topic.name, html),
        Err(reason) => {
            html.markup("<p class=\"state\" role=\"alert\">")
                .text(reason)
                .markup("</p>");
            true
        }
    }
}

/// Find the records of one page.
fn read(broker: &Broker, topic: &Topic, query: &Query) -> Result<Outcome, String> {
    let deadline = broker.clock().monotonic() + MAX_TIME;
    let is_late = || broker.clock().monotonic() >= deadline;
    let partitions = query.partitions(topic.partition_count())?;
    let (place, filter) = (query.place()?, Filter::new(&query.key, &query.text)?);
    let direction = match (&query.page, place) {
        (Some((direction, _)), _) => *direction,
        (None, Place::End) => Direction::Older,
        (None, _) => Direction::Newer,
    };
    let mut notes = Vec::new();
    if query.partition.is_empty() && topic.partition_count() > MAX_PARTITIONS {
        notes.push((0, Note::MorePartitions));
    }
    let mut cursors = Vec::new();
    for (number, index) in partitions.clone().enumerate() {
        let Some(partition) = replica(broker, topic, index, &mut notes) else {
            continue;
        };
        let place = match &query.page {
            None => place,
            Some((_, offsets)) => Place::Offset(Offset(offsets.get(number).copied().unwrap_or(0))),
        };
        match open(broker, partition, place, &is_late, &mut notes) {
            Ok(cursor) => cursors.push(cursor),
            Err(error) => notes.push((index, Note::Unreadable(error.to_string()))),
        }
    }
    let is_whole = !query.offset.is_empty();
    let search = Search {
        direction,
        filter: &filter,
        wanted: if is_whole { 1 } else { RECORDS },
        is_whole,
        is_late: &is_late,
    };
    let begins: Vec<_> = cursors.iter().map(|one| one.position(direction)).collect();
    let mut entries = scan::scan(&mut cursors, &search);
    let ends: Vec<_> = cursors.iter().map(|one| one.position(direction)).collect();
    let is_stopped =
        entries.len() < search.wanted && cursors.iter().any(|one| one.has_more(direction));
    let is_newest_first = place == Place::End;
    if is_newest_first != (direction == Direction::Older) {
        entries.reverse();
    }
    let (lower, upper) = match direction {
        Direction::Older => (&ends, &begins),
        Direction::Newer => (&begins, &ends),
    };
    let mut outcome = Outcome {
        entries,
        filter,
        direction,
        is_newest_first,
        is_stopped,
        older: positions(&partitions, &cursors, lower),
        newer: positions(&partitions, &cursors, upper),
        offsets: [0; 3],
        notes,
    };
    for (number, cursor) in cursors.into_iter().enumerate() {
        let bounds = [cursor.start, lower[number], upper[number], cursor.end];
        for (part, sum) in outcome.offsets.iter_mut().enumerate() {
            *sum = sum.saturating_add(bounds[part + 1] - bounds[part]);
        }
        let note = cursor.error.map(Note::Unreadable);
        outcome
            .notes
            .extend(note.map(|note| (cursor.partition, note)));
    }
    Ok(outcome)
}

/// This broker's replica of a partition. `notes` gets what a reader must know about it.
fn replica<'a>(
    broker: &Broker,
    topic: &'a Topic,
    index: i32,
    notes: &mut Vec<(i32, Note)>,
) -> Option<&'a Partition> {
    let replica = topic.replica_in(LeaderEpoch::NONE, PartitionIndex(index));
    let replica = replica.ok().map(|partition| &**partition);
    if replica.is_some_and(|partition| partition.assignment().is_leader()) {
        return replica;
    }
    let image = broker.metadata().image();
    let registered = image.topics.get(topic.id);
    let registration = registered.and_then(|topic| topic.partition(PartitionIndex(index)));
    let leader = registration.map(|known| known.leader);
    let leader = leader.filter(|leader| leader.0 >= 0 && *leader != broker.metadata().node_id());
    let note = match (replica, leader) {
        (Some(_), _) => Note::Follower,
        (None, Some(leader)) => Note::Elsewhere(leader.0),
        (None, None) => Note::Offline,
    };
    notes.push((index, note));
    replica
}

/// A cursor at `place`, in the part of the log that consumers see.
fn open<'a>(
    broker: &Broker,
    partition: &'a Partition,
    place: Place,
    is_late: &dyn Fn() -> bool,
    notes: &mut Vec<(i32, Note)>,
) -> Result<Cursor<'a>, ottla_storage::ReadError> {
    let (index, now) = (partition.id.partition.0, broker.now());
    let visible = partition.visible_via(Source::Disk, now)?;
    if visible.next_due.is_some() {
        notes.push((index, Note::NotDue));
    }
    // Records that are only in the remote tier are not shown.
    let start = partition.reader().local_start_offset();
    let end = visible.offsets.high_watermark.max(start);
    let stable = visible.offsets.last_stable.0;
    let cursor = |at| Cursor::new(index, partition.reader(), start.0..end.0, stable, at);
    let found = match (place, place.time(now)) {
        (_, Some(time)) => {
            let found = partition.reader().offset_for_timestamp(time, end)?;
            found.map(|found| found.offset)
        }
        (Place::Last(count), None) => Some(Offset(scan::back(cursor(end.0), count, is_late))),
        (_, None) => None,
    };
    Ok(cursor(place.offset(start, end, found).0))
}

/// An offset for each of `partitions`, where a link continues. Those without a cursor are at their beginning.
fn positions(partitions: &Range<i32>, cursors: &[Cursor<'_>], offsets: &[i64]) -> Vec<i64> {
    let mut all = vec![0; partitions.len()];
    for (cursor, offset) in cursors.iter().zip(offsets) {
        all[(cursor.partition - partitions.start).unsigned_abs() as usize] = *offset;
    }
    all
}
