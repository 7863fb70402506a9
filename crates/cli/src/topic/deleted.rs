//! `ottla topic list --deleted`: the topics in the trash of an Ottla cluster.

use ottla_client::Client;

use crate::connect::CommandError;
use crate::exit::Exit;
use crate::table::Table;
use crate::trash;

const COLUMNS: [&str; 5] = ["topic", "id", "bytes", "deleted", "keptUntil"];

pub(super) async fn list(client: &Client, json: bool) -> Result<Exit, CommandError> {
    let connection = client.any().await?;
    let mut table = Table::new(json, &COLUMNS);
    for topic in trash::read(&connection, &[])
        .await?
        .map_err(CommandError::Failed)?
    {
        table.row(COLUMNS.map(|column| topic[column].clone()));
    }
    table.print()?;
    Ok(Exit::Success)
}
