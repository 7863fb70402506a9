//! `ottla serve --ephemeral --nodes N`: a cluster on loopback for a trial or a test. Each node is a process of its own, so
//! that it can be killed.

use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::exit::{Exit, fail};
use super::{ServeArgs, ephemeral};
use crate::computation::spawn;
use crate::shutdown::{Shutdown, Signals};

/// Runs the nodes until a signal arrives or all of them have ended.
pub(super) fn run(args: &ServeArgs, nodes: u8) -> Exit {
    let mut children = Vec::new();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let served = runtime.and_then(|runtime| {
        let served = spawn::block_on(runtime.handle(), serve(args, nodes, &mut children));
        runtime.shutdown_background();
        served
    });
    // A node stops when its input is closed, as it does if this process is killed.
    children
        .iter_mut()
        .for_each(|child| drop(child.stdin.take()));
    children.iter_mut().for_each(|child| drop(child.wait()));
    match served {
        Ok(()) => Exit::Success,
        Err(error) => fail(Exit::Failure, &format!("the cluster does not run: {error}")),
    }
}

async fn serve(args: &ServeArgs, nodes: u8, children: &mut Vec<Child>) -> io::Result<()> {
    let stop = Shutdown::new();
    let _signals = Signals::install(stop.clone())?;
    if args.stop_with_stdin {
        ephemeral::stop_with_stdin()?;
    }
    let addresses = free_addresses(nodes)?;
    let (lines, mut printed) = mpsc::channel(1);
    for (index, address) in addresses.iter().enumerate() {
        let mut child = command(args, index + 1, address, &addresses)?.spawn()?;
        let (output, lines) = (child.stdout.take(), lines.clone());
        children.push(child);
        spawn::blocking(move || {
            let output = output.map(|output| BufReader::new(output).lines());
            for line in output.into_iter().flatten().map_while(Result::ok) {
                drop(lines.blocking_send((index, Some(line))));
            }
            drop(lines.blocking_send((index, None)));
        });
    }
    drop(lines);
    let mut ready = vec![Value::Null; addresses.len()];
    loop {
        let (index, line) = tokio::select! {
            () = stop.requested() => return Ok(()),
            line = printed.recv() => line.ok_or_else(|| io::Error::other("all nodes have ended"))?,
        };
        match line {
            _ if !ready.contains(&Value::Null) => continue,
            Some(line) => ready[index] = serde_json::from_str(&line)?,
            None => return Err(io::Error::other(format!("node {} has ended", index + 1))),
        }
        ready[index]["pid"] = children[index].id().into();
        if !ready.contains(&Value::Null) {
            let servers = ready
                .iter()
                .filter_map(|node| node["bootstrap_servers"].as_str());
            let mut cluster = json!({
                "bootstrap_servers": servers.collect::<Vec<_>>().join(","),
                "cluster_id": ready[0]["cluster_id"],
                "nodes": ready,
            });
            let urls: Vec<_> = ready
                .iter()
                .filter_map(|node| node["schema_registry"].as_str())
                .collect();
            if !urls.is_empty() {
                cluster["schema_registry"] = urls.join(",").into();
            }
            drop(writeln!(io::stdout().lock(), "{cluster}"));
            if io::stdout().is_terminal() {
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                eprintln!(
                    "\nThe status page is {}/. To use this cluster in another terminal:\n  export OTTLA_BOOTSTRAP_SERVER={}",
                    text(&ready[0]["http"]),
                    text(&cluster["bootstrap_servers"])
                );
            }
        }
    }
}

/// The voters have to know each other's ports before they start.
fn free_addresses(count: u8) -> io::Result<Vec<String>> {
    let sockets = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let sockets = sockets.collect::<io::Result<Vec<_>>>()?;
    sockets.iter().map(reserve).collect()
}

/// Leaves a closed connection on the port of `listener`. For a minute, the system then gives that port only to a process
/// that asks for it by its number, so no other program gets it before the node listens.
fn reserve(listener: &TcpListener) -> io::Result<String> {
    let address = listener.local_addr()?;
    let _client = TcpStream::connect(address)?;
    // The side that closes first stays in TIME_WAIT.
    drop(listener.accept()?);
    Ok(address.to_string())
}

fn command(args: &ServeArgs, id: usize, address: &str, all: &[String]) -> io::Result<Command> {
    let voters = (1..)
        .zip(all)
        .map(|(id, address)| format!("{id}@{address}"));
    let defaults = [
        "default.replication.factor=3".to_owned(),
        "min.insync.replicas=2".to_owned(),
    ];
    let port = args.port.map_or(0, |first| usize::from(first) + id - 1);
    let fixed = [
        format!("node.id={id}"),
        "process.roles=broker,controller".to_owned(),
        format!(
            "controller.quorum.voters={}",
            voters.collect::<Vec<_>>().join(",")
        ),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://{address}"),
    ];
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["serve", "--ephemeral", "--stop-with-stdin"]);
    if let Some(file) = &args.config.config {
        command.arg("--config").arg(file);
    }
    command.args(args.config.strict.then_some("--strict"));
    for setting in defaults.iter().chain(&args.config.overrides).chain(&fixed) {
        command.args(["--override", setting]);
    }
    // Ctrl-C reaches only this process, so that each node gets one signal and stops in order.
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .process_group(0);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[test]
    fn the_ports_of_the_voters_stay_reserved() {
        for address in free_addresses(3).unwrap() {
            let bind = |reuse| {
                let socket = TcpSocket::new_v4().unwrap();
                socket.set_reuseaddr(reuse).unwrap();
                socket.bind(address.parse().unwrap())
            };
            assert_eq!(bind(false).unwrap_err().kind(), io::ErrorKind::AddrInUse);
            bind(true).unwrap();
        }
    }
}
