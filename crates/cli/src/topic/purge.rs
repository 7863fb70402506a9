//! `ottla topic purge`: deletes topics in the trash permanently.

use clap::Args;
use ottla_client::{Client, ClientError, Connection};
use ottla_metadata::trash::LISTING;

use super::done;
use crate::configs::{self, TOPIC};
use crate::connect::{self, CommandError, Common};
use crate::exit::Exit;

/// Maximum number of topics in one request.
const PER_REQUEST: usize = 1000;

#[derive(Debug, Args)]
pub(crate) struct PurgeArgs {
    #[command(flatten)]
    common: Common,
    /// Empty the whole trash
    #[arg(long, conflicts_with = "topics")]
    all: bool,
    /// Topic names. All deleted topics with such a name are purged
    #[arg(required_unless_present = "all")]
    topics: Vec<String>,
}

pub(super) fn run(args: PurgeArgs) -> Exit {
    let PurgeArgs { common, topics, .. } = args;
    connect::run(&common.connect.destructive(), async |client| {
        purge_named(&client, &topics, common.json).await
    })
}

async fn purge_named(client: &Client, names: &[String], json: bool) -> Result<Exit, CommandError> {
    let connection = client.any().await?;
    let found = crate::trash::read(&connection, names).await?;
    let found = found.map_err(CommandError::Failed)?;
    let is_absent = |name: &&String| found.iter().all(|it| it["topic"] != name.as_str());
    let absent = names.iter().filter(is_absent);
    let ids = found.iter().filter_map(|it| it["id"].as_str());
    purge(&connection, &Vec::from_iter(ids.map(str::to_owned))).await?;
    for topic in &found {
        done("purged", topic["topic"].as_str().unwrap_or_default(), json)?;
    }
    CommandError::outcome(
        absent.map(|name| CommandError::NotFound(format!("the trash has no topic {name}"))),
    )
}

/// Purge the topics with these ids.
pub(super) async fn purge(connection: &Connection, ids: &[String]) -> Result<(), CommandError> {
    for ids in ids.chunks(PER_REQUEST) {
        let changes = configs::changes(&[], ids);
        let mut purged = configs::alter(connection, TOPIC, &[(LISTING.to_owned(), changes)]).await;
        // The name of the listing means nothing to the user, and no ACL for it helps.
        if let Err(ClientError::Refused { what, .. }) = &mut purged {
            "purging deleted topics".clone_into(what);
        }
        purged?;
    }
    Ok(())
}
