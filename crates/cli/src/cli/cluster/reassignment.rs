//! A plan that moves replicas: how the commands of `ottla cluster` make it, show it and carry it out.
//!
//! The commands keep no state. All moves are handed to the controllers at once, and a plan begins where the running moves
//! will end, so a second run only waits for them and completes the rest.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write, stdout};
use std::pin::Pin;
use std::time::Duration;

use clap::Args;
use ottla_protocol::ids::TopicPartition;
use serde_json::json;

use super::cordon;
use super::layout::{self, Layout};
use super::listed;
use super::planner::{self, Broker, Partition, Scope, VACANT};
use super::throttle::Throttle;
use crate::cli::connect::CommandError;
use crate::cli::exit::Exit;
use crate::cli::progress::size;
use crate::cli::signals;
use crate::cli::table::{Table, report};
use crate::client::{Client, Move, PATIENCE, Retry};
use crate::clock::{Clock, SystemClock};
use crate::config::units;

/// Time between two lines of progress, and at most between two questions to the controller.
const INTERVAL: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// How often a command plans again, because new topics need moves too.
pub(super) const MAX_PLANS: usize = 5;

/// How replicas are moved.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct MoveArgs {
    /// Carry out the plan, and wait until it is done. If you press Ctrl-C, the moves continue in the cluster. Run the
    /// command again to complete them
    #[arg(long)]
    pub(super) execute: bool,
    /// Bytes per second that each broker may send and receive for the moves, or `off` for no limit. The rate must be
    /// higher than the rate at which producers write to the moving partitions
    #[arg(long, value_name = "RATE", default_value = "50MB", value_parser = rate)]
    pub(super) throttle: u64,
    /// Cancel all moves that are in progress, and remove the throttles
    #[arg(long, conflicts_with = "execute")]
    pub(super) cancel: bool,
}

/// Bytes per second, or 0 for no limit.
fn rate(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(0);
    }
    match units::rate(text)? {
        0 => Err("nothing would move; `off` is no limit".to_owned()),
        rate => Ok(rate.min(i64::MAX.unsigned_abs())),
    }
}

/// What a plan is for.
#[derive(Clone, Copy)]
pub(super) enum Goal<'a> {
    /// Spread these topics, or all if there are none.
    Spread(&'a [String]),
    /// Empty these brokers.
    Drain(&'a [i32]),
    /// Give each topic at least the number of replicas that this function returns for its name.
    Grow(&'a dyn Fn(&str) -> usize),
}

/// What is to be done.
pub(super) struct Plan {
    pub(super) layout: Layout,
    /// All moves by partition, including those that are running.
    pub(super) moves: Vec<Move>,
    /// Those that have to be started.
    new: Vec<Move>,
    /// The leaders to elect at the end.
    leaders: BTreeMap<TopicPartition, i32>,
    /// Size of the largest replica of each partition, bytes.
    sizes: BTreeMap<TopicPartition, u64>,
    /// The brokers that may have replicas afterwards.
    pub(super) staying: Vec<Broker>,
    /// Other running brokers, which get no replicas.
    cordoned: Vec<i32>,
    /// The brokers to empty.
    drained: Vec<i32>,
    throttle: Throttle,
}

/// Ends a command that was run without `--execute`.
pub(super) fn only_shown(has_work: bool) -> Exit {
    if has_work {
        eprintln!("Nothing is changed yet; --execute carries this out.");
    }
    Exit::Success
}

/// Does the `work` of a command until it is complete, or a signal arrives.
pub(super) async fn until_interrupted(
    work: Pin<Box<dyn Future<Output = Result<(), CommandError>> + '_>>,
) -> Result<Exit, CommandError> {
    match signals::or_interrupted(&signals::listen()?, work).await {
        Err(CommandError::Interrupted(_)) => Err(CommandError::Interrupted(
            "interrupted: the moves that have begun go on, with their throttle. Run the command again to complete it, or \
             with --cancel in place of --execute to take them back"
                .to_owned(),
        )),
        outcome => outcome.map(|()| Exit::Success),
    }
}

impl Plan {
    pub(super) async fn make(client: &Client, goal: Goal<'_>) -> Result<Self, CommandError> {
        let (scope, topics, drained) = match goal {
            Goal::Spread(topics) => (Scope::All, topics, &[][..]),
            Goal::Drain(brokers) => (Scope::Leaving, &[][..], brokers),
            Goal::Grow(_) => (Scope::Growing, &[][..], &[][..]),
        };
        let mut moves = BTreeMap::new();
        for running in client.running_moves().await? {
            moves.insert(running.partition.clone(), running);
        }
        let layout = Layout::read(client).await?;
        let (mut sizes, mut staying, mut cordoned) = (BTreeMap::new(), Vec::new(), Vec::new());
        for broker in &layout.brokers {
            let dirs = layout::log_dirs(client, broker.id, true).await?;
            layout::sizes(&dirs, &mut |partition, bytes| {
                let largest: &mut u64 = sizes.entry(partition).or_default();
                *largest = bytes.max(*largest);
            });
            if drained.contains(&broker.id) {
                continue;
            }
            match layout::are_cordoned(&dirs) {
                true => cordoned.push(broker.id),
                false => staying.push(broker.clone()),
            }
        }
        check_names(&layout, topics, drained)?;
        let (mut partitions, mut wanted) = (Vec::new(), Vec::new());
        for (partition, placed) in &layout.partitions {
            let running = moves.get(partition);
            let brokers = running.map_or(&placed.replicas, |running| &running.after);
            let topic = &partition.topic;
            if (topics.is_empty() || topics.contains(topic)) && !brokers.is_empty() {
                let mut replicas = brokers.clone();
                if let Goal::Grow(factor) = goal {
                    replicas.resize(brokers.len().max(factor(topic)), VACANT);
                }
                check_movable(&layout, partition, &replicas, &staying, drained)?;
                partitions.push((partition, placed, brokers.as_slice()));
                wanted.push(Partition { topic, replicas });
            }
        }
        let planned = planner::plan(&wanted, &staying, scope);
        let (mut new, mut leaders) = (Vec::new(), BTreeMap::new());
        for ((partition, placed, old), after) in partitions.into_iter().zip(planned) {
            let running = moves.get(partition);
            let is_changed = old != after.as_slice();
            let needs_election = scope != Scope::Leaving && placed.leader != after[0];
            if is_changed || running.is_some() || needs_election {
                leaders.insert(partition.clone(), after[0]);
            }
            if is_changed && placed.leader < 0 {
                return Err(CommandError::Failed(format!(
                    "{partition} has no leader from which to copy it: start one of the brokers {}",
                    listed(&placed.replicas)
                )));
            }
            if is_changed {
                new.push(Move {
                    partition: partition.clone(),
                    before: running.map_or(old, |one| one.before.as_slice()).to_vec(),
                    after,
                });
            }
        }
        for one in &new {
            moves.insert(one.partition.clone(), one.clone());
        }
        Ok(Self {
            moves: moves.into_values().collect(),
            throttle: Throttle::find(client, &layout).await?,
            layout,
            new,
            leaders,
            sizes,
            staying,
            cordoned,
            drained: drained.to_vec(),
        })
    }

    /// Whether carrying it out changes anything.
    pub(super) fn has_work(&self) -> bool {
        !self.moves.is_empty() || !self.leaders.is_empty() || self.throttle.is_set()
    }

    /// Bytes that a move copies.
    fn bytes(&self, one: &Move) -> u64 {
        self.sizes.get(&one.partition).copied().unwrap_or(0) * one.added().len() as u64
    }

    pub(super) fn print(&self, json: bool) -> Result<(), CommandError> {
        for id in &self.cordoned {
            eprintln!(
                "Broker {id} is cordoned, so it gets no replicas; `ottla cluster drain {id} --cancel` changes that."
            );
        }
        if self.moves.is_empty() {
            match self.leaders.len() {
                0 => eprintln!("Nothing has to move."),
                count => eprintln!(
                    "No replica has to move; {count} partitions get their preferred leader."
                ),
            }
            return Ok(());
        }
        let columns = &["topic", "partition", "replicas", "newReplicas", "bytes"];
        let mut table = Table::new(json, columns);
        for one in &self.moves {
            table.row([
                one.partition.topic.clone().into(),
                one.partition.partition.0.into(),
                json!(one.before),
                json!(one.after),
                self.bytes(one).into(),
            ]);
        }
        table.print()?;
        if !json {
            write!(
                stdout(),
                "\n{}",
                self.brokers().text(stdout().is_terminal())
            )?;
        }
        let copies: usize = self.moves.iter().map(|one| one.added().len()).sum();
        let bytes: u64 = self.moves.iter().map(|one| self.bytes(one)).sum();
        eprintln!(
            "{} partitions change; {copies} replicas with {} are copied.",
            self.moves.len(),
            size(bytes as f64)
        );
        Ok(())
    }

    /// What each broker has before and afterwards.
    fn brokers(&self) -> Table {
        let mut counts = BTreeMap::new();
        for broker in &self.layout.brokers {
            counts.insert(broker.id, [0_usize; 4]);
        }
        for (partition, placed) in &self.layout.partitions {
            let lists = match self
                .moves
                .binary_search_by_key(&partition, |one| &one.partition)
            {
                Ok(at) => [&self.moves[at].before, &self.moves[at].after],
                Err(_) => [&placed.replicas; 2],
            };
            for (column, brokers) in lists.into_iter().enumerate() {
                for (at, broker) in brokers.iter().enumerate() {
                    let counts = counts.entry(*broker).or_default();
                    counts[column] += 1;
                    counts[2 + column] += usize::from(at == 0);
                }
            }
        }
        let columns = &[
            "broker",
            "rack",
            "replicas",
            "newReplicas",
            "leaders",
            "newLeaders",
        ];
        let mut table = Table::new(false, columns);
        for (id, counts) in counts {
            let broker = self.layout.brokers.iter().find(|broker| broker.id == id);
            let rack = broker.and_then(|broker| broker.rack.as_ref());
            let [replicas, new_replicas, leaders, new_leaders] = counts.map(|count| json!(count));
            table.row([
                id.into(),
                json!(rack),
                replicas,
                new_replicas,
                leaders,
                new_leaders,
            ]);
        }
        table
    }

    /// Carries the plan out with this `rate` of the throttle, and waits for its end.
    pub(super) async fn execute(&mut self, client: &Client, rate: u64) -> Result<(), CommandError> {
        if let Err(error) = self.start(client, rate).await {
            if client
                .running_moves()
                .await
                .is_ok_and(|moves| moves.is_empty())
            {
                // The first error says more.
                let _left = self.throttle.remove(client).await;
            }
            return Err(error);
        }
        self.wait(client).await?;
        self.throttle.remove(client).await?;
        self.confirm(client).await?;
        match client.elect_preferred(&self.leaders, PATIENCE).await? {
            0 => {}
            left => eprintln!(
                "{left} partitions get their preferred leader when it is in sync: from the controllers, or by `ottla cluster rebalance --execute`."
            ),
        }
        if !self.moves.is_empty() {
            eprintln!("All {} partitions have moved.", self.moves.len());
        }
        Ok(())
    }

    async fn start(&mut self, client: &Client, rate: u64) -> Result<(), CommandError> {
        let throttle = &mut self.throttle;
        let throttled = match rate {
            0 => throttle.remove(client).await,
            _ => throttle.set(client, &self.layout, &self.moves, rate).await,
        };
        throttled.map_err(|error| CommandError::Failed(format!("--throttle: {error}")))?;
        client.reassign(&self.new, false).await?;
        for id in &self.drained {
            if self.layout.is_running(*id) && !cordon::set(client, *id, true).await? {
                eprintln!("Broker {id} cannot be cordoned, so new topics may get replicas on it.");
            }
        }
        Ok(())
    }

    /// Waits until no move is running, and prints the progress.
    async fn wait(&self, client: &Client) -> Result<(), CommandError> {
        let (mut pause, mut next_line) = (FIRST_PAUSE, Duration::ZERO);
        loop {
            let running = client.running_moves().await?;
            if running.is_empty() {
                return Ok(());
            }
            if SystemClock.monotonic() >= next_line {
                eprintln!("{}", self.progress(client, &running).await);
                next_line = SystemClock.monotonic() + INTERVAL;
            }
            tokio::time::sleep(pause).await;
            pause = (pause + pause / 4).min(INTERVAL);
        }
    }

    async fn progress(&self, client: &Client, running: &[Move]) -> String {
        // For each broker, the bytes that it lacks of each partition.
        let mut lacking = BTreeMap::<i32, BTreeMap<TopicPartition, u64>>::new();
        for one in running {
            let bytes = self.sizes.get(&one.partition).copied().unwrap_or(0);
            for broker in one.added() {
                let partitions = lacking.entry(broker).or_default();
                partitions.insert(one.partition.clone(), bytes);
            }
        }
        let (mut left, mut silent) = (0, String::new());
        for (broker, mut partitions) in lacking {
            match layout::log_dirs(client, broker, true).await {
                Ok(dirs) => layout::sizes(&dirs, &mut |partition, copied| {
                    if let Some(bytes) = partitions.get_mut(&partition) {
                        *bytes = bytes.saturating_sub(copied);
                    }
                }),
                Err(_) => silent += &format!("; broker {broker} does not answer"),
            }
            left += partitions.values().sum::<u64>();
        }
        let total: u64 = self.moves.iter().map(|one| self.bytes(one)).sum();
        format!(
            "{} of {} partitions moved, {} of {} copied{silent}",
            self.moves.len().saturating_sub(running.len()),
            self.moves.len(),
            size(total.saturating_sub(left) as f64),
            size(total as f64)
        )
    }

    /// Checks the result: somebody may have cancelled a move.
    async fn confirm(&self, client: &Client) -> Result<(), CommandError> {
        let mut retry = Retry::within(PATIENCE);
        loop {
            let layout = Layout::read(client).await?;
            let differs = |one: &&Move| {
                (layout.partitions.get(&one.partition)).is_some_and(|now| now.replicas != one.after)
            };
            let Some(one) = self.moves.iter().find(differs) else {
                return Ok(());
            };
            if !retry.wait().await {
                return Err(CommandError::Failed(format!(
                    "the move of {} was cancelled or changed in the meantime: run the command again",
                    one.partition
                )));
            }
        }
    }
}

fn check_names(layout: &Layout, topics: &[String], drained: &[i32]) -> Result<(), CommandError> {
    let known = layout.topics();
    if let Some(topic) = topics.iter().find(|topic| !known.contains(topic)) {
        return Err(CommandError::Failed(format!(
            "there is no topic {topic}; `ottla topic list` shows the topics"
        )));
    }
    let is_unknown = |id: &&i32| !layout.is_running(**id) && layout.replicas_on(**id) == 0;
    match drained.iter().find(is_unknown) {
        Some(id) => Err(CommandError::Failed(format!(
            "broker {id} is not running and has no replicas; `ottla cluster status` shows the brokers"
        ))),
        None => Ok(()),
    }
}

/// A broker that is down for a moment must not lose its replicas unless it is named.
fn check_movable(
    layout: &Layout,
    partition: &TopicPartition,
    replicas: &[i32],
    staying: &[Broker],
    drained: &[i32],
) -> Result<(), CommandError> {
    let is_down = |id: &&i32| **id != VACANT && !layout.is_running(**id) && !drained.contains(id);
    if let Some(id) = replicas.iter().find(is_down) {
        return Err(CommandError::Failed(format!(
            "broker {id} has replicas, but is not running: start it, or name it in `ottla cluster drain`"
        )));
    }
    if replicas.len() > staying.len() {
        return Err(CommandError::Failed(format!(
            "topic {} has a replication factor of {}, but {} brokers remain for it: add a broker, or lower it with `ottla topic alter`",
            partition.topic,
            replicas.len(),
            staying.len()
        )));
    }
    Ok(())
}

/// Takes back all running moves, removes their throttles, and lets the brokers `drained` have replicas again.
pub(super) async fn cancel(
    client: &Client,
    drained: &[i32],
    json: bool,
) -> Result<Exit, CommandError> {
    let (running, layout) = (client.running_moves().await?, Layout::read(client).await?);
    check_names(&layout, &[], drained)?;
    client.reassign(&running, true).await?;
    Throttle::find(client, &layout)
        .await?
        .remove(client)
        .await?;
    for id in drained {
        if layout::is_drained(client, *id).await && !cordon::set(client, *id, false).await? {
            let what = format!("broker {id} refuses to reset {}", cordon::KEY);
            return Err(CommandError::Failed(what));
        }
    }
    let object = json!({"moves": running.len(), "result": "cancelled"});
    report(json, &object, &format!("cancelled {} moves", running.len()))?;
    Ok(Exit::Success)
}
