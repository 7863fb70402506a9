//! `ottla cluster replicate`: gives all topics their replicas, and then their `min.insync.replicas`.

use std::collections::BTreeMap;
use std::io::{Write, stdout};

use clap::{Args, value_parser};
use ottla_client::{Client, ClientError, Retry, TIMEOUT, check};
use ottla_config::topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use ottla_controller::planner::Broker;
use ottla_metadata::replication_settings::{DEFAULT_FACTOR, SAFE_FACTOR, SAFE_MIN_ISR};
use ottla_protocol::ResponseError;
use ottla_protocol::messages::BrokerId;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use serde_json::json;

use super::layout::Layout;
use super::min_insync_replicas::{KEY, Raise, Setting, Settings};
use super::reassignment::{Goal, MAX_PLANS, MoveArgs, Plan, cancel, only_shown, until_interrupted};
use super::{layout, listed};
use crate::configs;
use crate::configs::{BROKER, OF_BROKER, OF_TOPIC, TOPIC};
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::table::Table;

/// The internal topics, and the keys with their replication factors.
const INTERNAL: [(&str, &str); 3] = [
    (OFFSETS_TOPIC, "offsets.topic.replication.factor"),
    (
        TRANSACTIONS_TOPIC,
        "transaction.state.log.replication.factor",
    ),
    (
        SHARE_STATE_TOPIC,
        "share.coordinator.state.topic.replication.factor",
    ),
];

/// What topics should have.
#[derive(Args, Clone, Debug)]
pub(crate) struct Wanted {
    /// Minimum replication factor for every topic. Defaults to default.replication.factor or, if that is 1, to 3
    /// (capped at the number of brokers)
    #[arg(short = 'r', long, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Minimum min.insync.replicas for every topic. Defaults to the cluster's value, but at least 2 for topics with
    /// three or more replicas
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    min_insync_replicas: Option<u16>,
}

/// The configs of some brokers, by id.
pub(super) struct Defaults(Vec<(i32, Vec<DescribeConfigsResourceResult>)>);

impl Defaults {
    pub(super) async fn read(client: &Client, brokers: &[Broker]) -> Result<Self, ClientError> {
        let mut all = Vec::new();
        for Broker { id, .. } in brokers {
            let connection = client.broker(BrokerId(*id)).await?;
            all.push((
                *id,
                configs::resource_configs(&connection, BROKER, &id.to_string()).await?,
            ));
        }
        Ok(Self(all))
    }

    /// The brokers that know `key`, with their values.
    fn values(&self, key: &str) -> Vec<(i32, usize)> {
        let all = self.0.iter();
        all.filter_map(|(id, set)| Some((*id, configs::value(set, key)?.parse().ok()?)))
            .collect()
    }

    fn highest(&self, key: &str) -> usize {
        let values = self.values(key).into_iter().map(|(_, value)| value);
        values.max().unwrap_or(1)
    }

    /// The highest `default.replication.factor`.
    pub(super) fn factor(&self) -> usize {
        self.highest(DEFAULT_FACTOR)
    }
}

/// [`Wanted`] with its defaults filled in.
struct Target {
    factor: usize,
    /// The factors of the topics in [`INTERNAL`].
    internal: [usize; 3],
    minimum: usize,
}

impl Target {
    /// `usable` brokers can take replicas now, and `down` more are registered.
    fn new(
        wanted: &Wanted,
        defaults: &Defaults,
        usable: usize,
        down: usize,
    ) -> Result<Self, CommandError> {
        let given = wanted.replication_factor.map(usize::from);
        let factor = given.unwrap_or(match defaults.factor() {
            ..=1 => (SAFE_FACTOR as usize).min(usable + down).max(1),
            factor => factor,
        });
        if factor > usable {
            return Err(CommandError::Failed(format!(
                "{factor} replicas need {factor} brokers that are running and not drained, but the cluster has {usable}: start \
                 more, or give a lower --replication-factor"
            )));
        }
        let usual = if factor < SAFE_FACTOR as usize {
            1
        } else {
            SAFE_MIN_ISR as usize
        };
        let minimum = wanted.min_insync_replicas.map(usize::from);
        let minimum = minimum.unwrap_or(defaults.highest(KEY).clamp(usual, factor));
        if minimum > factor {
            return Err(CommandError::Config(format!(
                "--min-insync-replicas {minimum} is more than the {factor} replicas of a topic"
            )));
        }
        let internal = |(_, key)| given.unwrap_or(defaults.highest(key).clamp(factor, usable));
        Ok(Self {
            factor,
            internal: INTERNAL.map(internal),
            minimum,
        })
    }

    fn factor_of(&self, topic: &str) -> usize {
        let internal = INTERNAL.iter().position(|(name, _)| *name == topic);
        internal.map_or(self.factor, |at| self.internal[at])
    }

    async fn plan(&self, client: &Client) -> Result<Plan, CommandError> {
        Plan::make(client, Goal::Grow(&|topic| self.factor_of(topic))).await
    }

    /// Says what the settings of the brokers lack. They cannot be changed from here.
    fn advise(&self, defaults: &Defaults, layout: &Layout) {
        let (factor, topics) = (self.factor, layout.topics());
        let missing = (INTERNAL.iter()).filter(|(name, _)| !topics.iter().any(|it| it == name));
        let missing = missing.map(|(name, key)| (format!("Topic {name}"), *key));
        for (what, key) in missing.chain([("New topics".to_owned(), DEFAULT_FACTOR)]) {
            let values = defaults.values(key).into_iter();
            let low: Vec<_> = values.filter(|it| it.1 < factor).map(|it| it.0).collect();
            if !low.is_empty() {
                eprintln!(
                    "{what} will be created with fewer than {factor} replicas: set {key}={factor} in the settings of all nodes, \
                     and restart them one by one. It is lower on brokers {}.",
                    listed(&low)
                );
            }
        }
        if defaults.factor() > factor {
            eprintln!(
                "{DEFAULT_FACTOR} is {}, so `ottla cluster status` warns of topics with {factor} replicas.",
                defaults.factor()
            );
        }
    }
}

pub(super) async fn run(
    client: &Client,
    wanted: &Wanted,
    args: &MoveArgs,
    json: bool,
) -> Result<Exit, CommandError> {
    if args.cancel {
        return cancel(client, &[], json).await;
    }
    let running = layout::running_brokers(&client.metadata(Some(&[]), false).await?);
    let defaults = Defaults::read(client, &running).await?;
    let mut usable = 0;
    for broker in &running {
        usable += usize::from(!layout::is_drained(client, broker.id).await);
    }
    let registered = layout::registered_brokers(client).await?;
    let down = registered.map_or(0, |ids| ids.len().saturating_sub(running.len()));
    let target = Target::new(wanted, &defaults, usable, down)?;
    let plan = target.plan(client).await?;
    plan.print(json)?;
    let settings = read_settings(client, &plan.layout).await?;
    let raise = settings.raise(&BTreeMap::new(), target.minimum);
    print_raise(&settings, &raise, json)?;
    let holds = settings.holds(&growing(&plan), target.minimum);
    if !holds.held.is_empty() {
        eprintln!(
            "{} topics have fewer replicas than their {KEY}. While they are copied it is set to the number that they have, so \
             that writes go on.",
            holds.held.len()
        );
    }
    for topic in &holds.stalled {
        let value = settings.topics.get(topic).map_or(0, |it| it.value);
        eprintln!(
            "Topic {topic} has {KEY}={value}, so it refuses writes with acks=all while it is copied. To avoid that, lower the \
             value for that time."
        );
    }
    if !args.execute {
        target.advise(&defaults, &plan.layout);
        return Ok(only_shown(plan.has_work() || raise != Raise::default()));
    }
    let work = execute(client, plan, &target, args.throttle, json);
    let exit = until_interrupted(Box::pin(work)).await?;
    eprintln!(
        "All topics have a replication factor of at least {}, and a {KEY} of at least {}.",
        target.factor, target.minimum
    );
    target.advise(&defaults, &Layout::read(client).await?);
    Ok(exit)
}

/// The topics that get more replicas, each with the fewest that one of its partitions has now.
fn growing(plan: &Plan) -> BTreeMap<&str, usize> {
    let mut topics = BTreeMap::new();
    for one in (plan.moves.iter()).filter(|one| one.after.len() > one.before.len()) {
        let fewest = topics.entry(&*one.partition.topic).or_insert(usize::MAX);
        *fewest = one.before.len().min(*fewest);
    }
    topics
}

async fn read_settings(client: &Client, layout: &Layout) -> Result<Settings, ClientError> {
    let defaults = Defaults::read(client, &layout.brokers).await?.values(KEY);
    let mut settings = Settings {
        defaults: defaults.into_iter().map(|(_, value)| value).collect(),
        topics: BTreeMap::new(),
    };
    for topic in configs::describe(&*client.any().await?, TOPIC, &layout.topics(), &[KEY]).await? {
        let name = topic.resource_name.to_string();
        if topic.error_code != ResponseError::UnknownTopicOrPartition.code() {
            let what = format!("configs of topic {name}");
            check(topic.error_code, topic.error_message.as_ref(), what)?;
        }
        if let Some(config) = topic.configs.iter().find(|config| &*config.name == KEY) {
            let value = config.value.as_deref().and_then(|text| text.parse().ok());
            let setting = Setting {
                value: value.unwrap_or(1),
                is_inherited: ![OF_TOPIC, OF_BROKER].contains(&config.config_source),
            };
            settings.topics.insert(name, setting);
        }
    }
    Ok(settings)
}

fn print_raise(settings: &Settings, raise: &Raise, json: bool) -> Result<(), CommandError> {
    let mut table = Table::new(
        json,
        &["topic", "minInsyncReplicas", "newMinInsyncReplicas"],
    );
    if let Some(value) = raise.default {
        let name = (!json).then_some("(default)");
        table.row([
            json!(name),
            json!(settings.defaults.iter().min()),
            value.into(),
        ]);
    }
    for (name, value) in &raise.topics {
        let now = settings.topics.get(name).map(|it| it.value);
        table.row([json!(name), json!(now), json!(value)]);
    }
    if !table.is_empty() {
        if !json {
            writeln!(stdout())?;
        }
        table.print()?;
        eprintln!("{KEY} is raised when the replicas are in sync.");
    }
    Ok(())
}

async fn execute(
    client: &Client,
    mut plan: Plan,
    target: &Target,
    rate: u64,
    json: bool,
) -> Result<(), CommandError> {
    let mut held = BTreeMap::new();
    for round in 1.. {
        let settings = read_settings(client, &plan.layout).await?;
        let mut values = Vec::new();
        for (name, value) in settings.holds(&growing(&plan), target.minimum).held {
            if let Some(before) = settings.topics.get(&name) {
                held.entry(name.clone()).or_insert(*before);
            }
            values.push((name, Some(value)));
        }
        set(client, TOPIC, values).await?;
        plan.execute(client, rate).await?;
        plan = target.plan(client).await?;
        if growing(&plan).is_empty() || round == MAX_PLANS {
            break;
        }
        eprintln!("New topics need replicas as well.");
        plan.print(json)?;
    }
    let layout = wait_until_in_sync(client).await?;
    let raise = (read_settings(client, &layout).await?).raise(&held, target.minimum);
    let default = raise.default.map(|value| (String::new(), Some(value)));
    set(client, BROKER, Vec::from_iter(default)).await?;
    set(client, TOPIC, raise.topics).await?;
    match growing(&plan).into_keys().next() {
        None => Ok(()),
        Some(topic) => Err(CommandError::Failed(format!(
            "topics with too few replicas keep being created, such as {topic}: set {DEFAULT_FACTOR} on all nodes, and run the \
             command again"
        ))),
    }
}

/// Sets `min.insync.replicas` for resources of one kind, or resets it.
async fn set(
    client: &Client,
    kind: i8,
    values: Vec<(String, Option<usize>)>,
) -> Result<(), ClientError> {
    let change = |value: Option<usize>| vec![(KEY.to_owned(), value.map(|it| it.to_string()))];
    let resources = values
        .into_iter()
        .map(|(name, value)| (name, change(value)));
    configs::alter(&*client.any().await?, kind, &Vec::from_iter(resources)).await
}

/// A higher `min.insync.replicas` could stop the writes to a partition whose replicas are not in sync.
async fn wait_until_in_sync(client: &Client) -> Result<Layout, CommandError> {
    let mut retry = Retry::within(TIMEOUT);
    loop {
        let layout = Layout::read(client).await?;
        let mut all = layout.partitions.iter();
        let Some((behind, _)) = all.find(|(_, it)| it.in_sync.len() < it.replicas.len()) else {
            return Ok(layout);
        };
        let reason = format!("replicas of {behind} are not in sync");
        if !retry.wait_because(&reason).await {
            return Err(CommandError::Failed(format!(
                "{reason}, so {KEY} is not raised yet: run the command again when `ottla cluster \
                 status` finds no problem"
            )));
        }
    }
}
