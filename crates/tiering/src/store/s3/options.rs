//! The settings of a bucket that Aiven's plugin has no keys for. They come from environment variables, and apply to the
//! tier and to backups alike.

use ottla_http::aws::credentials::present;
use ottla_http::aws::endpoints::amazon_domain;
use ottla_http::aws::options::AwsOptions;

use crate::settings::{Lookup, S3Settings, SettingsError};

const ALGORITHMS: [&str; 3] = ["AES256", "aws:kms", "aws:kms:dsse"];

/// Further settings of all buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct S3Options {
    pub(super) aws: AwsOptions,
    /// `AWS_SERVER_SIDE_ENCRYPTION`
    pub(super) encryption: Option<String>,
    /// `AWS_SSE_KMS_KEY_ID`
    pub(super) kms_key: Option<String>,
}

impl S3Options {
    /// The options in these environment variables.
    ///
    /// # Errors
    /// Names the variable whose value cannot be used.
    pub fn from_environment(environment: Lookup<'_>) -> Result<Self, SettingsError> {
        let variable = |name| present(environment(name));
        let aws = AwsOptions::from_environment(environment)?;
        let kms_key = variable("AWS_SSE_KMS_KEY_ID");
        let encryption =
            variable("AWS_SERVER_SIDE_ENCRYPTION").or(kms_key.as_ref().map(|_| "aws:kms".into()));
        let usable = &ALGORITHMS[usize::from(kms_key.is_some())..];
        if encryption
            .as_deref()
            .is_some_and(|name| !usable.contains(&name))
        {
            return Err(SettingsError::Invalid(format!(
                "AWS_SERVER_SIDE_ENCRYPTION must be one of {}",
                usable.join(", ")
            )));
        }
        Ok(Self {
            aws,
            encryption,
            kms_key,
        })
    }

    /// The same options for a command, which repeats a request for longer than a broker does.
    #[must_use]
    pub fn for_command(mut self) -> Self {
        self.aws.is_for_command = true;
        self
    }

    /// Where the token of a web identity is sent. One that is meant for another store never goes to Amazon: MinIO and Ceph
    /// serve STS at the address of the store.
    pub fn sts_endpoint(&self, settings: &S3Settings) -> String {
        (self.aws).sts_endpoint(&settings.region, settings.endpoint.as_deref())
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
