//! The commands of `ottla quorum` that work on the directories of a stopped node.

use ottla_cli::cli::node_command::ConfigArgs;

use super::Exit;
use super::hand_over::run;
use crate::clock::{Clock, SystemClock};
use crate::server::{Survivor, leave_quorum, recover_quorum};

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
pub(super) fn recover(args: &ConfigArgs, execute: bool) -> Exit {
    run(args, |fs, config| {
        let has = match recover_quorum(fs, config, execute, SystemClock.now())? {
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
        Ok(format!("node {} has {has}\n{next}\n", config.node_id()))
    })
}
