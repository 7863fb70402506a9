//! The settings of a bucket that Aiven's plugin has no keys for. They come from environment variables, and apply to the
//! tier and to backups alike.

use std::path::PathBuf;

use base64::Engine;
use hyper::Uri;
use percent_encoding::percent_decode_str;

use crate::settings::{
    COMMERCIAL, Lookup, PARTITIONS, S3Settings, Secret, SettingsError, is_http_url, is_of_amazon,
    present,
};

const ALGORITHMS: [&str; 3] = ["AES256", "aws:kms", "aws:kms:dsse"];

/// Further settings of all buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct S3Options {
    /// `AWS_ENDPOINT_URL_STS`
    sts_endpoint: Option<String>,
    /// `AWS_CA_BUNDLE`: certificates that are trusted beside those of the system.
    pub(super) ca_bundle: Option<PathBuf>,
    /// `AWS_PROXY_URL`
    pub(super) proxy: Option<Proxy>,
    /// `AWS_SERVER_SIDE_ENCRYPTION`
    pub(super) encryption: Option<String>,
    /// `AWS_SSE_KMS_KEY_ID`
    pub(super) kms_key: Option<String>,
    /// `AWS_ROLE_SESSION_NAME`
    pub(super) session_name: Option<String>,
    /// `AWS_CONTAINER_AUTHORIZATION_TOKEN`
    pub(super) agent_token: Option<Secret>,
    pub(super) is_for_command: bool,
}

/// An HTTP proxy that is asked for tunnels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Proxy {
    pub(super) address: Uri,
    /// The value of `Proxy-Authorization`.
    pub(super) authorization: Option<Secret>,
}

impl S3Options {
    /// The options in these environment variables.
    ///
    /// # Errors
    /// Names the variable whose value cannot be used.
    pub fn from_environment(environment: Lookup<'_>) -> Result<Self, SettingsError> {
        let variable = |name| present(environment(name));
        let invalid = |what: &str| SettingsError::Invalid(what.into());
        let sts_endpoint = variable("AWS_ENDPOINT_URL_STS");
        if sts_endpoint.as_deref().is_some_and(|url| !is_http_url(url)) {
            return Err(invalid(
                "AWS_ENDPOINT_URL_STS must be a URL such as https://HOST:PORT, without a user",
            ));
        }
        let kms_key = variable("AWS_SSE_KMS_KEY_ID");
        let encryption =
            variable("AWS_SERVER_SIDE_ENCRYPTION").or(kms_key.as_ref().map(|_| "aws:kms".into()));
        let usable = &ALGORITHMS[usize::from(kms_key.is_some())..];
        if encryption
            .as_deref()
            .is_some_and(|name| !usable.contains(&name))
        {
            return Err(invalid(&format!(
                "AWS_SERVER_SIDE_ENCRYPTION must be one of {}",
                usable.join(", ")
            )));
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
            encryption,
            kms_key,
            session_name: variable("AWS_ROLE_SESSION_NAME"),
            agent_token: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Secret),
            is_for_command: false,
        })
    }

    /// The same options for a command, which repeats a request for longer than a broker does.
    #[doc(hidden)]
    #[must_use]
    pub fn for_command(mut self) -> Self {
        self.is_for_command = true;
        self
    }

    /// Where the token of a web identity is sent. One that is meant for another store never goes to Amazon: MinIO and Ceph
    /// serve STS at the address of the store.
    pub fn sts_endpoint(&self, settings: &S3Settings) -> String {
        let of_store = settings.endpoint.clone().filter(|url| !is_of_amazon(url));
        let of_amazon = || format!("https://sts.{}", amazon_domain(&settings.region));
        self.sts_endpoint
            .clone()
            .or(of_store)
            .unwrap_or_else(of_amazon)
    }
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

/// The URL to which a slash and the key of an object are added.
pub(super) fn bucket_url(settings: &S3Settings) -> String {
    let of_amazon = || format!("https://s3.{}", amazon_domain(&settings.region));
    let (endpoint, bucket) = (
        settings.endpoint.clone().unwrap_or_else(of_amazon),
        &settings.bucket,
    );
    match settings.is_path_style {
        true => format!("{}/{bucket}", endpoint.trim_end_matches('/')),
        false => endpoint.replacen("://", &format!("://{bucket}."), 1),
    }
}

/// The end of the host names of Amazon's services in a region.
fn amazon_domain(region: &str) -> String {
    let mut partitions = PARTITIONS.iter();
    let partition = partitions.find(|(prefix, _)| region.starts_with(prefix));
    format!(
        "{region}.{}",
        partition.map_or(COMMERCIAL, |(_, domain)| domain)
    )
}
