//! How the commands reach a schema registry.

use std::path::Path;
use std::sync::Arc;

use clap::Args;
use ottla_client::schema_decoder::SchemaSource;
use ottla_client::schema_registry::{DEFAULT_URL, RegistryClient, RegistryError};
use ottla_config::schema_registry::KEY;

use super::connect::{CommandError, config_file, variable_unless_set};
use super::load::read;
use super::surroundings;

/// Default of `--schema-registry`.
const URL_VARIABLE: &str = "OTTLA_SCHEMA_REGISTRY";

#[derive(Args, Clone, Debug)]
pub(super) struct RegistryArgs {
    /// Comma-separated schema registry URLs. Defaults to schema.registry.url in the --command-config file, then
    /// $OTTLA_SCHEMA_REGISTRY, then localhost:8081
    #[arg(short = 'r', long, value_name = "URL", help_heading = "Connection")]
    pub(super) schema_registry: Option<String>,
}

impl RegistryArgs {
    /// The registry for encoding and decoding records. In the console it is that of the status page.
    pub(super) fn source(
        &self,
        file: Option<&Path>,
    ) -> Result<Arc<dyn SchemaSource>, CommandError> {
        match surroundings::console(|it, _| it.schemas.clone()) {
            Some(of_page) => of_page.ok_or_else(|| {
                CommandError::Config("this broker has no schema registry".to_owned())
            }),
            None => Ok(Arc::new(self.client(file)?)),
        }
    }

    /// `file` is the value of `--command-config`.
    pub(super) fn client(&self, file: Option<&Path>) -> Result<RegistryClient, CommandError> {
        let urls = self
            .schema_registry
            .clone()
            .or_else(|| variable_unless_set(URL_VARIABLE, file, &["schema.registry.url"]));
        client(urls.as_deref(), config_file(file).as_deref())
    }
}

pub(super) fn client(
    urls: Option<&str>,
    file: Option<&Path>,
) -> Result<RegistryClient, CommandError> {
    let content = file.map(|path| {
        read(path).map_err(|error| CommandError::Config(format!("{}: {error}", path.display())))
    });
    let client = RegistryClient::configured(&content.transpose()?.unwrap_or_default(), urls, &read);
    client.map_err(|error| CommandError::Config(error.to_string()))
}

impl From<RegistryError> for CommandError {
    fn from(error: RegistryError) -> Self {
        failed(error.to_string(), error.is_unanswered())
    }
}

impl From<ottla_schema::Error> for CommandError {
    fn from(error: ottla_schema::Error) -> Self {
        failed(error.message, error.code == ottla_schema::Code::Store)
    }
}

/// Whoever has not named a registry expects that of the broker.
fn failed(reason: String, may_be_off: bool) -> CommandError {
    CommandError::Failed(match may_be_off && reason.contains(DEFAULT_URL) {
        true => format!(
            "{reason}. A broker's registry is off unless it runs with --schema-registry or {KEY}; name another \
             registry with --schema-registry URL"
        ),
        false => reason,
    })
}
