//! `ottla user add --node-config`: adds a user with the settings of a node in place of a login.
//!
//! A node of a cluster has a certificate or a password for the controllers, so the command asks them in its name. A single
//! node has neither, and the command writes to its metadata log while it is stopped.

use std::path::PathBuf;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_storage::meta_properties;

use super::{Mechanism, upsertion};
use crate::cli::connect::notice;
use crate::cli::exit::Exit;
use crate::cli::node_command::{ConfigArgs, NodeCommand, RunOnNode};
use crate::cli::{data_owner, load};
use crate::client::{ClientConfig, ClientError, Connection, PATIENCE, Retry, check, still_trying};
use crate::config::{BrokerConfig, SaslMechanism};
use crate::security::sasl::scram::credential;

/// The exit code and the reason.
type Failure = (Exit, String);

/// Adds `user`, or changes its password. The node has the properties `file`, and the variables of this process.
pub(super) fn add(
    file: PathBuf,
    user: &str,
    mechanism: Mechanism,
    password: &str,
    on_node: RunOnNode,
) -> Result<Exit, Failure> {
    let args = ConfigArgs {
        config: Some(file),
        ..ConfigArgs::default()
    };
    let config = load::from_args(&args).and_then(|it| it.config.map_err(|error| error.to_string()));
    let config = config.map_err(|reason| (Exit::Config, reason))?;
    if config.is_single_node() {
        return write(config, user, mechanism, password, on_node);
    }
    let client = ClientConfig::for_controllers(&config)
        .map_err(|error| (Exit::Config, error.to_string()))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| (Exit::Failure, error.to_string()))?;
    let request = upsertion(user, mechanism, password);
    let asked = still_trying::telling(notice, || runtime.block_on(ask(&client, &request)));
    asked.map_err(|reason| (Exit::Failure, reason))?;
    Ok(Exit::Success)
}

fn write(
    config: BrokerConfig,
    user: &str,
    mechanism: Mechanism,
    password: &str,
    on_node: RunOnNode,
) -> Result<Exit, Failure> {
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
    let mechanism = match mechanism {
        Mechanism::ScramSha256 => SaslMechanism::ScramSha256,
        Mechanism::ScramSha512 => SaslMechanism::ScramSha512,
    };
    let user = credential::of_user(mechanism, user, password);
    Ok(on_node(NodeCommand::AddUser(Box::new(config), user)))
}

/// Sends `request` to one controller after the other, until the active one answers or the time is over.
async fn ask(
    client: &ClientConfig,
    request: &AlterUserScramCredentialsRequest,
) -> Result<(), String> {
    let mut retry = Retry::within(PATIENCE);
    loop {
        let mut reasons = Vec::new();
        for controller in &client.bootstrap {
            let call = async {
                Connection::open(controller, client)
                    .await?
                    .call(request, 0)
                    .await
            };
            let answer: Result<AlterUserScramCredentialsResponse, ClientError> = call.await;
            match answer.map(|response| response.results.into_iter().next()) {
                Ok(Some(result)) if result.error_code != ResponseError::NotController.code() => {
                    let subject = format!("user {}", &*result.user);
                    let checked = check(result.error_code, result.error_message.as_ref(), subject);
                    return checked.map_err(|error| error.to_string());
                }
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
