//! The environment variables that say how Amazon's services, or those of a compatible store, are reached.

use std::path::PathBuf;

use base64::Engine;
use hyper::Uri;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use percent_encoding::percent_decode_str;

use super::credentials::{Credentials, CredentialsError, Lookup, Secret, present};
use super::endpoints::{amazon_domain, is_http_url, is_of_amazon};
use super::retries;

/// The settings of all requests, whether they are for keys or for a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AwsOptions {
    /// `AWS_ENDPOINT_URL_STS`
    sts_endpoint: Option<String>,
    /// `AWS_CA_BUNDLE`: certificates that are trusted beside those of the system.
    pub(super) ca_bundle: Option<PathBuf>,
    /// `AWS_PROXY_URL`
    pub(super) proxy: Option<Proxy>,
    /// `AWS_ROLE_SESSION_NAME`
    session_name: Option<String>,
    /// `AWS_CONTAINER_AUTHORIZATION_TOKEN`
    pub(super) agent_token: Option<Secret>,
    /// A command repeats a request for longer than a broker does.
    pub is_for_command: bool,
}

impl AwsOptions {
    /// The options in these environment variables. An error names the variable whose value cannot be used.
    pub fn from_environment(environment: Lookup<'_>) -> Result<Self, CredentialsError> {
        let variable = |name| present(environment(name));
        let invalid = |what: &str| CredentialsError::Invalid(what.into());
        let sts_endpoint = variable("AWS_ENDPOINT_URL_STS");
        if sts_endpoint.as_deref().is_some_and(|url| !is_http_url(url)) {
            return Err(invalid(
                "AWS_ENDPOINT_URL_STS must be a URL such as https://HOST:PORT, without a user",
            ));
        }
        let proxy = variable("AWS_PROXY_URL").map(|url| {
            Proxy::parse(&url).ok_or_else(|| {
                invalid("AWS_PROXY_URL must be http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")
            })
        });
        Ok(Self {
            sts_endpoint,
            ca_bundle: variable("AWS_CA_BUNDLE").map(PathBuf::from),
            proxy: proxy.transpose()?,
            session_name: variable("AWS_ROLE_SESSION_NAME"),
            agent_token: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Secret),
            is_for_command: false,
        })
    }

    /// Where the token of a web identity is sent. One that is meant for the `endpoint` of another store never goes to
    /// Amazon: MinIO and Ceph serve STS at the address of the store.
    pub fn sts_endpoint(&self, region: &str, endpoint: Option<&str>) -> String {
        let of_store = endpoint.filter(|url| !is_of_amazon(url));
        let named = self.sts_endpoint.as_deref().or(of_store);
        named.map_or_else(
            || format!("https://sts.{}", amazon_domain(region)),
            str::to_owned,
        )
    }

    /// The start of a client of the library, with its retries and the source of its keys. Only [`Credentials::Instance`]
    /// leaves the library without a source, in which case it asks the instance metadata service.
    pub fn builder(
        &self,
        credentials: &Credentials,
        region: &str,
        endpoint: Option<&str>,
    ) -> AmazonS3Builder {
        let mut builder = AmazonS3Builder::new()
            .with_region(region)
            .with_retry(retries::config(self.is_for_command))
            .with_config(Key::StsEndpoint, self.sts_endpoint(region, endpoint));
        let keys = match credentials {
            Credentials::Keys { id, secret, token } => vec![
                (Key::AccessKeyId, Some(&id.0)),
                (Key::SecretAccessKey, Some(&secret.0)),
                (Key::Token, token.as_ref().map(|token| &token.0)),
            ],
            Credentials::WebIdentity { token_file, role } => vec![
                (Key::WebIdentityTokenFile, Some(token_file)),
                (Key::RoleArn, Some(role)),
                (Key::RoleSessionName, self.session_name.as_ref()),
            ],
            Credentials::Task { path } => {
                vec![(Key::ContainerCredentialsRelativeUri, Some(&path.0))]
            }
            Credentials::Pod { url, token_file } => vec![
                (Key::ContainerCredentialsFullUri, Some(url)),
                (Key::ContainerAuthorizationTokenFile, Some(token_file)),
            ],
            Credentials::Instance => Vec::new(),
        };
        for (key, value) in keys {
            if let Some(value) = value {
                builder = builder.with_config(key, value);
            }
        }
        builder
    }
}

/// An HTTP proxy that is asked for tunnels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Proxy {
    pub(super) address: Uri,
    /// The value of `Proxy-Authorization`.
    pub(super) authorization: Option<Secret>,
}

impl Proxy {
    fn parse(url: &str) -> Option<Self> {
        let rest = url.strip_prefix("http://")?;
        let (login, host) = rest
            .rsplit_once('@')
            .map_or((None, rest), |(login, host)| (Some(login), host));
        let basic = |login| {
            let plain: Vec<u8> = percent_decode_str(login).collect();
            Secret(format!(
                "Basic {}",
                base64::engine::general_purpose::STANDARD.encode(plain)
            ))
        };
        let address = Some(format!("http://{host}")).filter(|url| is_http_url(url))?;
        Some(Self {
            address: address.parse().ok()?,
            authorization: login.map(basic),
        })
    }
}
