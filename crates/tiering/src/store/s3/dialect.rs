//! Builds the library's client of a bucket, in one of the ways in which stores differ.

use object_store::aws::{AmazonS3, AwsCredentialProvider, Checksum};
use object_store::client::HttpConnector;

use super::options::{S3Options, bucket_url};
use super::{Outcome, failed};
use crate::settings::S3Settings;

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
    let slash = if dialect.is_rooted { "/" } else { "" };
    let mut builder = (options.aws)
        .builder(
            &settings.credentials,
            &settings.region,
            settings.endpoint.as_deref(),
        )
        .with_http_connector(connector)
        .with_bucket_name(&settings.bucket)
        // With this, the library takes the endpoint for the URL of the bucket as it is.
        .with_virtual_hosted_style_request(true)
        .with_endpoint(bucket_url(settings) + slash)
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
    builder.build().map_err(|error| failed(settings, &error))
}
