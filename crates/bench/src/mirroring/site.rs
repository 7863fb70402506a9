//! A temporary directory in which two brokers run, and the command `ottla mirror` for them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::client::Client;
use crate::error::{BenchError, Context, Result};
use crate::kafka::CLUSTER_ID;
use crate::server::{Server, free_address};
use crate::testbed::Testbed;
use crate::versus::eventually;

/// The name of the source in the target's configuration, and of its data directory.
pub(super) const SOURCE: &str = "source";
/// The data directory of the broker that has the copy.
pub(super) const TARGET: &str = "target";
/// The ids of the brokers of [`Site::cluster`].
pub(super) const REPLICAS: [i32; 2] = [1, 2];
const CONTROLLER_ID: i32 = 100;
/// The time after which a new mirror is in its steady state.
pub(super) const SETTLING: Duration = Duration::from_secs(2);

/// The directory, which is removed when this is dropped.
pub(super) struct Site<'a> {
    pub(super) like: &'a Testbed,
    program: &'a Path,
    dir: TempDir,
}

impl<'a> Site<'a> {
    pub(super) fn new(like: &'a Testbed, program: &'a Path) -> Result<Self> {
        let dir = tempfile::tempdir_in(&like.scratch).context("creating a directory")?;
        Ok(Self { like, program, dir })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a file, and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<PathBuf> {
        let path = self.path(name);
        std::fs::write(&path, text).context(format!("writing {}", path.display()))?;
        Ok(path)
    }

    /// Starts a single node on the data directory `name`.
    pub(super) fn single(&self, name: &str) -> Result<Server> {
        self.broker(name, Vec::new())
    }

    /// Starts a single node that can mirror the topics of `source`.
    pub(super) fn target_of(&self, source: &Server) -> Result<Server> {
        let client = format!("bootstrap.servers={}\n", source.address);
        let file = self.write("source.properties", &client)?;
        let property = format!("ottla.mirror.{SOURCE}.config={}", file.display());
        self.broker(TARGET, vec![property])
    }

    /// Starts a cluster of a controller, a leader and a follower.
    pub(super) fn cluster(&self) -> Result<[Server; 3]> {
        let (controller, [first, second]) = (free_address()?, REPLICAS);
        let member = |id, roles| {
            vec![
                format!("node.id={id}"),
                format!("process.roles={roles}"),
                format!("ottla.cluster.id={CLUSTER_ID}"),
                format!("controller.quorum.voters={CONTROLLER_ID}@{controller}"),
                "controller.listener.names=CONTROLLER".into(),
            ]
        };
        let mut properties = member(CONTROLLER_ID, "controller");
        properties.push(format!("listeners=CONTROLLER://{controller}"));
        let (data, placement) = (self.path("controller"), &self.like.placement);
        let controller =
            Server::broker_with(properties, controller, self.program, &data, placement)?;
        let leader = self.broker(SOURCE, member(first, "broker"))?;
        let follower = self.broker(TARGET, member(second, "broker"))?;
        let mut client = Client::connect(leader.address)?;
        eventually("two brokers in the cluster", || {
            Ok((client.count_brokers()? == REPLICAS.len()).then_some(()))
        })?;
        Ok([controller, leader, follower])
    }

    fn broker(&self, name: &str, mut properties: Vec<String>) -> Result<Server> {
        let (address, data) = (free_address()?, self.path(name));
        properties.push(format!("listeners=PLAINTEXT://{address}"));
        Server::broker_with(
            properties,
            address,
            self.program,
            &data,
            &self.like.placement,
        )
    }

    /// Runs `ottla mirror ACTION` for all topics of the source.
    pub(super) fn mirror(&self, action: &str, target: &Server) -> Result<()> {
        let output = Command::new(self.program)
            .args(["mirror", action, SOURCE, "--bootstrap-server"])
            .arg(target.address.to_string())
            .env_remove("OTTLA_COMMAND_CONFIG")
            .output()
            .context("running ottla mirror")?;
        if output.status.success() {
            return Ok(());
        }
        Err(BenchError::Server(format!(
            "ottla mirror {action} ended with {}:\n{}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        )))
    }
}
