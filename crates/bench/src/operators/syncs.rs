//! Counts the syncs of all nodes with `perf stat`. The direct writes of a journal are not among them.

use std::process::Child;

use super::cluster::Cluster;
use crate::counts::{event, start_perf};
use crate::error::{Context, Result};

const EVENTS: [&str; 3] = [
    "syscalls:sys_enter_fsync",
    "syscalls:sys_enter_fdatasync",
    "syscalls:sys_enter_syncfs",
];

/// Counts until [`Self::stop`], if perf can.
pub(super) struct SyncCounter(Option<Child>);

impl SyncCounter {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let pids = Vec::from_iter(cluster.nodes.iter().map(|node| node.pid));
        Self(start_perf(&EVENTS, &pids))
    }

    pub(super) fn stop(self) -> Result<Option<u64>> {
        let Some(perf) = self.0 else { return Ok(None) };
        let output = perf.wait_with_output().context("waiting for perf")?;
        let text = String::from_utf8_lossy(&output.stderr);
        Ok(EVENTS.iter().map(|name| event(&text, name)).sum())
    }
}
