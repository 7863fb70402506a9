//! `ottla group reset-offsets`: plans the new offsets of groups, and shows, exports or commits them.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use ottla_client::{Client, Selection, topic_partition};
use ottla_protocol::declared::group_position::GroupPosition;
use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use ottla_runtime::computation::in_order::InOrder;
use serde_json::json;

use super::offsets_csv::{self, Offsets, OffsetsFile};
use super::positions::{self, Current, Positions};
use super::selected::{Selected, none_committed};
use super::undo;
use crate::configs::{GROUP, OF_GROUP};
use crate::connect::{CommandError, Common, notice};
use crate::exit::Exit;
use crate::place::{Located, Place, Readers};
use crate::surroundings::hint;
use crate::table::Table;
use crate::{configs, place, surroundings, visibility};

/// An offset from this one on that no log has reached is probably a time since the epoch.
const LIKE_A_TIME: i64 = 1_000_000_000;

/// Arguments of `ottla group reset-offsets`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("wanted").required(true).multiple(true).args(["to", "shift_by", "offsets", "from_file", "undo", "export"]))]
pub(crate) struct ResetArgs {
    #[command(flatten)]
    pub(super) common: Common,
    #[command(flatten)]
    target: Target,
    /// Reset only this topic, or one partition as TOPIC:PARTITION; repeatable. Defaults to all topics with
    /// committed offsets
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Print the new offsets as CSV for --from-file, like kafka-consumer-groups. Without a target, print the committed
    /// offsets
    #[arg(long, conflicts_with = "json")]
    export: bool,
    /// If the group does not exist yet, create it as a share group. Implied if it has share.* configs
    #[arg(long)]
    share: bool,
    /// Commit the new offsets. The group must have no active members
    #[arg(long, requires = "Target")]
    execute: bool,
    /// Group IDs. With --from-file, defaults to all groups in the file
    #[arg(value_name = "GROUP", required_unless_present = "from_file")]
    groups: Vec<String>,
}

/// Where a group is to continue.
#[derive(Args, Debug)]
#[group(multiple = false)]
struct Target {
    /// Reset target: `beginning` or `earliest`, `end` or `latest`, an offset, -N for the last N records per partition,
    /// or a time: 2026-01-31T12:30:00Z (UTC), @MILLISECONDS since the epoch, or relative, such as -2h
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = place::parse)]
    to: Option<Place>,
    /// Shift the committed offsets forward by N or back by -N, clamped to the log's range. To skip one record, use
    /// --shift-by 1 with --topic TOPIC:PARTITION. Transaction markers and aborted records count
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Comma-separated offsets per partition, such as orders:0=17,orders:1=20
    #[arg(long, value_name = "TOPIC:PARTITION=OFFSET", value_delimiter = ',', value_parser = exact_offset, conflicts_with = "topics")]
    offsets: Vec<(TopicPartition, Offset)>,
    /// Read the offsets from a CSV file with rows of TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET; - is
    /// standard input
    #[arg(long, value_name = "FILE", alias = "import")]
    from_file: Option<PathBuf>,
    /// Go back to the offsets before the last reset or delete-offsets, whichever tool made it. A second undo reverts
    /// the first. With TIME, go back to those before the last reset up to that time
    #[arg(long, value_name = "TIME", require_equals = true, value_parser = place::time)]
    undo: Option<Option<Timestamp>>,
}

fn exact_offset(text: &str) -> Result<(TopicPartition, Offset), &'static str> {
    let parse = || {
        let (partition, offset) = text.trim().split_once('=')?;
        let (topic, index) = partition.split_once(':')?;
        let offset = offset.parse().ok().filter(|it| *it >= 0)?;
        Some((topic_partition(topic, index.parse().ok()?), Offset(offset)))
    };
    parse().ok_or("it must be TOPIC:PARTITION=OFFSET")
}

/// What is going to happen to one group.
struct Plan {
    group: String,
    current: Current,
    new: Positions,
}

pub(super) async fn run(client: &Client, args: &ResetArgs) -> Result<Exit, CommandError> {
    let selected = Selected::parse(&args.topics)?;
    let groups = match &args.target.from_file {
        Some(path) => groups_in_file(path, &args.groups, &selected)?,
        None => {
            let exact = Offsets::from_iter(args.target.offsets.iter().cloned());
            let groups = args.groups.iter().cloned().distinct().into_iter();
            groups.map(|group| (group, exact.clone())).collect()
        }
    };
    // No group is moved unless all can be planned.
    let mut plans = Vec::new();
    for (group, exact) in groups {
        plans.push(Box::pin(plan(client, args, &selected, group, exact)).await?);
    }
    for (index, plan) in plans.iter().enumerate().filter(|_| args.execute) {
        let moved = positions::set(client, &plan.group, plan.current.is_share, &plan.new).await;
        if let Err(error) = moved {
            if index > 0 {
                print(args, &plans[..index])?;
                notice("only these groups are reset");
            }
            return Err(error.into());
        }
    }
    print(args, &plans)?;
    if !args.execute && !args.export {
        hint("Nothing is changed yet; --execute commits these offsets.");
    }
    Ok(Exit::Success)
}

/// The `named` groups or else all of a file, each with its selected offsets.
fn groups_in_file(
    path: &Path,
    named: &[String],
    selected: &Selected,
) -> Result<Vec<(String, Offsets)>, CommandError> {
    let faulty = |reason: &dyn std::fmt::Display| {
        CommandError::Config(format!("{}: {reason}", path.display()))
    };
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") {
        surroundings::input().read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|mut file| file.read_to_end(&mut bytes))
    };
    read.map_err(|error| faulty(&error))?;
    let mut groups = match (offsets_csv::parse(&bytes).map_err(|it| faulty(&it))?, named) {
        (OffsetsFile::OneGroup(offsets), [group]) => BTreeMap::from([(group.clone(), offsets)]),
        (OffsetsFile::OneGroup(_), _) => {
            return Err(faulty(&"its rows name no group, so name exactly one"));
        }
        (OffsetsFile::ByGroup(groups), _) => groups,
    };
    groups.retain(|group, offsets| {
        offsets.retain(|partition, _| selected.has(partition));
        !offsets.is_empty() && (named.is_empty() || named.contains(group))
    });
    if let Some(group) = named.iter().find(|it| !groups.contains_key(*it)) {
        return Err(faulty(&format_args!("no row applies to group {group}")));
    }
    let all = groups.values().flatten();
    let all = Offsets::from_iter(all.map(|(partition, offset)| (partition.clone(), *offset)));
    match selected.unmatched(&all) {
        Some(name) => Err(faulty(&format_args!("it has no offset in {name}"))),
        None => Ok(groups.into_iter().collect()),
    }
}

async fn plan(
    client: &Client,
    args: &ResetArgs,
    selected: &Selected,
    group: String,
    exact: Offsets,
) -> Result<Plan, CommandError> {
    let target = &args.target;
    let mut current = positions::read(client, &group).await?;
    let mut new = if let Some(until) = target.undo {
        let previous = undo::previous(client, &group, selected, until, &current.positions).await?;
        within_logs(client, previous).await?
    } else if !exact.is_empty() {
        let exact = exact.into_iter();
        let exact = exact.map(|(partition, it)| (partition, GroupPosition::at(it.0)));
        within_logs(client, exact.collect()).await?
    } else {
        // The group's offsets in a hidden topic would stay as they are. A preview only lists what it would change.
        if args.execute && selected.is_empty() {
            visibility::require_all_topics_or_names(client).await?;
        }
        match (target.to, target.shift_by) {
            (Some(place), _) => at_place(client, &group, selected, &current, place).await?,
            (None, Some(shift)) => shifted(client, &group, selected, &current, shift).await?,
            (None, None) => committed(&group, selected, &current)?,
        }
    };
    if target.undo.is_none() {
        keep_finished(&current.positions, &mut new);
    }
    if !current.is_share && current.positions.is_empty() && target.undo.is_none() {
        current.is_share = args.share || has_share_configs(client, &group).await;
        let creates = if current.is_share {
            "a share group"
        } else {
            "a consumer or streams group; for a share group, add --share"
        };
        hint(&format!(
            "Group {group} has no offsets yet. If it does not exist, a reset creates {creates}."
        ));
    }
    if args.share && !current.is_share {
        let reason = format!("group {group} exists, and is not a share group");
        return Err(CommandError::Failed(reason));
    }
    Ok(Plan {
        group,
        current,
        new,
    })
}

/// A share group that moves forward does not get the records again that it has finished.
fn keep_finished(current: &Positions, new: &mut Positions) {
    for (partition, position) in new {
        if let Some(old) = current.get(partition)
            && old.offset < position.offset
        {
            position.finished.clone_from(&old.finished);
        }
    }
}

/// False too if the user may not see its configs.
async fn has_share_configs(client: &Client, group: &str) -> bool {
    let Ok(connection) = client.any().await else {
        return false;
    };
    let all = configs::resource_configs(&connection, GROUP, group).await;
    let mut all = all.iter().flatten();
    all.any(|it| it.config_source == OF_GROUP && it.name.starts_with("share."))
}

/// The selected positions of a group, of which there must be some.
fn committed(
    group: &str,
    selected: &Selected,
    current: &Current,
) -> Result<Positions, CommandError> {
    let mut positions = current.positions.clone();
    positions.retain(|partition, _| selected.has(partition));
    match selected.unmatched(&positions) {
        Some(name) => Err(none_committed(group, &name)),
        None if positions.is_empty() => Err(none_committed(group, "any topic")),
        None => Ok(positions),
    }
}

async fn at_place(
    client: &Client,
    group: &str,
    selected: &Selected,
    current: &Current,
    place: Place,
) -> Result<Positions, CommandError> {
    let selection = if !selected.is_empty() {
        selected.selection()
    } else if !current.positions.is_empty() {
        Selection::from_topics(
            &current
                .positions
                .keys()
                .map(|it| it.topic.clone())
                .distinct(),
        )
    } else {
        let how = if surroundings::is_process() {
            "with --topic"
        } else {
            "to reset"
        };
        return Err(CommandError::Failed(format!(
            "group {group} has committed no offsets: name the topics {how}"
        )));
    };
    let logs = place::locate_for(place, client, &selection, Readers::Unknown, &|_| true).await?;
    if let Some(name) = selected.unmatched(&logs) {
        return Err(no_such_partition(&name));
    }
    if let Place::Offset(offset) = place
        && offset.0 >= LIKE_A_TIME
        && logs.values().all(|log| log.end < offset)
    {
        return Err(CommandError::Failed(format!(
            "no partition has reached offset {0}. If that is a time in milliseconds, write @{0}",
            offset.0
        )));
    }
    let logs = logs.into_iter();
    Ok(logs
        .map(|(partition, log)| (partition, GroupPosition::at(log.offset.0)))
        .collect())
}

async fn shifted(
    client: &Client,
    group: &str,
    selected: &Selected,
    current: &Current,
    shift: i64,
) -> Result<Positions, CommandError> {
    let mut positions = committed(group, selected, current)?;
    let logs = logs_of(client, &positions).await?;
    for ((partition, position), log) in positions.iter_mut().zip(logs) {
        let unfinished = log.end.0 - position.offset;
        if (current.inexact.get(partition)).is_some_and(|lag| *lag != Some(unfinished)) {
            return Err(CommandError::Failed(format!(
                "the cluster does not tell which records of {partition} share group {group} has finished, so a shift \
                 would deliver them again; choose an offset with --to"
            )));
        }
        position.offset = position
            .offset
            .saturating_add(shift)
            .clamp(log.start.0, log.end.0);
        if shift < 0 {
            position.finished.clear();
        }
    }
    Ok(positions)
}

/// Moves each offset into its log. A negative one, which stands for none, stays.
async fn within_logs(client: &Client, mut positions: Positions) -> Result<Positions, CommandError> {
    let logs = logs_of(client, &positions).await?;
    let mut outside = 0;
    for (position, log) in positions.values_mut().zip(logs) {
        let within = position.offset.clamp(log.start.0, log.end.0);
        if position.offset >= 0 && position.offset != within {
            position.offset = within;
            outside += 1;
        }
    }
    if outside > 0 {
        notice(&format!(
            "the offset is outside the log in {outside} of the partitions, which get their first or last offset instead"
        ));
    }
    Ok(positions)
}

/// The log of each partition, in their order.
async fn logs_of(client: &Client, positions: &Positions) -> Result<Vec<Located>, CommandError> {
    let selection = Selection::from_partitions(positions.keys().cloned().collect());
    let logs =
        place::locate_for(Place::End, client, &selection, Readers::Unknown, &|_| true).await?;
    let log = |it: &TopicPartition| {
        let missing = || no_such_partition(&format!("{}:{}", it.topic, it.partition));
        logs.get(it).copied().ok_or_else(missing)
    };
    positions.keys().map(log).collect()
}

fn no_such_partition(name: &str) -> CommandError {
    CommandError::Failed(format!("{name}: there is no such partition"))
}

fn print(args: &ResetArgs, plans: &[Plan]) -> Result<(), CommandError> {
    let offset = |position: &GroupPosition| Some(position.offset).filter(|it| *it >= 0);
    if args.export {
        let groups = Vec::from_iter(plans.iter().map(|plan| {
            let new = plan.new.iter();
            let new =
                new.filter_map(|(partition, it)| Some((partition.clone(), Offset(offset(it)?))));
            (plan.group.as_str(), new.collect())
        }));
        return Ok(offsets_csv::write(surroundings::output(), &groups)?);
    }
    let columns = &[
        "group",
        "topic",
        "partition",
        "committedOffset",
        "newOffset",
    ];
    let mut table = Table::new(args.common.json, columns);
    for plan in plans {
        for (partition, position) in &plan.new {
            table.row([
                plan.group.as_str().into(),
                partition.topic.as_str().into(),
                partition.partition.0.into(),
                json!(plan.current.positions.get(partition).and_then(offset)),
                json!(offset(position)),
            ]);
        }
    }
    Ok(table.print()?)
}
