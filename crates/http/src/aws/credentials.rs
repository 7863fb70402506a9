//! Chooses the source of the keys, like the default chain of Amazon's SDKs without their profile files.

use std::fmt;

/// The token file of a container whose token is in its environment.
pub(super) const NO_TOKEN_FILE: &str = "/dev/null";

/// Looks up a config or an environment variable.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Where the keys come from, in the order in which the sources are tried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// They are given.
    Keys {
        /// The access key.
        id: Secret,
        /// The secret key.
        secret: Secret,
        /// The session token.
        token: Option<Secret>,
    },
    /// STS gives them for a token.
    WebIdentity {
        /// `AWS_WEB_IDENTITY_TOKEN_FILE`
        token_file: String,
        /// `AWS_ROLE_ARN`
        role: String,
    },
    /// The agent of an ECS task has them.
    Task {
        /// `AWS_CONTAINER_CREDENTIALS_RELATIVE_URI`
        path: Secret,
    },
    /// The agent of an EKS pod has them.
    Pod {
        /// `AWS_CONTAINER_CREDENTIALS_FULL_URI`
        url: String,
        /// `AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE`, or `/dev/null` if the token is in `AWS_CONTAINER_AUTHORIZATION_TOKEN`.
        token_file: String,
    },
    /// The metadata service of an EC2 instance has them.
    Instance,
}

/// Text that is never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Why the settings name no usable source of keys. The messages have no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    /// No source is configured.
    #[error("there are no keys: {SET_KEYS}")]
    NoKeys,
    /// A variable or a config has a value that cannot be used.
    #[error("{0}")]
    Invalid(String),
}

/// The usual remedy for [`CredentialsError::NoKeys`].
const SET_KEYS: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

impl CredentialsError {
    /// The message for an operator. `purpose` is what needs the keys, such as `the bucket`.
    pub fn message_for(&self, purpose: &str) -> String {
        match self {
            Self::NoKeys => format!("there are no keys for {purpose}: {SET_KEYS}"),
            Self::Invalid(reason) => reason.clone(),
        }
    }
}

/// The sources that may be used, named after the credentials providers of Amazon's SDKs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// The first that is configured. The metadata service of an instance is the last resort, and only if the keys are for
    /// a host of Amazon's.
    DefaultChain {
        /// Whether the keys are for a host of Amazon's.
        is_amazon: bool,
    },
    /// Only the keys in the environment.
    EnvironmentVariables,
    /// Only STS, with a web identity token.
    WebIdentity,
    /// Only the agent of an ECS task or EKS pod.
    Container,
    /// Only the metadata service of an EC2 instance.
    InstanceProfile,
}

impl Provider {
    /// The source that these variables configure.
    pub fn choose(self, environment: Lookup<'_>) -> Result<Credentials, CredentialsError> {
        let env = |name: &str| present(environment(name));
        let variables = [
            "AWS_ACCESS_KEY_ID",
            "AWS_SECRET_ACCESS_KEY",
            "AWS_SESSION_TOKEN",
        ];
        let from_environment = given_keys(&env, variables)?;
        let web_identity = (env("AWS_WEB_IDENTITY_TOKEN_FILE").zip(env("AWS_ROLE_ARN")))
            .map(|(token_file, role)| Credentials::WebIdentity { token_file, role });
        let token_file = env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
            .or_else(|| env("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(|_| NO_TOKEN_FILE.into()));
        let pod = (env("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
            .zip(token_file)
            .map(|(url, token_file)| Credentials::Pod { url, token_file });
        let task = env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(Secret);
        let container = task.map(|path| Credentials::Task { path }).or(pod);
        let is_disabled = env("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|value| !value.eq_ignore_ascii_case("false"));
        let instance = (!is_disabled).then_some(Credentials::Instance);
        let chosen = match self {
            Self::DefaultChain { is_amazon } => {
                // Not where another source was meant, but is incomplete.
                let others = [
                    "AWS_WEB_IDENTITY_TOKEN_FILE",
                    "AWS_ROLE_ARN",
                    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                ];
                let is_last_resort = is_amazon && others.iter().all(|name| env(name).is_none());
                (from_environment.or(web_identity).or(container))
                    .or(instance.filter(|_| is_last_resort))
            }
            Self::EnvironmentVariables => from_environment,
            Self::WebIdentity => web_identity,
            Self::Container => container,
            Self::InstanceProfile => instance,
        };
        chosen.ok_or(CredentialsError::NoKeys)
    }
}

/// The access key, the secret key and the session token under these `names`, if they are set.
pub fn given_keys(
    lookup: Lookup<'_>,
    names: [&str; 3],
) -> Result<Option<Credentials>, CredentialsError> {
    let [id, secret, token] = names.map(|name| lookup(name).map(Secret));
    // They become parts of headers.
    let is_text = |key: &Secret| key.0.chars().all(|c| c.is_ascii_graphic());
    match (id, secret) {
        (Some(id), Some(secret)) if is_text(&id) && token.as_ref().is_none_or(is_text) => {
            Ok(Some(Credentials::Keys { id, secret, token }))
        }
        (None, None) => Ok(None),
        _ => Err(CredentialsError::Invalid(format!(
            "{} and {} must both be set, and have no spaces",
            names[0], names[1]
        ))),
    }
}

/// A value without the spaces around it. An empty one counts as not set.
pub fn present(value: Option<String>) -> Option<String> {
    let value = value.map(|value| value.trim().to_owned());
    value.filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metadata_service_is_only_the_last_resort_for_amazon() {
        let choose = |is_amazon, set: &str| {
            Provider::DefaultChain { is_amazon }
                .choose(&|name| (name == set).then(|| "x".to_owned()))
        };
        assert_eq!(choose(true, ""), Ok(Credentials::Instance));
        assert_eq!(choose(false, ""), Err(CredentialsError::NoKeys));
        for set in ["AWS_ROLE_ARN", "AWS_EC2_METADATA_DISABLED"] {
            assert_eq!(choose(true, set), Err(CredentialsError::NoKeys), "{set}");
        }
        assert!(matches!(
            choose(true, "AWS_ACCESS_KEY_ID"),
            Err(CredentialsError::Invalid(_))
        ));
    }
}
