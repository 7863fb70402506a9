//! Nodes in processes of their own, which tests start in any order, pause and kill.

use std::fs;
use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::platform::PORTABLE_VARIABLE;
use tempfile::TempDir;

use crate::port::Port;

/// How often a condition is tried, with a pause of 50 ms.
const ATTEMPTS: u32 = 2400;
/// No attempt follows one that began after this time, because slow ones could take hours. It is five times all pauses, so
/// that a busy machine does not reach it.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Wait until `attempt` succeeds; otherwise fail with its last error.
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let mut last = String::new();
    let deadline = SystemClock.monotonic() + TIME_LIMIT;
    for _ in 0..ATTEMPTS {
        let is_last = SystemClock.monotonic() > deadline;
        match attempt() {
            Ok(value) => return value,
            Err(error) => last = error,
        }
        if is_last {
            break;
        }
        sleep(Duration::from_millis(50));
    }
    panic!("not in time: {last}");
}

/// A node with its files and ports. It is killed when this is dropped, and shows its log if the test has failed.
#[derive(Debug)]
pub struct Node {
    /// `node.id`.
    pub id: i32,
    /// The address for clients.
    pub address: String,
    /// The address of the controller listener.
    pub controller: String,
    /// The address of the HTTP listener.
    pub http: String,
    program: PathBuf,
    settings: Vec<String>,
    home: TempDir,
    data_dir: PathBuf,
    open_files: Option<u32>,
    child: Option<Child>,
    ports: [Port; 3],
}

impl Node {
    /// A single node that is not started yet.
    pub fn new(program: &str, id: i32) -> Self {
        let ports = [(); 3].map(|()| Port::reserve());
        let [address, controller, http] = ports.each_ref().map(|port| port.address.to_string());
        let home = TempDir::new().expect("a temporary directory");
        let data_dir = home.path().join("data");
        let settings = vec![
            format!("node.id={id}"),
            format!("listeners=PLAINTEXT://{address},CONTROLLER://{controller}"),
            format!("log.dirs={}", data_dir.display()),
            format!("ottla.http.listener={http}"),
            "controller.listener.names=CONTROLLER".to_owned(),
            "broker.heartbeat.interval.ms=200".to_owned(),
            "broker.session.timeout.ms=3000".to_owned(),
            "ottla.journal.bytes=1048576".to_owned(),
            "default.replication.factor=1".to_owned(),
            "min.insync.replicas=1".to_owned(),
        ];
        Self {
            id,
            address,
            controller,
            http,
            program: program.into(),
            settings,
            home,
            data_dir,
            open_files: None,
            child: None,
            ports,
        }
    }

    /// A single node with the default settings and this data directory. It is not started yet.
    pub fn on(program: &str, data_dir: &Path) -> Self {
        let mut node = Self::new(program, 1);
        node.data_dir = data_dir.to_owned();
        node.settings = vec![
            format!("listeners=PLAINTEXT://{}", node.address),
            format!("log.dirs={}", data_dir.display()),
            format!("ottla.http.listener={}", node.http),
        ];
        node
    }

    /// The node with further settings of the form `key=value`.
    pub fn with(mut self, settings: &[&str]) -> Self {
        settings.iter().for_each(|setting| self.set(setting));
        self
    }

    /// The node with a limit for file descriptors.
    pub fn with_open_files(mut self, limit: u32) -> Self {
        self.open_files = Some(limit);
        self
    }

    /// Start the node, and wait for the log line at the end of its startup.
    pub fn started(mut self) -> Self {
        self.start();
        self.says("kafka=");
        self
    }

    /// The address for clients.
    pub fn addr(&self) -> SocketAddr {
        self.ports[0].address
    }

    /// Nodes with both roles and the ids from 1 on, which list each other as voters. They are not started yet.
    pub fn voters(program: &str, count: i32) -> Vec<Self> {
        let mut nodes: Vec<_> = (1..=count).map(|id| Self::new(program, id)).collect();
        let list = voter_list(&nodes);
        nodes.iter_mut().for_each(|node| node.set(&list));
        nodes
    }

    /// Set `key=value` for the next start.
    pub fn set(&mut self, setting: &str) {
        self.settings.push(setting.to_owned());
    }

    /// Leave the timeouts of heartbeats and sessions at their defaults, with which failed brokers are fenced early.
    pub fn default_timeouts(&mut self) {
        self.settings.retain(|it| !it.starts_with("broker."));
    }

    /// Leave the replication factor and `min.insync.replicas` to the cluster. Otherwise both are 1, as in Apache Kafka.
    pub fn default_replication(&mut self) {
        let keys = ["default.replication.factor=", "min.insync.replicas="];
        self.settings
            .retain(|it| !keys.iter().any(|key| it.starts_with(key)));
    }

    /// Give the node the single role `controller`.
    pub fn only_controller(&mut self) {
        self.set("process.roles=controller");
        self.set(&format!("listeners=CONTROLLER://{}", self.controller));
    }

    /// Give the node the single role `broker`, in the cluster of `controllers`.
    pub fn only_broker(&mut self, controllers: &[Self]) {
        self.set("process.roles=broker");
        self.set(&format!("listeners=PLAINTEXT://{}", self.address));
        self.set(&voter_list(controllers));
    }

    /// The data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.data_dir.clone()
    }

    /// The directory of the metadata log.
    pub fn metadata_dir(&self) -> PathBuf {
        self.data_dir().join("__cluster_metadata-0")
    }

    /// Start the process, without waiting for anything.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "node {} runs already", self.id);
        let log = File::create(self.log_file()).expect("a log file");
        let mut command = self.command(&["serve"]);
        command.args(self.overrides()).stderr(log);
        self.child = Some(command.spawn().expect("the process starts"));
    }

    /// Send a signal such as `STOP`.
    pub fn signal(&self, name: &str) {
        let pid = self.child.as_ref().expect("a running node").id();
        let script = format!("kill -{name} {pid}");
        let sent = Command::new("/bin/sh").args(["-c", &script]).status();
        assert!(sent.is_ok_and(|status| status.success()));
    }

    /// Wait until the process ends, and return its exit code.
    pub fn ended(&mut self) -> Option<i32> {
        let child = self.child.as_mut().expect("a running node");
        let status = eventually(|| {
            let status = child.try_wait().expect("a child");
            status.ok_or_else(|| "the node goes on".to_owned())
        });
        self.child = None;
        status.code()
    }

    /// SIGTERM, which has to end the node cleanly.
    pub fn stop(&mut self) {
        self.signal("TERM");
        assert_eq!(self.ended(), Some(0));
    }

    /// kill -9, if the node runs. Returns when it has ended.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            drop((child.kill(), child.wait()));
        }
    }

    /// What the node has logged since its last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Wait until the log has these words.
    pub fn says(&self, words: &str) {
        let missing = || format!("node {} does not say {words:?}", self.id);
        eventually(|| self.log().contains(words).then_some(()).ok_or_else(missing));
    }

    /// The response of the HTTP listener, with its status line; or why there is none. The request has the token that the
    /// node has logged last.
    pub fn get(&self, path: &str) -> String {
        let log = self.log();
        let token = log
            .rsplit_once("?token=")
            .and_then(|(_, rest)| rest.split_whitespace().next());
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{separator}token={}", token.unwrap_or_default());
        let response = std::net::TcpStream::connect(&self.http).and_then(|mut stream| {
            write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
            std::io::read_to_string(stream)
        });
        response.unwrap_or_else(|error| error.to_string())
    }

    /// Wait until `/readyz` passes.
    pub fn ready(&self) {
        eventually(|| match self.get("/readyz?verbose") {
            page if page.split(' ').nth(1) == Some("200") => Ok(()),
            page => Err(format!("node {} is not ready: {page}", self.id)),
        });
    }

    /// Run a command of `ottla` that talks to this node, with this input. Returns what it prints, or its errors.
    pub fn ask(&self, line: &str, input: &str) -> Result<String, String> {
        let mut command = self.command(&line.split(' ').collect::<Vec<_>>());
        run(command.args(["-b", &self.address]), input)
    }

    /// Run a command of `ottla` that works on the files of this node.
    pub fn offline(&self, line: &str) -> Result<String, String> {
        let mut command = self.command(&line.split(' ').collect::<Vec<_>>());
        run(command.args(self.overrides()), "")
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        if let Some(limit) = self.open_files {
            let script = format!("ulimit -n {limit} && exec \"$0\" \"$@\"");
            command = Command::new("/bin/sh");
            command.args(["-c", &script]).arg(&self.program);
        }
        command
            .args(words)
            .env_clear()
            .envs(std::env::var_os(PORTABLE_VARIABLE).map(|value| (PORTABLE_VARIABLE, value)))
            .env("XDG_STATE_HOME", self.home.path().join("state"))
            .current_dir(self.home.path());
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command
    }

    fn overrides(&self) -> impl Iterator<Item = &str> {
        (self.settings.iter()).flat_map(|setting| ["--override", setting])
    }

    fn log_file(&self) -> PathBuf {
        self.home.path().join("log")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- node {}\n{}", self.id, self.log());
        }
    }
}

/// The setting `controller.quorum.voters` with these nodes.
pub fn voter_list(nodes: &[Node]) -> String {
    let voters = nodes
        .iter()
        .map(|node| format!("{}@{}", node.id, node.controller));
    format!(
        "controller.quorum.voters={}",
        voters.collect::<Vec<_>>().join(",")
    )
}

/// The bytes of the segments in the directory of a log, by the offset in their names.
pub fn segments(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(dir).expect("a log").flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut segments: Vec<_> = (names.filter(|name| name.ends_with(".log")))
        .map(|name| (name.clone(), fs::read(dir.join(name)).expect("a segment")))
        .collect();
    segments.sort();
    segments
}

fn run(command: &mut Command, input: &str) -> Result<String, String> {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = piped.stderr(Stdio::piped()).spawn().expect("a command");
    drop(
        child
            .stdin
            .take()
            .map(|mut to| to.write_all(input.as_bytes())),
    );
    let output = child.wait_with_output().expect("its output");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    match output.status.success() {
        true => Ok(printed),
        false => Err(printed + &String::from_utf8_lossy(&output.stderr)),
    }
}
