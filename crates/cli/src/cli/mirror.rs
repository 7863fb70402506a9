//! `ottla mirror`: copies the topics of another cluster with their offsets, and promotes them.

use clap::Subcommand;

use super::connect::{self, Common};
use super::exit::Exit;
use selection::Selection;

mod acls;
mod brokers;
mod changes;
mod group_configs;
mod log_comparison;
mod plan;
mod promote;
mod selection;
mod stale_keys;
mod start;
mod status;
mod verify;

/// Subcommands of `ottla mirror`.
#[derive(Debug, Subcommand)]
pub(super) enum MirrorCommand {
    /// Read the source, and show what `start` would copy or refuse, and which settings would change
    Plan(start::StartArgs),
    /// Create mirrors of the source's topics. They refuse producers until you promote them
    Start(start::StartArgs),
    /// Show the state and lag of mirrors. Exits with 1 if one waits or has stopped, or if a group would skip records
    Status {
        #[command(flatten)]
        common: Common,
        /// Only the mirrors of this source
        name: Option<String>,
        /// Show each partition
        #[arg(long)]
        partitions: bool,
    },
    /// Compare mirrors or promoted topics with their source record by record. Exits with 1 if they differ or lack records
    Verify(Selection),
    /// Make mirrors ordinary topics, once nothing is missing. Stop the applications at the source first
    Promote(promote::PromoteArgs),
    /// Let stopped partitions go on without the records that the source no longer has
    Resume {
        #[command(flatten)]
        selection: Selection,
        /// Do it. Without this option, the command only shows what would be missing
        #[arg(long)]
        yes: bool,
    },
}

/// Runs the subcommand.
pub(super) fn run(command: &MirrorCommand) -> Exit {
    use MirrorCommand::{Plan, Promote, Resume, Start, Status, Verify};
    let common = match command {
        Plan(args) | Start(args) => &args.selection.common,
        Promote(args) => &args.selection.common,
        Verify(selection) | Resume { selection, .. } => &selection.common,
        Status { common, .. } => common,
    };
    connect::run(&common.connect, async |client| match command {
        Plan(args) => plan::run(&client, args).await,
        Start(args) => start::run(&client, args).await,
        Status {
            name, partitions, ..
        } => status::show(&client, name.as_deref(), *partitions, common.json).await,
        Verify(selection) => verify::run(&client, selection).await,
        Promote(args) => promote::run(&client, args).await,
        Resume { selection, yes } => status::resume(&client, selection, *yes).await,
    })
}
