//! `ottla mirror verify`: compares mirrors with their source record by record.

use ottla_protocol::declared::ottla_mirror::MirrorTopic;
use ottla_protocol::ids::Offset;
use serde_json::json;

use super::brokers::Reports;
use super::log_comparison::{Side, compare};
use super::selection::{Selection, check_origin};
use crate::cli::connect::{CommandError, notice};
use crate::cli::exit::Exit;
use crate::cli::table::Table;
use crate::client::configs::{self, TOPIC};
use crate::client::{Client, ClientError};

#[derive(Default)]
struct Counts {
    equal: u64,
    compacted: u64,
    /// Offsets of the source below the mirror's log start.
    expired: i64,
    /// Offsets of the source beyond the mirror's end.
    lag: i64,
}

pub(super) async fn run(client: &Client, selection: &Selection) -> Result<Exit, CommandError> {
    let reports = Reports::read(client).await?;
    let (mirrors, source) = (
        selection.mirrors(&reports)?,
        selection.connect(client, &reports).await?,
    );
    let mut table = Table::new(
        selection.common.json,
        &["topic", "equal", "compacted", "expired", "lag", "result"],
    );
    let (mut exit, mut is_partial) = (Exit::Success, false);
    for mirror in &mirrors {
        let mut counts = Counts::default();
        let outcome = verify(client, &source, mirror, &mut counts).await;
        is_partial |= counts.compacted > 0;
        if outcome.is_err() {
            exit = Exit::Failure;
        }
        let result = outcome.map_or_else(|error| error.without_options(), |()| "ok".to_owned());
        table.row([
            json!(mirror.name),
            json!(counts.equal),
            json!(counts.compacted),
            json!(counts.expired),
            json!(counts.lag),
            json!(result),
        ]);
    }
    table.print()?;
    if is_partial {
        notice(
            "the records under COMPACTED are only in one of the clusters. They are not compared, so a missed tombstone is not found",
        );
    }
    Ok(exit)
}

async fn verify(
    client: &Client,
    source: &Client,
    mirror: &MirrorTopic,
    counts: &mut Counts,
) -> Result<(), ClientError> {
    for topic in source
        .metadata(Some(std::slice::from_ref(&mirror.name)), false)
        .await?
        .topics
    {
        check_origin(mirror, source, &topic).map_err(ClientError::Invalid)?;
    }
    let own = configs::of(&*client.any().await?, TOPIC, &mirror.name).await?;
    let is_compacted =
        configs::value(&own, "cleanup.policy").is_some_and(|it| it.contains("compact"));
    let mut sides = Side::both(client, source, &mirror.name).await?;
    for (partition, there) in &sides[1].logs {
        let here = sides[0].logs.get(partition).cloned().unwrap_or_default();
        counts.expired += (here.start.min(there.end).0 - there.start.0).max(0);
        counts.lag += (there.end.0 - here.end.max(there.start).0).max(0);
    }
    let mut differences = Vec::new();
    for partition in sides[0].logs.clone().keys() {
        let compared = compare(&mut sides, partition, Offset(0), is_compacted).await?;
        counts.equal += compared.equal;
        counts.compacted += compared.compacted;
        differences.extend(compared.difference.map(|at| {
            format!(
                "partition {} differs from offset {at} on",
                partition.partition
            )
        }));
    }
    match differences.is_empty() {
        true => Ok(()),
        false => Err(ClientError::Invalid(differences.join("; "))),
    }
}
