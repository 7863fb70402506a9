//! `ottla user add --node-config`: adds a user with the settings of a node in place of a login.
//!
//! A node of a cluster has a certificate or a password for the controllers, so the command asks them in its name. A single
//! node has neither, and the command writes to its metadata log while it is stopped.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_client::{ClientConfig, Connection, Retry, TIMEOUT, still_trying};
use ottla_config::BrokerConfig;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::AlterUserScramCredentialsResponse;
use ottla_security::sasl::scram::credential::MECHANISMS;
use ottla_storage::meta_properties;

use super::{check_all, describe, mechanisms_of_one, upsertions};
use crate::connect::notice;
use crate::exit::Exit;
use crate::node_command::{ConfigArgs, NewPassword, NodeCommand, RunOnNode};
use crate::{data_owner, load};

/// The exit code and the reason.
type Failure = (Exit, String);

/// Adds a user, or changes its password. The node has the properties `file`, and the variables of this process.
pub(super) fn add(file: PathBuf, new: NewPassword, on_node: RunOnNode) -> Result<Exit, Failure> {
    let args = ConfigArgs {
        config: Some(file),
        ..ConfigArgs::default()
    };
    let config = load::from_args(&args).and_then(|it| it.config.map_err(|error| error.to_string()));
    let config = config.map_err(|reason| (Exit::Config, reason))?;
    if config.is_single_node() {
        return write(config, new, on_node);
    }
    let client = ClientConfig::for_controllers(&config, &BTreeMap::new())
        .map_err(|error| (Exit::Config, error.to_string()))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| (Exit::Failure, error.to_string()))?;
    let asked = still_trying::telling(notice, || runtime.block_on(send(&client, &new)));
    asked.map_err(|reason| (Exit::Failure, reason))?;
    Ok(Exit::Success)
}

fn write(config: BrokerConfig, new: NewPassword, on_node: RunOnNode) -> Result<Exit, Failure> {
    let dir = config.metadata_log_dir();
    data_owner::check(&dir)?;
    // A mistaken path must not become a new cluster.
    if !dir.join(meta_properties::FILE_NAME).exists() {
        let reason = format!(
            "{} is not the data directory of a broker: check log.dirs, or run `ottla format` first",
            dir.display()
        );
        return Err((Exit::Failure, reason));
    }
    Ok(on_node(NodeCommand::AddUser(Box::new(config), new)))
}

async fn send(client: &ClientConfig, new: &NewPassword) -> Result<(), String> {
    let request = describe(Some(std::slice::from_ref(&new.user)));
    let described = ask(client, &request, |_| true).await?;
    // If the controllers do not tell, no old password may be left.
    let existing = mechanisms_of_one(described).unwrap_or_else(|_| MECHANISMS.to_vec());
    let is_active = |response: &AlterUserScramCredentialsResponse| {
        let mut results = response.results.iter();
        results.any(|it| it.error_code != ResponseError::NotController.code())
    };
    for request in upsertions(new, &existing, client) {
        check_all(&ask(client, &request, is_active).await?).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Sends `request` to one controller after the other, until an answer counts or the time is over.
async fn ask<R: Request<Response: Send + 'static>>(
    client: &ClientConfig,
    request: &R,
    counts: impl Fn(&R::Response) -> bool,
) -> Result<R::Response, String> {
    let mut retry = Retry::within(TIMEOUT);
    loop {
        let mut reasons = Vec::new();
        for controller in &client.bootstrap {
            let call = async {
                Connection::open(controller, client)
                    .await?
                    .call(request, 0)
                    .await
            };
            match call.await {
                Ok(response) if counts(&response) => return Ok(response),
                Ok(_) => reasons.push(format!("{controller} is not the active controller")),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        let reason = format!("no controller has added the user: {}", reasons.join("; "));
        if !retry.wait_because(&reason).await {
            return Err(reason);
        }
    }
}
