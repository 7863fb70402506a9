//! `ottla mirror promote`: makes mirrors ordinary topics. All selected topics are checked before any is promoted.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use clap::Args;
use ottla_protocol::declared::ottla_mirror::{MirrorPartition, MirrorTopic, OttlaMirrorRequest};
use ottla_protocol::ids::{Offset, TopicPartition};
use serde_json::json;

use super::brokers::Reports;
use super::selection::{Selection, check_origin, names};
use crate::cli::connect::{CommandError, notice};
use crate::cli::exit::Exit;
use crate::cli::table::{Table, report};
use crate::client::configs::{self, TOPIC};
use crate::client::{
    Client, ClientError, OffsetSpec, PATIENCE, Retry, topic_name, topic_partition,
};
use crate::clock::{Clock, SystemClock};
use crate::computation::in_order::InOrder;
use crate::config::mirror_source::pattern;
use crate::config::mirror_topic::{DIVERGED, ORIGIN, SOURCE};
use crate::mirror::report::{COPYING, Lag, STARTING, STOPPED, state_name};
use crate::mirror::source_topic::{is_internal, leaders, name_of, shadowed};

/// For this long nothing must have been written to the source.
const QUIET: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(250);
/// How often the command says what it waits for.
const NOTICE: Duration = Duration::from_secs(10);

type Ends = BTreeMap<TopicPartition, Option<Offset>>;

#[derive(Args, Debug)]
pub(in crate::cli) struct PromoteArgs {
    #[command(flatten)]
    pub(super) selection: Selection,
    /// How long to wait until the source is quiet and everything is copied
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u32,
    /// Promote without asking the source, because it is gone. Records can be missing, and open transactions are aborted
    #[arg(long)]
    force: bool,
    /// With --force: do it. Without this option, the command only shows what it would cost
    #[arg(long, requires = "force")]
    yes: bool,
}

pub(super) async fn run(client: &Client, args: &PromoteArgs) -> Result<Exit, CommandError> {
    let (reports, selection) = (Reports::read(client).await?, &args.selection);
    let mirrors = selection.mirrors(&reports)?;
    if args.force {
        show_costs(&mirrors, selection.common.json)?;
        if !args.yes {
            return Err(CommandError::Failed(
                "nothing was changed. Add --yes to promote at this cost".to_owned(),
            ));
        }
        remove_configs(client, &names(&mirrors), selection.common.json).await?;
        return Ok(Exit::Success);
    }
    let source = selection
        .connect(client, &reports)
        .await
        .inspect_err(|error| {
            if matches!(error, CommandError::Failed(_)) {
                notice("nothing was promoted. If the source is gone for good, use --force");
            }
        })?;
    let mut promotion = Promotion {
        client,
        source: &source,
        selection,
        mirrors,
        ends: Ends::new(),
        written: None,
        quiet_since: Duration::ZERO,
    };
    let notes = promotion
        .wait(Duration::from_secs(args.timeout.into()))
        .await?;
    remove_configs(client, &names(&promotion.mirrors), selection.common.json).await?;
    notes.iter().for_each(|note| notice(note));
    let later = Retry::within(PATIENCE)
        .run(async || promotion.source_ends().await)
        .await;
    let later = later.map_err(|error| {
        format!(
            "the source could not be checked for late records: {}",
            error.without_options()
        )
    });
    let checked = later.and_then(|later| match written_between(&promotion.ends, &later).collect::<Vec<_>>() {
        late if late.is_empty() => Ok(()),
        late => Err(format!("a producer has written to the source in the meantime. These records may be missing here: {}", late.join(", "))),
    });
    checked
        .map_err(|fault| CommandError::Failed(format!("the topics are promoted, but {fault}")))?;
    Ok(Exit::Success)
}

fn written_between(before: &Ends, after: &Ends) -> impl Iterator<Item = String> {
    after.iter().filter_map(|(partition, end)| {
        let known = before.get(partition).copied().flatten().unwrap_or_default();
        (known != end.unwrap_or_default()).then(|| format!("{partition} from offset {known} on"))
    })
}

/// A planned promotion while it waits.
struct Promotion<'a> {
    client: &'a Client,
    source: &'a Client,
    selection: &'a Selection,
    mirrors: Vec<MirrorTopic>,
    ends: Ends,
    /// The last write to the source that was seen.
    written: Option<String>,
    quiet_since: Duration,
}

impl Promotion<'_> {
    /// Waits until nothing is missing. Returns what the operator should know.
    async fn wait(&mut self, limit: Duration) -> Result<Vec<String>, CommandError> {
        let start = SystemClock.monotonic();
        let (deadline, mut next_notice) = (start + limit.max(QUIET + 4 * POLL), start + NOTICE);
        loop {
            let error = match self.check().await {
                Ok(notes) => return Ok(notes),
                Err(error) => error,
            };
            let (now, cause) = (SystemClock.monotonic(), error.without_options());
            if !error.is_retriable() || now >= deadline {
                return Err(CommandError::Failed(format!(
                    "nothing was promoted: {cause}"
                )));
            }
            if now >= next_notice {
                notice(&format!("waiting: {cause}"));
                next_notice = now + NOTICE;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// An error that can be retried says what is still missing.
    async fn check(&mut self) -> Result<Vec<String>, ClientError> {
        let reports = Reports::read(self.client).await?;
        self.mirrors = self
            .selection
            .mirrors(&reports)
            .map_err(|error| ClientError::Invalid(error.to_string()))?;
        self.check_quiet().await?;
        self.check_complete(&reports)?;
        self.check_source_is_promoted().await?;
        let mut notes = Vec::from_iter(self.topics_left_behind(&reports).await?);
        let request = OttlaMirrorRequest {
            source: self.selection.name.clone(),
            sync: names(&self.mirrors),
            ..Default::default()
        };
        let synced = Reports::after(self.client, &request).await?;
        let syncs = || synced.answers.values().map(|it| &it.sync);
        if let Some(problem) = synced
            .absent
            .iter()
            .chain(syncs().flat_map(|it| &it.problems))
            .next()
        {
            return Err(ClientError::NotAvailable(problem.clone()));
        }
        let shards: BTreeSet<_> = syncs().flat_map(|it| &it.shards).collect();
        if syncs().any(|it| shards.len() < it.shard_count as usize) {
            return Err(ClientError::NotAvailable(
                "some groups have no coordinator here".to_owned(),
            ));
        }
        // Offsets are limited by the high watermarks, which an election here can lower for a moment.
        let (after, epochs) = (synced.mirrors(), |it: &MirrorTopic| {
            it.partitions
                .iter()
                .map(|it| it.leader_epoch)
                .collect::<Vec<_>>()
        });
        if self
            .mirrors
            .iter()
            .any(|before| after.get(&before.name).map(epochs) != Some(epochs(before)))
        {
            return Err(ClientError::NotAvailable(
                "leaders are moving here".to_owned(),
            ));
        }
        self.check_complete(&synced)?;
        self.check_quiet().await?;
        notes.extend(syncs().flat_map(|it| it.notes.clone()));
        Ok(notes)
    }

    async fn source_ends(&self) -> Result<Ends, ClientError> {
        let metadata = self
            .source
            .metadata(Some(&names(&self.mirrors)), false)
            .await?;
        let topics: HashMap<_, _> = metadata.topics.iter().map(|it| (name_of(it), it)).collect();
        let mut leaders = BTreeMap::new();
        for mirror in &self.mirrors {
            let wrong =
                |cause: &str| ClientError::Invalid(format!("topic {}: {cause}", mirror.name));
            let topic = topics
                .get(&*mirror.name)
                .ok_or_else(|| wrong("the source does not have it"))?;
            check_origin(mirror, self.source, topic).map_err(|cause| wrong(&cause))?;
            let name = topic_name(&mirror.name);
            leaders.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| (topic_partition(&name, it.partition_index), it.leader_id)),
            );
        }
        if let Some((partition, _)) = leaders.iter().find(|(_, leader)| leader.0 < 0) {
            return Err(ClientError::NotAvailable(format!(
                "{partition} has no leader at the source"
            )));
        }
        self.source
            .list_offsets(&leaders, OffsetSpec::Latest, false)
            .await
    }

    async fn check_quiet(&mut self) -> Result<(), ClientError> {
        let ends = self.source_ends().await?;
        if ends != self.ends {
            self.written = written_between(&self.ends, &ends)
                .next()
                .filter(|_| !self.ends.is_empty());
            (self.ends, self.quiet_since) = (ends, SystemClock.monotonic());
        }
        match &self.written {
            _ if SystemClock.monotonic() >= self.quiet_since + QUIET => Ok(()),
            Some(place) => Err(ClientError::NotAvailable(format!(
                "producers still write to the source, such as to {place}"
            ))),
            None => Err(ClientError::NotAvailable(format!(
                "the source has not been watched for {} s yet",
                QUIET.as_secs()
            ))),
        }
    }

    fn check_complete(&self, reports: &Reports) -> Result<(), ClientError> {
        let mirrors = reports.mirrors();
        for name in names(&self.mirrors) {
            let partitions = mirrors.get(&name).map_or(&[][..], |it| &it.partitions);
            let at_source = |index| {
                self.ends
                    .get(&topic_partition(&topic_name(&name), index))
                    .copied()
                    .flatten()
            };
            if let Some(it) = partitions.iter().find(|it| it.state == STOPPED) {
                return Err(ClientError::Invalid(format!(
                    "{name}-{} has stopped, because {}",
                    it.index, it.reason
                )));
            }
            let lacking = partitions.iter().find_map(|it| {
                Some(format!(
                    "{name}-{} {}",
                    it.index,
                    lack(it, at_source(it.index))?
                ))
            });
            let narrow = || {
                at_source(partitions.len() as i32)
                    .map(|_| format!("topic {name} has more partitions at the source"))
            };
            if let Some(cause) = lacking.or_else(narrow) {
                return Err(ClientError::NotAvailable(cause));
            }
        }
        Ok(())
    }

    /// A source that is a mirror itself can lack records, however quiet it is.
    async fn check_source_is_promoted(&self) -> Result<(), ClientError> {
        let described = configs::describe(
            &*self.source.any().await?,
            TOPIC,
            &names(&self.mirrors),
            &[SOURCE],
        )
        .await?;
        match described
            .iter()
            .find(|it| configs::value(&it.configs, SOURCE).is_some())
        {
            Some(it) => Err(ClientError::Invalid(format!(
                "topic {} is a mirror at the source too; promote it there first",
                &*it.resource_name
            ))),
            None => Ok(()),
        }
    }

    /// When all mirrors are promoted, tells of the source's other topics whose records are not here. Those that match the
    /// brokers' expression are waited for.
    async fn topics_left_behind(&self, reports: &Reports) -> Result<Option<String>, ClientError> {
        if !self.selection.topics.is_empty() {
            return Ok(None);
        }
        let (here, there) = (
            self.client.metadata(None, false).await?,
            self.source.metadata(None, false).await?,
        );
        let [local, remote] =
            [&here, &there].map(|it| it.topics.iter().map(name_of).collect::<BTreeSet<_>>());
        let mirrors = reports.mirrors();
        let is_ordinary = |name: &str| {
            local.contains(name) && remote.contains(name) && !mirrors.contains_key(name)
        };
        let ours = self
            .client
            .list_offsets(&leaders(&here, &is_ordinary), OffsetSpec::Latest, false)
            .await?;
        let theirs = self
            .source
            .list_offsets(&leaders(&there, &is_ordinary), OffsetSpec::Latest, false)
            .await?;
        let behind = theirs.iter().filter(|(id, end)| {
            ours.get(id).copied().flatten().unwrap_or_default() < end.unwrap_or_default()
        });
        let behind = behind
            .map(|(id, _)| (&*id.topic, shadowed(&id.topic)))
            .distinct();
        let absent = remote
            .difference(&local)
            .filter(|it| !is_internal(it))
            .map(|it| (*it, format!("topic {it} has no mirror")));
        let left: Vec<_> = behind.into_iter().chain(absent).collect();
        let wanted = pattern(
            reports
                .settings(&self.selection.name)
                .next()
                .map_or("", |it| &it.topics),
        )
        .map_err(ClientError::Invalid)?;
        match left.iter().find(|(name, _)| wanted.is_match(name)) {
            Some((_, cause)) => Err(ClientError::NotAvailable(format!(
                "{cause}. To leave it behind, name the topics to promote"
            ))),
            None => Ok(left.first().map(|(_, cause)| {
                format!(
                    "topics that stay behind at the source: {}. For example, {cause}",
                    left.len()
                )
            })),
        }
    }
}

/// What keeps a partition from being promoted.
fn lack(partition: &MirrorPartition, source_end: Option<Offset>) -> Option<String> {
    let MirrorPartition {
        state,
        end,
        last_stable,
        reason,
        ..
    } = partition;
    Some(match (*state, source_end) {
        (STARTING, _) => "has not been compared with the source yet".to_owned(),
        (COPYING, None) => "has no end at the source".to_owned(),
        (COPYING, Some(source)) if source.0 != *end => {
            format!("ends at offset {end} here, and at {source} at the source")
        }
        (COPYING, _) if last_stable < end => {
            format!("has an open transaction from offset {last_stable} on")
        }
        (COPYING, _) => return None,
        _ => format!("is waiting, because {reason}"),
    })
}

/// Lists each partition that is not known to be complete.
fn show_costs(mirrors: &[MirrorTopic], json: bool) -> Result<(), CommandError> {
    let mut table = Table::new(
        json,
        &[
            "topic",
            "partition",
            "state",
            "knownMissing",
            "lagSeconds",
            "openTransactionFrom",
        ],
    );
    for mirror in mirrors {
        for it in mirror
            .partitions
            .iter()
            .filter(|it| it.lag_ms != 0 || lack(it, Some(Offset(it.source_end))).is_some())
        {
            let missing = (it.source_end >= 0).then(|| Lag::of([it]).records);
            let (seconds, open) = (
                (it.lag_ms >= 0).then_some(it.lag_ms / 1000),
                (it.last_stable < it.end).then_some(it.last_stable),
            );
            table.row([
                json!(mirror.name),
                json!(it.index),
                json!(state_name(it.state)),
                json!(missing),
                json!(seconds),
                json!(open),
            ]);
        }
    }
    if !table.is_empty() {
        table.print()?;
    }
    notice(
        "records that were not copied yet stay missing. LAG-SECONDS is the longest time for which they can be missing",
    );
    notice("open transactions are aborted. One of them can be committed in other partitions");
    notice("groups may read records again, because their offsets are older than at the source");
    notice(
        "the retention of the topics applies again, also to records that only the mirrors still have",
    );
    Ok(())
}

/// Returns when no running broker takes the topics for mirrors any more.
async fn remove_configs(
    client: &Client,
    topics: &[String],
    json: bool,
) -> Result<(), CommandError> {
    let removal = [SOURCE, ORIGIN, DIVERGED].map(|key| (key.to_owned(), None));
    let changes: Vec<_> = topics
        .iter()
        .map(|topic| (topic.clone(), removal.to_vec()))
        .collect();
    // A missing permission for one topic must not leave the others promoted.
    Retry::within(PATIENCE)
        .run(async || configs::validate(&*client.any().await?, TOPIC, &changes).await).await.inspect_err(|_| notice("nothing was promoted. That takes Alter on the cluster, and AlterConfigs on each topic"))?;
    let removed = Retry::within(PATIENCE).run(async || {
        configs::alter(&*client.any().await?, TOPIC, &changes).await?;
        let left = Reports::read(client).await?.mirrors();
        match topics.iter().find(|topic| left.contains_key(*topic)) {
            Some(topic) => Err(ClientError::NotAvailable(format!(
                "a broker still takes {topic} for a mirror"
            ))),
            None => Ok(()),
        }
    });
    let unsure = |error| {
        CommandError::Failed(format!(
            "{error}. Some topics may be promoted; `ottla mirror status` shows the others"
        ))
    };
    removed.await.map_err(unsure)?;
    for topic in topics {
        report(
            json,
            &json!({"topic": topic, "result": "promoted"}),
            &format!("promoted {topic}"),
        )?;
    }
    Ok(())
}
