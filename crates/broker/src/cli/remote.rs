//! `ottla remote`: checks the remote tier, and lets a restored broker change it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Subcommand;
use ottla_protocol::ids::{Timestamp, TopicId};
use ottla_storage::backup::restored;
use ottla_storage::{MetaProperties, meta_properties, partition_metadata};
use ottla_tiering::owner::Node;
use ottla_tiering::verify::{self, Report, read_catalog};
use ottla_tiering::{RemoteSegment, Store, store};
use serde_json::json;

use super::connect::Common;
use super::exit::{Exit, fail};
use super::progress::size;
use super::{ConfigArgs, data_owner, load, print};
use crate::config::BrokerConfig;
use crate::config::remote_storage::MetadataTopicSettings;

mod rebuild;

/// Subcommands of `ottla remote`.
#[derive(Debug, Subcommand)]
pub(super) enum RemoteCommand {
    /// Compare the remote tier with the metadata in the data directories of a single node, which may be running; exits
    /// with 1 if segments are missing or damaged
    Verify {
        /// Write the metadata of orphaned segments of this node's topics again, from their manifests, to the running
        /// broker
        #[arg(long)]
        rebuild: bool,
        #[command(flatten)]
        config: ConfigArgs,
        #[command(flatten)]
        common: Common,
    },
    /// Let a broker that was restored from a backup copy to the remote tier and delete there. The original deletes
    /// nothing from then on
    Adopt(ConfigArgs),
}

type Failure = (Exit, String);

/// The tier of a configuration.
struct Remote {
    config: BrokerConfig,
    store: Arc<dyn Store>,
    prefix: String,
    url: String,
    topic: MetadataTopicSettings,
}

pub(super) fn run(command: &RemoteCommand) -> Exit {
    let done = match command {
        RemoteCommand::Verify {
            rebuild,
            config,
            common,
        } => Remote::of(config).and_then(|remote| remote.verify(*rebuild, common)),
        RemoteCommand::Adopt(config) => Remote::of(config).and_then(|remote| remote.adopt()),
    };
    done.unwrap_or_else(|(exit, reason)| fail(exit, &reason))
}

fn failed(error: io::Error) -> Failure {
    (Exit::Io, error.to_string())
}

impl Remote {
    fn of(args: &ConfigArgs) -> Result<Self, Failure> {
        let loaded = load::from_args(args);
        let config = loaded.and_then(|loaded| loaded.config.map_err(|error| error.to_string()));
        let config = config.map_err(|error| (Exit::Config, error))?;
        let Some(remote) = config.remote_storage().cloned() else {
            let what = "the configuration has no remote tier: see ottla.remote.storage.url";
            return Err((Exit::Config, what.into()));
        };
        Ok(Self {
            config,
            store: store::open(&remote.storage.location, || {}),
            url: remote.storage.to_string(),
            prefix: remote.storage.prefix,
            topic: remote.metadata_topic,
        })
    }

    fn node(&self) -> Result<Node, Failure> {
        let dirs = self.config.log_dirs();
        let path = dirs[0].join(meta_properties::FILE_NAME);
        let text = std::fs::read_to_string(&path).map_err(|error| error.to_string());
        let meta =
            text.and_then(|text| MetaProperties::parse(&text).map_err(|error| error.to_string()));
        let meta = meta.map_err(|error| (Exit::Io, format!("{}: {error}", path.display())))?;
        Ok(Node {
            cluster: meta.cluster_id.to_string(),
            id: meta.node_id,
            dirs,
        })
    }

    fn adopt(&self) -> Result<Exit, Failure> {
        let node = self.node()?;
        data_owner::check(&node.dirs[0])?;
        // The first start would make the tier read-only again.
        let is_untouched = |dir: &PathBuf| {
            (dir.join(restored::FILE_NAME).metadata()).is_ok_and(|mark| mark.len() == 0)
        };
        if node.dirs.iter().any(is_untouched) {
            let what = "no broker has started on this backup yet: start it, check it, and then adopt the tier";
            return Err((Exit::Failure, what.into()));
        }
        node.adopt(&*self.store, &self.prefix).map_err(failed)?;
        Ok(print(&format!(
            "node {} copies to {} and deletes there from now on\n",
            node.id, self.url
        )))
    }

    fn verify(&self, rebuilds: bool, common: &Common) -> Result<Exit, Failure> {
        if !self.config.is_single_node() {
            let what = "a broker of a cluster has only a part of the metadata of the remote tier";
            return Err((Exit::Config, what.into()));
        }
        let dirs = self.config.log_dirs();
        let check =
            || verify::verify(&self.store, &self.prefix, &|| read_catalog(&dirs)).map_err(failed);
        let mut report = check()?;
        if rebuilds {
            let segments = self.lost_segments(&report, &dirs).map_err(failed)?;
            let exit = rebuild::run(
                &common.connect,
                &self.node()?.cluster,
                self.topic,
                &segments,
            );
            if exit != Exit::Success {
                return Ok(exit);
            }
            report = check()?;
        }
        let printed = print(&match common.json {
            true => self.json(&report),
            false => self.text(&report),
        });
        Ok(match report.damaged.is_empty() {
            true => printed,
            false => Exit::Failure,
        })
    }

    /// Only those of partitions in `dirs`: with any other topic id, the broker would delete their objects.
    fn lost_segments(
        &self,
        report: &Report,
        dirs: &[PathBuf],
    ) -> io::Result<Vec<(RemoteSegment, Timestamp)>> {
        let id_in = |dir: &PathBuf, segment: &RemoteSegment| -> Option<TopicId> {
            let log = dir.join(format!("{}-{}", segment.topic, segment.partition.index));
            partition_metadata::parse(
                &std::fs::read_to_string(log.join(partition_metadata::FILE_NAME)).ok()?,
            )
        };
        let is_own = |one: &RemoteSegment| {
            dirs.iter()
                .any(|dir| id_in(dir, one) == Some(one.partition.topic))
        };
        verify::recover_segments(&self.store, &self.prefix, &report.orphans, &is_own)
    }

    fn text(&self, report: &Report) -> String {
        let mut text = String::new();
        (report.damaged.iter()).for_each(|what| text += &format!("damaged: {what}\n"));
        (report.orphans.iter()).for_each(|(key, _)| text += &format!("orphan: {key}\n"));
        let orphaned: u64 = report.orphans.iter().map(|(_, size)| size).sum();
        text + &format!(
            "{}: {} segments with {}, {} damaged; {} orphans with {}\n",
            self.url,
            report.segments,
            size(report.bytes as f64),
            report.damaged.len(),
            report.orphans.len(),
            size(orphaned as f64),
        )
    }

    fn json(&self, report: &Report) -> String {
        let orphans: Vec<&String> = report.orphans.iter().map(|(key, _)| key).collect();
        let object = json!({
            "tier": self.url,
            "segments": report.segments,
            "bytes": report.bytes,
            "damaged": report.damaged,
            "orphans": orphans,
        });
        format!("{object}\n")
    }
}
