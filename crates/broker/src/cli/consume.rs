//! `ottla consume`: prints the records of topics, like `cat`, or with `--follow` like `tail -f`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, IsTerminal, StdoutLock, Write, stdout};
use std::ops::ControlFlow;
use std::time::Duration;

use clap::Args;
use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};

use super::connect::{self, CommandError, ConnectArgs};
use super::escapes::unescape;
use super::exit::Exit;
use super::place::{Place, Readers};
use super::progress::Progress;
use super::signals;
use crate::client::Client;
use crate::client::consumer::{Consumer, Fetched, Position};
use crate::client::membership::{HEARTBEAT, Membership, is_out};
use crate::clock::{Clock, SystemClock};
use crate::shutdown::Shutdown;
use format::{Format, Part, Printer};

mod format;

/// Bytes that are collected before they are written.
const BUFFER: usize = 256 << 10;

/// What to read, and how to print it.
#[derive(Args, Debug)]
pub(super) struct ConsumeArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    /// Names of topics
    #[arg(required = true)]
    topics: Vec<String>,
    /// Where to begin: beginning, end, an offset, -N for the last N of each partition, a time such as
    /// 2026-01-31T12:30:00Z (UTC) or @MILLISECONDS, or a time ago such as -2h
    #[arg(long, value_name = "PLACE", default_value = "beginning", allow_hyphen_values = true, value_parser = Place::parse)]
    from: Place,
    /// Where to end, a place as for --from: before this offset, or before the first record at this time or later. With
    /// --follow the command waits for an offset or time that has not come yet
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = Place::parse)]
    until: Option<Place>,
    /// Wait for new records instead of ending after the last one; `--from end` does so by itself
    #[arg(short, long)]
    follow: bool,
    /// End after this number of records
    #[arg(short = 'n', long, value_name = "NUMBER")]
    max_messages: Option<u64>,
    /// Read only this partition; repeatable
    #[arg(short, long = "partition", value_name = "NUMBER")]
    partitions: Vec<i32>,
    /// Share the partitions with the other members of this group and continue where it has stopped; --from is for
    /// partitions in which it has not read yet
    #[arg(short, long, value_name = "NAME", conflicts_with = "partitions")]
    group: Option<String>,
    /// Print the key before the value, with this text between them. \t is a tab
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = template_text)]
    key_separator: Option<TemplateText>,
    /// Print one JSON object per record, which `ottla produce --json` reads
    #[arg(long, conflicts_with_all = ["key_separator", "format", "null", "delimiter"])]
    json: bool,
    /// Template for a record: %s value, %k key, %h headers, %T timestamp, %t topic, %p partition, %o offset, %S and %K
    /// sizes of value and key, \n line feed, \t tab
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["key_separator", "delimiter"], value_parser = Format::parse)]
    format: Option<Format>,
    /// Text for a null key or value; the default is nothing
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    null: String,
    /// Text after each record; the default is a line feed
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = template_text)]
    delimiter: Option<TemplateText>,
    /// Also print records of transactions that are open or aborted
    #[arg(long)]
    uncommitted: bool,
}

#[derive(Clone, Debug)]
struct TemplateText(Vec<u8>);

fn template_text(text: &str) -> Result<TemplateText, String> {
    unescape(text).map(TemplateText)
}

/// Runs the command.
pub(super) fn run(args: &ConsumeArgs) -> Exit {
    connect::run(&args.connect, async |client| consume(&client, args).await)
}

async fn consume(client: &Client, args: &ConsumeArgs) -> Result<Exit, CommandError> {
    let now = SystemClock.now();
    // A time ago must not move while the command runs.
    let fixed = |place: Place| place.time(now).map_or(place, Place::At);
    let until = args.until.map(fixed);
    let (is_backwards, can_wait) = match (fixed(args.from), until) {
        (from, Some(Place::At(end))) => {
            (matches!(from, Place::At(start) if start > end), end > now)
        }
        (from, Some(Place::Offset(end))) => {
            (matches!(from, Place::Offset(start) if start > end), true)
        }
        (Place::Last(start), Some(Place::Last(end))) => (start < end, false),
        (_, until) => (false, until.is_none()),
    };
    if is_backwards {
        return Err(CommandError::Config("--until is before --from".to_owned()));
    }
    let shutdown = signals::listen()?;
    let to_terminal = stdout().is_terminal();
    let mut reading = Reading {
        follows: can_wait && (args.follow || args.from == Place::End),
        until,
        max: args.max_messages.unwrap_or(u64::MAX),
        progress: Progress::new(!to_terminal),
        printer: Printer {
            out: BufWriter::with_capacity(BUFFER, stdout().lock()),
            format: format(args),
            null: args.null.clone().into_bytes(),
            to_terminal,
        },
        records: 0,
        bytes: 0,
    };
    let exit = match &args.group {
        Some(group) => read_as_member(client, args, group, &mut reading, &shutdown).await?,
        None => read_alone(client, args, &mut reading, &shutdown).await?,
    };
    Ok(exit)
}

/// Reads all partitions, or those that the flags name.
async fn read_alone(
    client: &Client,
    args: &ConsumeArgs,
    reading: &mut Reading,
    shutdown: &Shutdown,
) -> Result<Exit, CommandError> {
    let mut read = BTreeMap::<TopicPartition, Position>::new();
    loop {
        let positions = positions(client, args, None, reading.follows, reading.until);
        let mut positions = signals::or_interrupted(shutdown, positions).await?;
        for (partition, position) in &mut positions {
            position.next = read
                .get(partition)
                .map_or(position.next, |known| known.next);
        }
        let all = positions.values().map(left).sum();
        let mut consumer = Consumer::new(client, positions, !args.uncommitted);
        loop {
            let fetched = tokio::select! {
                biased;
                () = shutdown.requested() => return reading.interrupted(),
                () = wait_until(reading.deadline()) => break,
                fetched = consumer.next() => fetched?,
            };
            let Some(fetched) = fetched else {
                return Ok(Exit::Success);
            };
            reading.print(&fetched)?;
            if reading.is_complete() {
                return Ok(Exit::Success);
            }
            reading.show_progress(&consumer, all);
        }
        // The time of `--until` has come, so its offsets can be found now.
        reading.follows = false;
        read.clone_from(consumer.positions());
    }
}

/// Waits until the clock shows `time`; without one, for ever.
async fn wait_until(time: Option<Timestamp>) {
    let Some(time) = time else {
        return std::future::pending().await;
    };
    // The clock can be set in the meantime.
    while let left @ 1.. = time.0.saturating_sub(SystemClock.now().0) {
        tokio::time::sleep(Duration::from_millis(left.unsigned_abs().min(1000))).await;
    }
}

/// Reads what a group assigns to this command, from where the group has stopped. Offsets are committed after their records
/// are written to standard output, so that none is lost; after a crash some come again.
async fn read_as_member(
    client: &Client,
    args: &ConsumeArgs,
    group: &str,
    reading: &mut Reading,
    shutdown: &Shutdown,
) -> Result<Exit, CommandError> {
    let membership = Membership::join(client, group, &args.topics);
    let mut membership = signals::or_interrupted(shutdown, membership).await?;
    let exit = read_generations(client, args, &mut membership, reading, shutdown).await;
    // Whatever has happened, the others need not wait for this member.
    let left = membership.leave().await;
    let exit = exit?;
    left?;
    Ok(exit)
}

/// Reads until the end; again from the start whenever the partitions are assigned anew.
async fn read_generations(
    client: &Client,
    args: &ConsumeArgs,
    membership: &mut Membership<'_>,
    reading: &mut Reading,
    shutdown: &Shutdown,
) -> Result<Exit, CommandError> {
    let group = membership.group().to_owned();
    'generations: loop {
        let committed = client.committed_offsets(&group).await?;
        let mine = AssignedPartitions {
            partitions: membership.assigned(),
            committed: &committed,
        };
        let positions =
            positions(client, args, Some(&mine), reading.follows, reading.until).await?;
        let all = positions.values().map(left).sum();
        let mut consumer = Consumer::new(client, positions, !args.uncommitted);
        let mut read = BTreeMap::new();
        let mut beat_at = SystemClock.monotonic() + HEARTBEAT;
        loop {
            let until_beat = beat_at.saturating_sub(SystemClock.monotonic());
            let ending = tokio::select! {
                biased;
                () = shutdown.requested() => Some(reading.interrupted()),
                () = wait_until(reading.deadline()) => {
                    reading.follows = false;
                    if !commit(client, membership, &mut read).await? {
                        membership.rejoin().await?;
                    }
                    continue 'generations;
                }
                () = tokio::time::sleep(until_beat) => {
                    beat_at = SystemClock.monotonic() + HEARTBEAT;
                    let is_member = commit(client, membership, &mut read).await?
                        && membership.heartbeat().await?;
                    if !is_member {
                        membership.rejoin().await?;
                        continue 'generations;
                    }
                    None
                }
                fetched = consumer.next() => match fetched? {
                    Some(fetched) => {
                        read.extend(reading.print(&fetched)?);
                        reading.show_progress(&consumer, all);
                        reading.is_complete().then_some(Ok(Exit::Success))
                    }
                    None => Some(Ok(Exit::Success)),
                },
            };
            if let Some(ending) = ending {
                if !commit(client, membership, &mut read).await? {
                    return Err(CommandError::Failed(format!(
                        "group {group} has given the partitions to others before the last offsets were committed: \
                         some records will come again"
                    )));
                }
                return ending;
            }
        }
    }
}

/// Commit what is read; `false` if the group has gone on without this member.
async fn commit(
    client: &Client,
    membership: &Membership<'_>,
    read: &mut BTreeMap<TopicPartition, Offset>,
) -> Result<bool, CommandError> {
    if read.is_empty() {
        return Ok(true);
    }
    match client
        .commit_offsets(membership.group(), membership.member(), read)
        .await
    {
        Ok(()) => {
            read.clear();
            Ok(true)
        }
        Err(error) if is_out(&error) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The output, and how far it is.
struct Reading {
    follows: bool,
    /// Where it ends.
    until: Option<Place>,
    /// Number of records to print.
    max: u64,
    progress: Progress,
    printer: Printer<BufWriter<StdoutLock<'static>>>,
    records: u64,
    bytes: u64,
}

impl Reading {
    /// Print records up to the maximum. Returns the next offset of each partition.
    fn print(
        &mut self,
        fetched: &[Fetched],
    ) -> Result<Vec<(TopicPartition, Offset)>, CommandError> {
        let mut next = Vec::new();
        for part in fetched {
            if self.is_complete() {
                break;
            }
            self.bytes += part.size() as u64;
            let Self {
                printer,
                records,
                max,
                ..
            } = self;
            let outcome = part.records(|offset, timestamp, record| {
                if let Err(error) = printer.print(&part.partition, offset, timestamp, record) {
                    return ControlFlow::Break(Err(error));
                }
                *records += 1;
                match *records < *max {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(Ok(offset.plus(1))),
                }
            });
            let end = match outcome.map_err(|error| CommandError::Failed(error.to_string()))? {
                ControlFlow::Continue(()) => {
                    let next = part.next_offset();
                    part.until.map_or(next, |until| next.min(until))
                }
                ControlFlow::Break(offset) => offset?,
            };
            next.push((part.partition.clone(), end));
        }
        self.printer.out.flush()?;
        Ok(next)
    }

    /// The time at which following ends.
    fn deadline(&self) -> Option<Timestamp> {
        match self.until {
            Some(Place::At(time)) if self.follows => Some(time),
            _ => None,
        }
    }

    fn is_complete(&self) -> bool {
        self.records >= self.max
    }

    /// A signal is how following ends; otherwise there was more to read.
    fn interrupted(&self) -> Result<Exit, CommandError> {
        match self.follows {
            true => Ok(Exit::Success),
            false => Err(CommandError::Interrupted(format!(
                "interrupted after {} records",
                self.records
            ))),
        }
    }

    /// `all` is the number of offsets that there were at first.
    fn show_progress(&mut self, consumer: &Consumer<'_>, all: i64) {
        let left: i64 = consumer.positions().values().map(left).sum();
        let unsigned = |offsets| u64::try_from(offsets).unwrap_or(0);
        let share = (unsigned(all - left), unsigned(all));
        self.progress.show(
            self.records,
            self.bytes,
            Some(share).filter(|_| !self.follows),
        );
    }
}

/// What a member of a group reads, and where the group has stopped.
struct AssignedPartitions<'a> {
    partitions: &'a BTreeSet<TopicPartition>,
    committed: &'a BTreeMap<TopicPartition, Offset>,
}

/// Offsets that are not read yet.
fn left(position: &Position) -> i64 {
    let end = position.end.unwrap_or(position.next);
    (end.0 - position.next.0).max(0)
}

/// Where each partition begins, and where it ends unless the command follows it.
async fn positions(
    client: &Client,
    args: &ConsumeArgs,
    mine: Option<&AssignedPartitions<'_>>,
    follows: bool,
    until: Option<Place>,
) -> Result<BTreeMap<TopicPartition, Position>, CommandError> {
    let is_wanted = |partition: &TopicPartition| {
        let is_mine = mine.is_none_or(|mine| mine.partitions.contains(partition));
        is_mine && (args.partitions.is_empty() || args.partitions.contains(&partition.partition.0))
    };
    let needs_start = |partition: &TopicPartition| {
        is_wanted(partition) && mine.is_none_or(|mine| !mine.committed.contains_key(partition))
    };
    let (topics, readers) = (&args.topics, Readers::of_isolation(!args.uncommitted));
    let located = args
        .from
        .locate_for(client, topics, readers, &needs_start)
        .await?;
    for wanted in &args.partitions {
        if !located
            .keys()
            .any(|partition| partition.partition.0 == *wanted)
        {
            return Err(CommandError::Failed(format!(
                "there is no partition {wanted}; {} has {} from 0",
                args.topics.join(", "),
                located.len()
            )));
        }
    }
    let ends = match until {
        Some(until) => {
            until
                .locate_for(client, topics, readers, &is_wanted)
                .await?
        }
        None => BTreeMap::new(),
    };
    let located = located
        .into_iter()
        .filter(|(partition, _)| is_wanted(partition));
    let positions = located.map(|(partition, located)| {
        let committed = mine.and_then(|mine| mine.committed.get(&partition));
        let end = match (until, ends.get(&partition)) {
            (Some(Place::Offset(offset)), _) if follows => Some(offset),
            (_, Some(found)) => Some(found.offset).filter(|at| !follows || *at < found.end),
            (_, None) => Some(located.end).filter(|_| !follows),
        };
        let position = Position {
            next: committed.map_or(located.offset, |offset| *offset),
            end,
        };
        (partition, position)
    });
    Ok(positions.collect())
}

fn format(args: &ConsumeArgs) -> Format {
    if args.json {
        return Format::Json;
    }
    if let Some(format) = &args.format {
        return format.clone();
    }
    let key = args.key_separator.iter();
    let key = key.flat_map(|text| [Part::Key, Part::Text(text.0.clone())]);
    let delimiter = args
        .delimiter
        .as_ref()
        .map_or(b"\n".to_vec(), |text| text.0.clone());
    let value = [Part::Value, Part::Text(delimiter)];
    Format::Template(key.chain(value).collect())
}
