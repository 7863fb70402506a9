//! MirrorMaker 2 in a process of its own, with the defaults of its consumer and producer.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::unistd::Pid;

use super::load::TOPIC;
use super::site::Site;
use crate::clock::CpuClock;
use crate::error::{BenchError, Context, Result};
use crate::kafka;

/// The process, which is killed when this is dropped.
pub(super) struct MirrorMaker {
    child: Child,
    output: PathBuf,
}

impl MirrorMaker {
    /// Starts to copy the topic under the same name. Does not wait.
    pub(super) fn start(
        site: &Site<'_>,
        jars: &Path,
        source: SocketAddr,
        target: SocketAddr,
    ) -> Result<Self> {
        let properties = site.write("mirror-maker.properties", &properties(source, target))?;
        let output = site.path("mirror-maker.output");
        let file = File::create(&output).context(format!("creating {}", output.display()))?;
        let mut command = kafka::java(jars);
        command
            .arg("org.apache.kafka.connect.mirror.MirrorMaker")
            .arg(properties)
            .stdin(Stdio::null())
            .stdout(file.try_clone().context("sharing the output file")?)
            .stderr(file);
        let child = (site.like.placement).as_server(|| command.spawn().context("starting java"))?;
        Ok(Self { child, output })
    }

    /// The CPU time used so far.
    pub(super) fn cpu(&self) -> Result<Duration> {
        CpuClock::of(Pid::from_raw(self.child.id() as i32))?.read()
    }

    /// Fails with the output of the process if it has ended.
    pub(super) fn check_alive(&mut self) -> Result<()> {
        let Some(status) = self.child.try_wait().context("checking MirrorMaker")? else {
            return Ok(());
        };
        let text = std::fs::read_to_string(&self.output).unwrap_or_default();
        Err(BenchError::Server(format!(
            "MirrorMaker ended with {status}; its output was:\n{text}"
        )))
    }
}

impl Drop for MirrorMaker {
    fn drop(&mut self) {
        if self.child.kill().is_ok() {
            self.child.wait().ok();
        }
    }
}

/// Fails unless the directory `jars` has MirrorMaker.
pub(super) fn check_jars(jars: &Path) -> Result<()> {
    let entries =
        std::fs::read_dir(jars).context(format!("looking for jars in {}", jars.display()))?;
    let mut names = entries.flatten().map(|entry| entry.file_name());
    if names.any(|name| name.to_string_lossy().starts_with("connect-mirror-")) {
        return Ok(());
    }
    Err(BenchError::Usage(format!(
        "{} does not contain MirrorMaker 2; pass the jars of compat-tests/tools/connect with --mirror-maker",
        jars.display()
    )))
}

/// Without heartbeats, it runs no second worker for the opposite direction.
fn properties(source: SocketAddr, target: SocketAddr) -> String {
    format!(
        "clusters=old,new\n\
         old.bootstrap.servers={source}\n\
         new.bootstrap.servers={target}\n\
         old->new.enabled=true\n\
         old->new.topics={TOPIC}\n\
         emit.heartbeats.enabled=false\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
         replication.factor=1\n\
         checkpoints.topic.replication.factor=1\n\
         heartbeats.topic.replication.factor=1\n\
         offset-syncs.topic.replication.factor=1\n\
         offset.storage.replication.factor=1\n\
         config.storage.replication.factor=1\n\
         status.storage.replication.factor=1\n"
    )
}
