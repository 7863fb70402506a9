//! The HTTP client, and the AWS credentials that are fetched with it.

pub mod aws;

use ottla_runtime::platform;
use ottla_storage::lock;
