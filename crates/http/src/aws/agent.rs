//! The agent that has the keys of a container, and the token that it wants to see.
//!
//! The library reads that token only from a file. For `AWS_CONTAINER_AUTHORIZATION_TOKEN` it is given an empty file, and
//! the token is put into its requests here, so that it is never written to a disk.

use hyper::Uri;
use hyper::header::{AUTHORIZATION, HeaderValue};
use object_store::client::HttpRequest;

use super::credentials::{Credentials, NO_TOKEN_FILE};
use super::options::AwsOptions;

/// Where the agent of an ECS task is.
const OF_TASKS: &str = "http://169.254.170.2";

/// A token, and the only URL that gets it.
#[derive(Clone, Debug)]
pub(super) struct AgentToken {
    url: Uri,
    token: HeaderValue,
}

impl AgentToken {
    /// `None` unless the keys come from an agent, and its token from the environment.
    pub(super) fn from_credentials(
        credentials: &Credentials,
        options: &AwsOptions,
    ) -> Result<Option<Self>, String> {
        let url = match credentials {
            Credentials::Pod { url, token_file } if token_file == NO_TOKEN_FILE => url.parse(),
            Credentials::Task { path } => format!("{OF_TASKS}{}", path.0).parse(),
            _ => return Ok(None),
        };
        let (Ok(url), Some(token)) = (url, &options.agent_token) else {
            return Ok(None);
        };
        let mut token = HeaderValue::from_str(&token.0)
            .map_err(|_| "AWS_CONTAINER_AUTHORIZATION_TOKEN must be one line of text")?;
        token.set_sensitive(true);
        Ok(Some(Self { url, token }))
    }

    /// Add the token to a request if that is for the agent.
    pub(super) fn add_to(&self, request: &mut HttpRequest) {
        if *request.uri() == self.url {
            (request.headers_mut()).insert(AUTHORIZATION, self.token.clone());
        }
    }
}
