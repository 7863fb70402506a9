//! `ottla mirror status` and `ottla mirror resume`.

use ottla_client::Client;
use ottla_client::mirror::state::{Lag, WAITING, state_name};
use ottla_protocol::declared::ottla_mirror::{MirrorPartition, MirrorTopic, OttlaMirrorRequest};
use ottla_runtime::computation::in_order::InOrder;
use serde_json::{Value, json};

use super::brokers::Reports;
use super::selection::{Selection, names};
use crate::connect::{CommandError, notice};
use crate::exit::Exit;
use crate::table::Table;

pub(super) async fn show(
    client: &Client,
    source: Option<&str>,
    by_partition: bool,
    json: bool,
) -> Result<Exit, CommandError> {
    let reports = Reports::read(client).await?;
    let is_wanted = |name: &str| source.is_none_or(|wanted| wanted == name);
    let mirrors: Vec<_> = reports
        .mirrors()
        .into_values()
        .filter(|it| is_wanted(&it.source))
        .collect();
    if let Some(name) =
        source.filter(|name| mirrors.is_empty() && reports.settings(name).next().is_none())
    {
        return Err(CommandError::Config(format!(
            "no broker has a source {name}"
        )));
    }
    match by_partition {
        true => partition_table(&mirrors, json).print()?,
        false => topic_table(&mirrors, json).print()?,
    }
    let sources = reports
        .answers
        .values()
        .flat_map(|it| &it.sources)
        .filter(|it| is_wanted(&it.name));
    let problems = sources.flat_map(|it| {
        it.problems.iter().map(|problem| {
            format!(
                "topics, configs or offsets of {} are not copied: {problem}",
                it.name
            )
        })
    });
    let mut problems = problems.chain(reports.absent.iter().cloned()).distinct();
    for name in mirrors.iter().map(|it| &it.source).distinct() {
        let [skipping, others] = Reports::groups(client, name).await?;
        others
            .iter()
            .for_each(|line| notice(&format!("{name}: {line}")));
        problems.extend(skipping.iter().map(|line| format!("{name}: {line}")));
    }
    problems.iter().for_each(|problem| notice(problem));
    let is_well = problems.is_empty()
        && mirrors
            .iter()
            .flat_map(|it| &it.partitions)
            .all(|it| it.state < WAITING);
    Ok(if is_well {
        Exit::Success
    } else {
        Exit::Failure
    })
}

/// The lag in records and in seconds. What is not known is null.
fn lag(partitions: &[MirrorPartition]) -> [Value; 2] {
    let lag = Lag::from_partitions(partitions);
    let has_time = partitions.iter().all(|it| it.lag_ms >= 0);
    [
        json!((!lag.is_partial).then_some(lag.records)),
        json!(has_time.then_some(lag.ms / 1000)),
    ]
}

fn topic_table(mirrors: &[MirrorTopic], json: bool) -> Table {
    let mut table = Table::new(
        json,
        &[
            "source",
            "topic",
            "partitions",
            "state",
            "lag",
            "lagSeconds",
            "reason",
        ],
    );
    for mirror in mirrors {
        let Some(worst) = mirror
            .partitions
            .iter()
            .min_by_key(|it| (-it.state, it.reason.is_empty()))
        else {
            continue;
        };
        let alike = mirror
            .partitions
            .iter()
            .filter(|it| it.state == worst.state && !it.reason.is_empty());
        let reason = match alike.count() {
            0 => None,
            1 => Some(format!("partition {}: {}", worst.index, worst.reason)),
            count => Some(format!(
                "partition {}: {} (--partitions shows {} more)",
                worst.index,
                worst.reason,
                count - 1
            )),
        };
        let [records, seconds] = lag(&mirror.partitions);
        table.row([
            json!(mirror.source),
            json!(mirror.name),
            json!(mirror.partitions.len()),
            json!(state_name(worst.state)),
            records,
            seconds,
            json!(reason),
        ]);
    }
    table
}

fn partition_table(mirrors: &[MirrorTopic], json: bool) -> Table {
    let mut table = Table::new(
        json,
        &[
            "source",
            "topic",
            "partition",
            "state",
            "end",
            "lag",
            "lagSeconds",
            "reason",
        ],
    );
    for mirror in mirrors {
        for it in &mirror.partitions {
            let [records, seconds] = lag(std::slice::from_ref(it));
            let (end, reason) = (
                (it.end >= 0).then_some(it.end),
                Some(&it.reason).filter(|it| !it.is_empty()),
            );
            table.row([
                json!(mirror.source),
                json!(mirror.name),
                json!(it.index),
                json!(state_name(it.state)),
                json!(end),
                records,
                seconds,
                json!(reason),
            ]);
        }
    }
    table
}

pub(super) async fn resume(
    client: &Client,
    selection: &Selection,
    yes: bool,
) -> Result<Exit, CommandError> {
    let failed = |text: &str| Err(CommandError::Failed(text.to_owned()));
    let mut mirrors = selection.mirrors(&Reports::read(client).await?)?;
    mirrors.retain_mut(|mirror| {
        mirror.partitions.retain(|it| it.can_resume);
        !mirror.partitions.is_empty()
    });
    if mirrors.is_empty() {
        return failed("no partition can be resumed; `ottla mirror status` shows their states");
    }
    partition_table(&mirrors, selection.common.json).print()?;
    if !yes {
        return failed(
            "nothing was changed. With --yes, these partitions go on without what is missing. A mirror that follows the \
             source's log start then also deletes its records before that start",
        );
    }
    let request = OttlaMirrorRequest {
        source: selection.name.clone(),
        resume: names(&mirrors),
        ..Default::default()
    };
    if let Some(absent) = Reports::after(client, &request).await?.absent.first() {
        return failed(absent);
    }
    notice("these partitions are resumed");
    Ok(Exit::Success)
}
