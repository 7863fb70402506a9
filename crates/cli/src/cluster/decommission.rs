//! `ottla cluster decommission` and `unregister`: remove a node from the cluster.
//!
//! A node is drained, removed from the quorum, and unregistered, in this order: a broker of Ottla ends when its voter is removed,
//! and only a broker that has ended can be unregistered. All steps are checked before the first one begins. Each looks at the
//! cluster to see whether it is needed, so a second run completes an interrupted one.

use std::io::{IsTerminal, stderr};
use std::time::Duration;

use ottla_client::{Client, ClientError, Retry, TIMEOUT, check};
use ottla_protocol::ResponseError;
use ottla_protocol::messages::describe_quorum_response::PartitionData;
use ottla_protocol::messages::{BrokerId, UnregisterBrokerRequest, UnregisterControllerRequest};
use ottla_telemetry::events::words::listed;
use serde_json::{Value, json};

use super::layout::{Layout, running_brokers};
use super::reassignment::{Goal, MoveArgs, Plan, cancel, only_shown, until_interrupted};
use super::voters::{Needed, Voters};
use super::{cordon, layout, rebalance, replicate, voters};
use crate::connect::CommandError;
use crate::exit::Exit;
use crate::table::report;
use crate::trash;

/// How long the command waits for the person at its terminal to stop the broker. A script gets [`TIMEOUT`].
const STOP_LIMIT: Duration = Duration::from_secs(3600);

/// A node that is to leave.
struct Decommission {
    /// A client that does not depend on the node.
    client: Client,
    id: i32,
    force: bool,
    /// Of the throttle.
    rate: u64,
    json: bool,
}

/// What is left to do.
struct Steps {
    drain: Option<Plan>,
    /// The quorum afterwards, if the node is a voter.
    rest: Option<Voters>,
    is_registered: bool,
}

pub(super) async fn run(
    mut client: Client,
    id: i32,
    force: bool,
    args: &MoveArgs,
    json: bool,
) -> Result<Exit, CommandError> {
    if args.cancel {
        return cancel(&client, &[id], json).await;
    }
    if running(&client).await?.iter().any(|other| *other != id) {
        client = client.without(BrokerId(id)).await?;
    }
    let decommission = Decommission {
        client,
        id,
        force,
        rate: args.throttle,
        json,
    };
    // A node that has just failed counts as running for some seconds, and its voter may have been the leader.
    let mut retry = Retry::within(TIMEOUT);
    let steps = loop {
        match decommission.steps().await {
            Err(CommandError::Client(error)) => retry.after(error).await?,
            steps => break steps?,
        }
    };
    decommission.print(&steps).await?;
    match args.execute {
        true => until_interrupted(Box::pin(decommission.execute(steps))).await,
        false => Ok(only_shown(true)),
    }
}

async fn running(client: &Client) -> Result<Vec<i32>, ClientError> {
    let brokers = running_brokers(&client.metadata(Some(&[]), false).await?);
    Ok(brokers.iter().map(|broker| broker.id).collect())
}

/// Deleted topics are not moved, so this fails if one of them could not be undeleted without broker `id`.
async fn check_trash(client: &Client, id: i32) -> Result<(), CommandError> {
    let topics = trash::read(&*client.any().await?, &[]).await?;
    let needs_broker = |topic: &&Value| {
        let mut needed = topic["needs"].as_array().into_iter().flatten();
        needed.any(|broker| *broker == id)
    };
    let needing = topics.iter().flatten().filter(needs_broker);
    let names = Vec::from_iter(needing.filter_map(|topic| topic["topic"].as_str()));
    if names.is_empty() {
        return Ok(());
    }
    Err(CommandError::Failed(format!(
        "broker {id} has the only complete copy of deleted topics: {}. Undelete them so that they can be moved, or give \
         them up with `ottla topic purge`",
        listed(&names)
    )))
}

impl Decommission {
    async fn steps(&self) -> Result<Steps, CommandError> {
        let (client, id) = (&self.client, self.id);
        let log = voters::describe(client, Some(id)).await?;
        let rest = self.quorum_without(&log).await?;
        let drain = self.drain_plan().await?;
        let registered = layout::registered_brokers(client).await?;
        let is_registered = registered.is_none_or(|ids| ids.contains(&id));
        if drain.is_none() && rest.is_none() && !is_registered {
            return Err(CommandError::NotFound(format!(
                "there is no node {id}: it has been decommissioned already, or the id is wrong. `ottla cluster status` shows the nodes"
            )));
        }
        if drain.as_ref().is_some_and(|plan| plan.staying.is_empty()) {
            return Err(CommandError::Failed(format!(
                "no other broker is running that takes replicas: add one before you decommission node {id}"
            )));
        }
        check_trash(client, id).await?;
        Ok(Steps {
            drain,
            rest,
            is_registered,
        })
    }

    /// `None` if the node has no replicas, and cannot be cordoned because it is not a running broker.
    async fn drain_plan(&self) -> Result<Option<Plan>, CommandError> {
        let layout = Layout::read(&self.client).await?;
        if !layout.is_running(self.id) && layout.replicas_on(self.id) == 0 {
            return Ok(None);
        }
        Ok(Some(
            Plan::make(&self.client, Goal::Drain(&[self.id])).await?,
        ))
    }

    /// The quorum without the node; `None` if it is no voter. Fails if the quorum needs it.
    async fn quorum_without(&self, log: &PartitionData) -> Result<Option<Voters>, CommandError> {
        let id = self.id;
        let mut listed = log.current_voters.iter();
        let Some(voter) = listed.find(|voter| voter.replica_id.0 == id) else {
            return Ok(None);
        };
        let mut now = Voters::from_quorum(log);
        // The controllers may fence the broker of a failed node before its voter counts as behind.
        let running = running(&self.client).await?;
        let registered = layout::registered_brokers(&self.client).await?;
        for broker in registered.unwrap_or_default() {
            let is_fenced = !running.contains(&broker) && broker != now.leader;
            if is_fenced && now.ids.contains(&broker) && !now.down.contains(&broker) {
                now.down.push(broker);
            }
        }
        let rest = now.without(id, self.force);
        // The broker of a voter that has just been added is still starting, so it is worth asking again.
        let is_only_fenced = |other: &i32| !Voters::from_quorum(log).down.contains(other);
        let may_pass = matches!(&rest, Err(Needed::OtherIsDown(other)) if is_only_fenced(other));
        let reason = match rest {
            Err(Needed::Last) => "it is the only one, so the cluster would end with it".to_owned(),
            // The voters of a static quorum have no directory ids.
            _ if voter.replica_directory_id.is_nil() => format!(
                "the voters of this cluster of Apache Kafka are fixed by controller.quorum.voters. Make the quorum dynamic \
                 (kraft.version=1), or only empty the broker with `ottla cluster drain {id}`"
            ),
            Ok(rest) => return Ok(Some(rest)),
            Err(Needed::OtherIsDown(other)) => format!(
                "voter {other} is down or behind, so the quorum cannot spare another one. Start node {other}, or decommission it first"
            ),
            Err(Needed::NoReserve) => {
                "without it the quorum would survive no failure. Add a voter first: start a new node that lists itself and the \
                 present voters in controller.quorum.voters, and run `ottla quorum add ID@HOST:PORT`. A broker can become that \
                 node after a stop and `ottla quorum leave`. Or accept the risk with --force"
                    .to_owned()
            }
        };
        let refusal = format!("node {id} is a voter, and {reason}");
        Err(match may_pass {
            true => ClientError::NotAvailable(refusal).into(),
            false => CommandError::Failed(refusal),
        })
    }

    async fn print(&self, steps: &Steps) -> Result<(), CommandError> {
        let id = self.id;
        if let Some(plan) = &steps.drain {
            plan.print(self.json)?;
            // This is only advice, and the user may not be allowed to read the configs of brokers.
            let defaults = replicate::Defaults::read(&self.client, &plan.staying).await;
            let (factor, count) = (defaults.map_or(0, |it| it.factor()), plan.staying.len());
            if factor > count {
                eprintln!(
                    "New topics will be refused unless they ask for fewer replicas: default.replication.factor is {factor}, \
                     and {count} brokers remain."
                );
            }
        }
        if let Some(rest) = &steps.rest {
            eprintln!("Node {id} leaves the quorum, which then has {rest}.");
        }
        if steps.is_registered {
            eprintln!("Broker {id} is unregistered once it has stopped.");
        }
        Ok(())
    }

    async fn execute(&self, steps: Steps) -> Result<(), CommandError> {
        let (client, id) = (&self.client, self.id);
        if let Some(plan) = steps.drain {
            // From now on no partition can be created on it, so it stays empty once it is.
            if plan.layout.is_running(id) && cordon::set(client, id, true).await? {
                cordon::wait_for_controllers(client, id).await?;
            }
            rebalance::empty(client, plan, &[id], self.rate, self.json).await?;
            // A topic may have been deleted before it was moved.
            check_trash(client, id).await?;
        }
        if steps.rest.is_some() {
            self.leave_quorum().await?;
        }
        if steps.is_registered {
            self.wait_for_stop().await?;
            self.drain_again().await?;
            let mut retry = Retry::within(TIMEOUT);
            while let Err(error) = unregister_broker(client, id).await {
                match error.code() {
                    // An earlier attempt has lost its answer.
                    Some(ResponseError::BrokerIdNotRegistered) => break,
                    _ => retry.after(error).await?,
                }
            }
            self.drain_again().await?;
        }
        let object = json!({"node": id, "result": "retired"});
        Ok(report(
            self.json,
            &object,
            &format!("decommissioned node {id}"),
        )?)
    }

    /// A broker that is down or too old cannot be cordoned, so new partitions can be put on it for as long as it is registered.
    async fn drain_again(&self) -> Result<(), CommandError> {
        let (client, brokers) = (&self.client, [self.id]);
        if Layout::read(client).await?.replicas_on(self.id) == 0 {
            return Ok(());
        }
        let plan = Plan::make(client, Goal::Drain(&brokers)).await?;
        plan.print(self.json)?;
        rebalance::empty(client, plan, &brokers, self.rate, self.json).await
    }

    /// The drain can take hours, so the quorum is checked again. A leader that removes itself may not answer any more.
    async fn leave_quorum(&self) -> Result<(), CommandError> {
        let (client, id) = (&self.client, self.id);
        let mut retry = Retry::within(TIMEOUT);
        loop {
            let log = Retry::within(TIMEOUT).run(async || voters::describe(client, Some(id)).await);
            let log = log.await?;
            let error = match self.quorum_without(&log).await {
                Ok(None) => break,
                Ok(Some(_)) => match voters::remove(client, &log, id).await {
                    Ok(()) => break,
                    Err(error) if error.is_retriable() => error.into(),
                    Err(error) if error.code() == Some(ResponseError::VoterNotFound) => break,
                    Err(error) => return Err(error.into()),
                },
                Err(error) => error,
            };
            if !retry.wait_because(&error.to_string()).await {
                return Err(error);
            }
        }
        // Only a later upgrade of features would notice this registration, and older controllers cannot remove it.
        let request = UnregisterControllerRequest::default().with_controller_id(id);
        let _optional = client.to_controller(&request, 0).await;
        eprintln!(
            "Node {id} is no longer a voter. Remove it from controller.quorum.voters on the other nodes. You need not restart them."
        );
        Ok(())
    }

    async fn wait_for_stop(&self) -> Result<(), CommandError> {
        let id = self.id;
        let mut retry = Retry::within(match stderr().is_terminal() {
            true => STOP_LIMIT,
            false => TIMEOUT,
        });
        let mut is_told = false;
        while (Retry::within(TIMEOUT)
            .run(async || running(&self.client).await)
            .await?)
            .contains(&id)
        {
            if !std::mem::replace(&mut is_told, true) {
                eprintln!(
                    "Broker {id} is empty; waiting for it to stop. If it was a voter of Ottla, it stops by itself. \
                     Otherwise stop it now."
                );
            }
            if !retry.wait().await {
                return Err(CommandError::Failed(format!(
                    "broker {id} is empty, but still running: stop it, and run the command again"
                )));
            }
        }
        Ok(())
    }
}

/// Removes a broker that is empty and stopped, but not its voter.
pub(super) async fn unregister(client: &Client, id: i32, json: bool) -> Result<Exit, CommandError> {
    let layout = Layout::read(client).await?;
    let refusal = match layout.replicas_on(id) {
        0 if layout.is_running(id) => Some(format!("broker {id} is running: stop it first")),
        0 => None,
        replicas => Some(format!(
            "broker {id} has {replicas} replicas: `ottla cluster drain {id}` moves them"
        )),
    };
    if voters::ids_if_known(client).await.contains(&id) {
        eprintln!("{}", voters::reminder(id));
    }
    if let Some(refusal) = refusal {
        return Err(CommandError::Failed(refusal));
    }
    check_trash(client, id).await?;
    unregister_broker(client, id).await?;
    let object = json!({"broker": id, "result": "unregistered"});
    report(json, &object, &format!("unregistered broker {id}"))?;
    Ok(Exit::Success)
}

async fn unregister_broker(client: &Client, id: i32) -> Result<(), ClientError> {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
    let response = client.to_controller(&request, 0).await?;
    let what = format!("broker {id}");
    check(response.error_code, response.error_message.as_ref(), what)
}
