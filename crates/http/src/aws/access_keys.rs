//! Amazon's access keys for a service whose requests the caller signs itself.

use std::time::Duration;

use super::credentials::{Credentials, CredentialsError, Lookup, Provider, Secret};
use super::options::AwsOptions;
use super::transport::Transport;

/// How long a request for the keys may make no progress.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The keys that sign a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKeys {
    /// The access key id.
    pub id: Secret,
    /// The secret access key.
    pub secret: Secret,
    /// Only temporary keys have this. They last for at least five more minutes.
    pub session_token: Option<Secret>,
}

/// Where the environment says that the keys are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySource {
    region: String,
    credentials: Credentials,
    options: AwsOptions,
}

impl KeySource {
    /// The metadata service of an instance is the last resort, and only if the keys are for a host of Amazon's.
    pub fn new(
        region: &str,
        is_amazon: bool,
        environment: Lookup<'_>,
    ) -> Result<Self, CredentialsError> {
        Ok(Self {
            region: region.to_owned(),
            credentials: Provider::DefaultChain { is_amazon }.choose(environment)?,
            options: AwsOptions::from_environment(environment)?,
        })
    }

    /// Gets the keys anew. An error has no secret.
    pub async fn keys(&self) -> Result<AccessKeys, String> {
        let transport = Transport::new(&self.credentials, &self.options, TIMEOUT)?;
        // The library has its sources of keys only as a part of a bucket. This one gets no request.
        let bucket = (self.options.builder(&self.credentials, &self.region, None))
            .with_bucket_name("none")
            .with_http_connector(transport)
            .build()
            .map_err(|error| error.to_string())?;
        let keys = bucket.credentials().get_credential().await;
        let keys = keys.map_err(|error| error.to_string())?;
        Ok(AccessKeys {
            id: Secret(keys.key_id.clone()),
            secret: Secret(keys.secret_key.clone()),
            session_token: keys.token.clone().map(Secret),
        })
    }
}
