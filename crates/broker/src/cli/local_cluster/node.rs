//! A node of a local cluster: its process, and what it needs to return with the same data and ports.

use std::io;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ottla_cli::node_command::ServeArgs;
use ottla_cli::printable::printable;
use ottla_config::{BrokerConfig, schema_registry};
use ottla_node::faults::link;
use ottla_node::faults::rules::Rules;
use ottla_storage::lock::lock;
use serde_json::Value;
use tokio::net::TcpSocket;
use tokio::sync::watch;

use super::ports;

#[derive(Default)]
struct State {
    is_ready: bool,
    is_paused: bool,
    /// The id of its process, until that has ended.
    pid: Option<u32>,
    /// Its ports, while it has no process.
    _occupied: Vec<TcpSocket>,
}

pub(super) struct Node {
    /// Its place in the cluster, from 1.
    pub(super) number: u8,
    args: ServeArgs,
    dir: PathBuf,
    config: BrokerConfig,
    rules: watch::Sender<Rules>,
    /// What it printed when it was ready for the first time.
    line: OnceLock<Value>,
    child: Mutex<Option<Child>>,
    state: watch::Sender<State>,
}

impl Node {
    pub(super) fn new(
        number: u8,
        args: ServeArgs,
        dir: PathBuf,
        config: BrokerConfig,
        rules: watch::Sender<Rules>,
    ) -> Arc<Self> {
        Arc::new(Self {
            number,
            args,
            dir,
            config,
            rules,
            line: OnceLock::new(),
            child: Mutex::default(),
            state: watch::Sender::default(),
        })
    }

    /// Its addresses, its process and its state.
    pub(super) fn describe(&self) -> Value {
        let (mut line, state) = (
            self.line.get().cloned().unwrap_or_default(),
            self.state.borrow(),
        );
        line["pid"] = state.pid.into();
        line["state"] = Value::from(match *state {
            State { pid: None, .. } => "stopped",
            State {
                is_paused: true, ..
            } => "paused",
            State { is_ready: true, .. } => "running",
            _ => "starting",
        });
        line
    }

    pub(super) fn has_process(&self) -> bool {
        self.state.borrow().pid.is_some()
    }

    pub(super) fn is_active(&self) -> bool {
        self.has_process() && !self.state.borrow().is_paused
    }

    /// Start its process, unless it has one.
    pub(super) fn start(self: &Arc<Self>) -> io::Result<()> {
        let mut slot = lock(&self.child);
        if slot.is_some() {
            return Ok(());
        }
        self.state.send_replace(State::default());
        let child = slot.insert(self.command()?.spawn()?);
        self.state.send_modify(|it| it.pid = Some(child.id()));
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (input, output) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        let node = Arc::clone(self);
        let thread = std::thread::Builder::new().name(format!("node-{}", self.number));
        thread.spawn(move || node.follow(input, output)).map(drop)
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(child) = &*lock(&self.child) {
            // It fails only for a process that has ended.
            let _ = kill(Pid::from_raw(child.id().cast_signed()), signal);
            (self.state).send_modify(|it| it.is_paused = signal == Signal::SIGSTOP);
        }
    }

    /// Wait until it serves clients. Fails if it ends before.
    pub(super) async fn ready(&self) -> io::Result<()> {
        let mut state = self.state.subscribe();
        let state = state.wait_for(|it| it.is_ready || it.pid.is_none()).await;
        match state.is_ok_and(|it| it.is_ready) {
            true => Ok(()),
            false => Err(io::Error::other(format!("node {} has ended", self.number))),
        }
    }

    pub(super) async fn ended(&self) {
        drop(self.state.subscribe().wait_for(|it| it.pid.is_none()).await);
    }

    /// Wait for a process that is ending, and take over its ports.
    pub(super) fn reap(&self) {
        let mut slot = lock(&self.child);
        if let Some(mut child) = slot.take() {
            drop(child.wait());
            let settings = self.bound_settings();
            let addresses = settings
                .iter()
                .flat_map(|(_, it)| it.split(','))
                .filter_map(address_of);
            self.state.send_replace(State {
                _occupied: addresses.filter_map(|it| ports::occupy(it).ok()).collect(),
                ..State::default()
            });
        }
    }

    /// Read the lines of a process until it ends. The process ends when `input` is closed, also if this one is killed.
    fn follow(&self, input: ChildStdin, output: ChildStdout) {
        let input = Arc::new(input);
        let lines = BufReader::new(output).lines().map_while(Result::ok);
        for line in lines.filter_map(|it| serde_json::from_str::<Value>(&it).ok()) {
            if line.get("node_id").is_some() {
                self.line.get_or_init(|| line);
                self.state.send_modify(|it| it.is_ready = true);
                continue;
            }
            let input = Arc::clone(&input);
            let reply = move |it: Value| drop((&*input).write_all(format!("{it}\n").as_bytes()));
            let mut hit = None;
            (self.rules).send_modify(|rules| hit = link::serve(rules, self.number, &line, reply));
            if let Some(hit) = hit {
                drop(writeln!(io::stderr(), "ottla: {}", printable(&hit)));
            }
        }
        self.reap();
    }

    /// The settings of its listeners, with the ports that they got at the first start.
    fn bound_settings(&self) -> Vec<(&'static str, String)> {
        let Some(line) = self.line.get() else {
            return Vec::new();
        };
        let fields = [
            ("listeners", "listeners"),
            ("ottla.http.listener", "http"),
            (schema_registry::KEY, "schema_registry"),
        ];
        let setting =
            |(key, field)| Some((key, with_ports(&self.config.get(key)?, line.get(field)?)));
        fields.into_iter().filter_map(setting).collect()
    }

    fn command(&self) -> io::Result<Command> {
        let ServeArgs {
            config,
            nodes,
            port,
            faults,
            ..
        } = &self.args;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["serve", "--ephemeral", "--node-dir"])
            .arg(&self.dir);
        if let Some(file) = &config.config {
            command.arg("--config").arg(file);
        }
        let bound = self
            .bound_settings()
            .into_iter()
            .map(|(key, value)| format!("{key}={value}"));
        let overrides = config.overrides.iter().cloned().chain(bound);
        // In a process group of its own, so that Ctrl-C reaches only this process.
        command
            .args(config.strict.then_some("--strict"))
            .args(faults.then_some("--faults"))
            .args(nodes.map(|it| format!("--nodes={it}")))
            .args(
                port.filter(|_| self.number == 1)
                    .map(|it| format!("--port={it}")),
            )
            .args(overrides.map(|it| format!("--override={it}")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0);
        Ok(command)
    }
}

/// The address in a listener or a URL, if its host is an IP address.
fn address_of(text: &str) -> Option<SocketAddr> {
    text.rsplit("://").next()?.parse().ok()
}

/// A setting with the ports of `bound`, which is one URL or the addresses of listeners by their names.
fn with_ports(setting: &str, bound: &Value) -> String {
    let with_port = |listener: &str| {
        let name = listener.split("://").next()?.trim().to_uppercase();
        let (_, port) = bound.as_str().or(bound[name].as_str())?.rsplit_once(':')?;
        Some(format!("{}:{port}", listener.rsplit_once(':')?.0))
    };
    let listeners = setting
        .split(',')
        .map(|it| with_port(it).unwrap_or_else(|| it.to_owned()));
    listeners.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_keep_their_hosts_and_get_the_bound_ports() {
        let bound = json!({"A": "127.0.0.1:7", "B": "[::1]:8"});
        assert_eq!(
            with_ports("b://[::1]:0,A://localhost:0,CONTROLLER://:9", &bound),
            "b://[::1]:8,A://localhost:7,CONTROLLER://:9"
        );
        assert_eq!(
            with_ports("127.0.0.1:0", &json!("http://127.0.0.1:7")),
            "127.0.0.1:7"
        );
        assert_eq!(with_ports("", &Value::Null), "");
    }
}
