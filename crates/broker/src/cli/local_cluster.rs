//! `ottla serve --ephemeral` with `--nodes` or `--faults`: nodes on loopback for a trial or a test. Each node is a
//! process of its own, so that it can be killed. This process owns their directories and ports, so that they can return.

use std::io;
use std::io::{IsTerminal, Write};
use std::path::Path;
use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use nix::sys::signal::Signal;
use ottla_cli::connect::{CommandError, conclude, notice};
use ottla_cli::fault;
use ottla_cli::node_command::ServeArgs;
use ottla_node::faults::rules::Rules;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::{Shutdown, Signals};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{Exit, ephemeral};
use control::Control;
use node::Node;

mod control;
mod node;
mod ports;

/// Runs the nodes until a signal arrives. Without faults, it also ends when all of them have ended.
pub(super) fn run(args: &ServeArgs) -> Exit {
    conclude(run_nodes(args).map(|()| Exit::Success))
}

fn run_nodes(args: &ServeArgs) -> Result<(), CommandError> {
    let failed = |error| CommandError::Failed(format!("the cluster does not run: {error}"));
    let dir = ephemeral::data_dir().map_err(failed)?;
    let _in_use = ephemeral::lock(dir.path()).map_err(failed)?;
    let rules = watch::Sender::new(Rules::default());
    let nodes = plan(args, dir.path(), &rules)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let served = spawn::block_on(runtime.handle(), serve(args, &nodes, rules));
    drop(runtime);
    // The data is thrown away, so nothing is handed over. Paused nodes cannot warn that the others are gone.
    for signal in [Signal::SIGSTOP, Signal::SIGKILL] {
        nodes.iter().for_each(|node| node.signal(signal));
    }
    nodes.iter().for_each(|node| node.reap());
    served.map_err(failed)
}

/// The nodes with their settings, which are checked once here instead of by each node.
fn plan(
    args: &ServeArgs,
    dir: &Path,
    rules: &watch::Sender<Rules>,
) -> Result<Vec<Arc<Node>>, CommandError> {
    let names_listeners = args
        .config
        .overrides
        .iter()
        .any(|it| it.starts_with("listeners="));
    if args.nodes.is_some() && args.port.is_none() && names_listeners {
        notice(
            "warning: each node needs its own listeners, so yours are not used. Choose the ports with --port",
        );
    }
    let controllers = ports::free_addresses(args.nodes.unwrap_or(0))?;
    let voters = (1..).zip(&controllers).map(|(id, it)| format!("{id}@{it}"));
    let voters = voters.collect::<Vec<_>>().join(",");
    let node = |number: u8| {
        let (mut args, dir) = (args.clone(), dir.join(number.to_string()));
        args.port = args.port.map(|first| first + u16::from(number - 1));
        if let Some(address) = controllers.get(usize::from(number - 1)) {
            let port = args.port.unwrap_or(0);
            args.config.overrides.extend([
                format!("node.id={number}"),
                "process.roles=broker,controller".to_owned(),
                format!("controller.quorum.voters={voters}"),
                "controller.listener.names=CONTROLLER".to_owned(),
                format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://{address}"),
            ]);
        }
        let loaded = ephemeral::load(&args, &dir).map_err(CommandError::Config)?;
        let config = (loaded.config).map_err(|it| CommandError::Config(it.to_string()))?;
        if args.nodes.is_none() && !config.is_single_node() {
            return Err(CommandError::Config(
                "a broker with --faults cannot join other controllers. For a cluster, add --nodes 3".to_owned(),
            ));
        }
        Ok(Node::new(number, args, dir, config, rules.clone()))
    };
    (1..=args.nodes.unwrap_or(1)).map(node).collect()
}

async fn serve(
    args: &ServeArgs,
    nodes: &[Arc<Node>],
    rules: watch::Sender<Rules>,
) -> io::Result<()> {
    let stop = Shutdown::new();
    let _signals = Signals::install(stop.clone())?;
    if args.stop_with_stdin {
        ephemeral::stop_with_stdin()?;
    }
    let running = async {
        nodes.iter().try_for_each(Node::start)?;
        try_join_all(nodes.iter().map(|node| node.ready())).await?;
        let mut line = ready_line(nodes.iter().map(|node| node.describe()).collect());
        if args.faults {
            let (url, requests) = Control::bind(nodes.to_vec(), rules).await?;
            line["faults"] = url.into();
            announce(&line);
            return requests.await;
        }
        announce(&line);
        join_all(nodes.iter().map(|node| node.ended())).await;
        Err(io::Error::other("all nodes have ended"))
    };
    tokio::select! {
        () = stop.requested() => Ok(()),
        ended = running => ended,
    }
}

/// The line of the whole cluster, from those of its nodes.
fn ready_line(nodes: Vec<Value>) -> Value {
    let mut line = json!({"cluster_id": nodes[0]["cluster_id"], "http": nodes[0]["http"], "status_page": nodes[0]["status_page"]});
    for field in ["bootstrap_servers", "schema_registry"] {
        let of_nodes: Vec<_> = nodes.iter().filter_map(|it| it[field].as_str()).collect();
        if !of_nodes.is_empty() {
            line[field] = of_nodes.join(",").into();
        }
    }
    line["nodes"] = nodes.into();
    line
}

fn announce(line: &Value) {
    drop(writeln!(io::stdout().lock(), "{line}"));
    if !io::stdout().is_terminal() {
        return;
    }
    if let Some(page) = line["status_page"].as_str() {
        eprintln!("\nThe status page is {page}");
    }
    eprintln!("To use this cluster in another terminal:");
    for (variable, field) in [
        ("OTTLA_BOOTSTRAP_SERVER", "bootstrap_servers"),
        (fault::URL_VARIABLE, "faults"),
    ] {
        if let Some(value) = line[field].as_str() {
            eprintln!("  export {variable}={value}");
        }
    }
}
