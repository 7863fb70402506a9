//! Builds the library's client of a bucket, in one of the ways in which stores differ.

use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider, Checksum,
};
use object_store::client::HttpConnector;

use super::options::{S3Options, bucket_url};
use super::{Outcome, failed, retries};
use crate::settings::{Credentials, S3Settings};

/// How requests are made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Dialect {
    /// Each key gets a slash in front, which the library would remove from a key.
    pub(super) is_rooted: bool,
    /// Each upload has a checksum, as a bucket with Object Lock demands.
    pub(super) has_checksums: bool,
    /// Objects are deleted one by one, for a store without DeleteObjects.
    pub(super) deletes_singly: bool,
}

/// The client of a bucket, which makes its requests through `connector`. With `shared` it uses the keys of another one.
pub(super) fn build(
    (settings, options): (&S3Settings, &S3Options),
    dialect: Dialect,
    shared: Option<&AwsCredentialProvider>,
    connector: impl HttpConnector,
) -> Outcome<AmazonS3> {
    use AmazonS3ConfigKey as Key;
    let slash = if dialect.is_rooted { "/" } else { "" };
    let mut builder = AmazonS3Builder::new()
        .with_http_connector(connector)
        .with_bucket_name(&settings.bucket)
        .with_region(&settings.region)
        .with_retry(retries::config(options))
        // With this, the library takes the endpoint for the URL of the bucket as it is.
        .with_virtual_hosted_style_request(true)
        .with_endpoint(bucket_url(settings) + slash)
        .with_config(Key::StsEndpoint, options.sts_endpoint(settings))
        .with_disable_bulk_delete(dialect.deletes_singly);
    if settings.stores_checksums || dialect.has_checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let encryption = [
        ("aws_server_side_encryption", &options.encryption),
        ("aws_sse_kms_key_id", &options.kms_key),
    ];
    for (name, value) in encryption {
        if let Some(value) = value {
            builder = builder.with_config(
                name.parse().map_err(|error| failed(settings, &error))?,
                value,
            );
        }
    }
    if let Some(shared) = shared {
        builder = builder.with_credentials(shared.clone());
    }
    let keys = match &settings.credentials {
        Credentials::Keys { id, secret, token } => vec![
            (Key::AccessKeyId, Some(&id.0)),
            (Key::SecretAccessKey, Some(&secret.0)),
            (Key::Token, token.as_ref().map(|token| &token.0)),
        ],
        Credentials::WebIdentity { token_file, role } => vec![
            (Key::WebIdentityTokenFile, Some(token_file)),
            (Key::RoleArn, Some(role)),
            (Key::RoleSessionName, options.session_name.as_ref()),
        ],
        Credentials::Task { path } => vec![(Key::ContainerCredentialsRelativeUri, Some(&path.0))],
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
    builder.build().map_err(|error| failed(settings, &error))
}
