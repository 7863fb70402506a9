//! The commands of `ottla quorum` that work on the directories of a stopped node.

use ottla_cli::node_command::{ConfigArgs, OpenTransactions};
use ottla_runtime::clock::{Clock, SystemClock};

use super::Exit;
use super::controller_migration::run;
use crate::server::{Survivor, leave_quorum, recover_quorum};

const WHEN_TO_ABORT: &str = "if any broker was restored from a backup of a running cluster";
const WHEN_TO_KEEP: &str =
    "if no broker was restored, or if the whole cluster was stopped for its backups";

/// `ottla quorum leave`.
pub(super) fn leave(args: &ConfigArgs) -> Exit {
    run(args, |fs, config| {
        let kept = leave_quorum(fs, config, SystemClock.now())?;
        let kept =
            kept.map(|dir| format!("; its copy of the metadata is kept in {}", dir.display()));
        Ok(format!(
            "node {} has left its quorum{}\n",
            config.node_id(),
            kept.unwrap_or_default()
        ))
    })
}

/// `ottla quorum recover`.
pub(super) fn recover(
    args: &ConfigArgs,
    execute: bool,
    transactions: Option<OpenTransactions>,
) -> Exit {
    run(args, |fs, config| {
        let is_restore = transactions.map(|it| it == OpenTransactions::Abort);
        let (survivor, recovery) =
            recover_quorum(fs, config, execute, is_restore, SystemClock.now())?;
        let has = match survivor {
            Survivor::Voter(files) => {
                let (term, leader, index) = files.last_entry.unwrap_or_default();
                format!("Raft files up to term {term}, leader {leader}, index {index}")
            }
            Survivor::Copy(end) => format!("no Raft files, and the metadata up to offset {end}"),
        };
        let next = match execute {
            false => {
                "Nothing has changed. Compare the nodes that are left, and add --execute on the one with the highest numbers, \
                 from left to right. Raft files outrank a copy without them."
            }
            true => {
                "It starts a new quorum. Changes of the metadata that it lacks are lost, acknowledged ones too.\n\n\
                 1. Stop all other nodes of the cluster, and run `ottla quorum leave` on each. The lost ones must not return \
                 as they were.\n\
                 2. Start this node, and then the others. Lost voters may come back with empty disks, without the records that only they had."
            }
        };
        let choice = if !execute {
            format!(
                "Add `--transactions abort` {WHEN_TO_ABORT}. Add `--transactions keep` {WHEN_TO_KEEP}."
            )
        } else if recovery.is_some_and(|it| it.is_restore) {
            format!(
                "Open transactions will be aborted, unless their commit had begun. Before you start \
                 this node, repeat the command with `--transactions keep` {WHEN_TO_KEEP}."
            )
        } else {
            format!(
                "Open transactions will be kept. Before you start this node, repeat the command with `--transactions abort` \
                 {WHEN_TO_ABORT}. Otherwise a later commit can make aborted records visible."
            )
        };
        let id = config.node_id();
        Ok(format!("node {id} has {has}\n{next}\n\n{choice}\n"))
    })
}
