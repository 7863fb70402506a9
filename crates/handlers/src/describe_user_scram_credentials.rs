//! DescribeUserScramCredentials: the mechanisms for which users have SCRAM credentials (KIP-554). Salts and keys are
//! never returned.
//!
//! Version 0. Answered from the metadata image (`ScramImage.describe`). Credentials cannot be set on this broker, but an
//! existing data directory may contain some, and `kafka-configs` sends this request whenever it describes users.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use ottla_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use ottla_runtime::computation::in_order::InOrder;
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The DescribeUserScramCredentials API.
#[derive(Debug)]
pub(super) struct DescribeUserScramCredentials;

impl Handler for DescribeUserScramCredentials {
    type Request = DescribeUserScramCredentialsRequest;
    const NAME: &'static str = "DescribeUserScramCredentials";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        errors.add_all(response.results.iter().map(|user| user.error_code));
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: DescribeUserScramCredentialsRequest,
    ) -> DescribeUserScramCredentialsResponse {
        if !broker.authorize(context, Operation::Describe, Resource::Cluster) {
            let code = ResponseError::ClusterAuthorizationFailed.code();
            // One for each user that was asked for, without a name.
            let result = DescribeUserScramCredentialsResult::default()
                .with_error_code(code)
                .with_error_message(None);
            let asked = request.users.map_or(0, |users| users.len());
            return DescribeUserScramCredentialsResponse::default()
                .with_error_code(code)
                .with_error_message(None)
                .with_results(vec![result; asked]);
        }
        let image = broker.metadata().image();
        let mut credentials = HashMap::<&str, Vec<CredentialInfo>>::new();
        for credential in image.scram.iter() {
            let info = CredentialInfo::default()
                .with_mechanism(credential.mechanism)
                .with_iterations(credential.iterations);
            credentials.entry(&credential.name).or_default().push(info);
        }
        // How often each user is listed in the request. An empty list requests all users.
        let mut requested: Vec<&str> = (request.users.iter().flatten())
            .map(|user| user.name.as_str())
            .collect();
        if requested.is_empty() {
            requested.extend(credentials.keys());
        }
        let requested = requested.into_iter().map(|user| (user, ())).grouped();
        let results = requested
            .into_iter()
            .map(|(user, times)| result(user, times.len(), credentials.remove(user)));
        DescribeUserScramCredentialsResponse::default()
            .with_error_message(None)
            .with_results(results.collect())
    }
}

fn result(
    user: &str,
    times: usize,
    credentials: Option<Vec<CredentialInfo>>,
) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default()
        .with_user(StrBytes::from_string(user.to_owned()))
        .with_error_message(None);
    let (error, message) = match credentials {
        _ if times > 1 => (
            ResponseError::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request: ",
        ),
        None => (
            ResponseError::ResourceNotFound,
            "Attempt to describe a user credential that does not exist: ",
        ),
        Some(credentials) => return result.with_credential_infos(credentials),
    };
    result
        .with_error_code(error.code())
        .with_error_message(Some(format!("{message}{user}").into()))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::describe_user_scram_credentials_request::UserName;

    use super::*;
    use crate::testing::call;
    use ottla_metadata::image::MetadataImage;
    use ottla_metadata::record::UserScramCredentialRecord;
    use ottla_node::broker::testing::{broker, fixed};

    /// `a` has both mechanisms, `b` has one.
    fn image() -> MetadataImage {
        let mut image = MetadataImage::default();
        for (name, mechanism, iterations) in [("a", 2, 8192), ("b", 1, 4097), ("a", 1, 4096)] {
            let record = UserScramCredentialRecord {
                name: name.to_owned(),
                mechanism,
                iterations,
                ..Default::default()
            };
            image.replay(&record.into()).unwrap();
        }
        image
    }

    /// A user, the error code, and mechanisms with their iterations.
    type Described = (String, i16, Vec<(i8, i32)>);

    async fn described(users: Option<&[&str]>) -> Vec<Described> {
        let user =
            |name: &&str| UserName::default().with_name(StrBytes::from_string((*name).to_owned()));
        let users = users.map(|users| users.iter().map(user).collect());
        let request = DescribeUserScramCredentialsRequest::default().with_users(users);
        let broker = broker(fixed(image()));
        let found = call::<DescribeUserScramCredentials>(&broker, 0, &request).await;
        assert_eq!((found.error_code, found.error_message), (0, None));
        let results = found.results.into_iter().map(|result| {
            let infos = result.credential_infos.iter();
            let infos = infos
                .map(|info| (info.mechanism, info.iterations))
                .collect();
            (result.user.to_string(), result.error_code, infos)
        });
        results.collect()
    }

    #[tokio::test]
    async fn users_are_described_once_by_name_or_all() {
        let a = ("a".to_owned(), 0, vec![(1, 4096), (2, 8192)]);
        let b = ("b".to_owned(), 0, vec![(1, 4097)]);
        let failed = |user: &str, error: ResponseError| (user.to_owned(), error.code(), Vec::new());
        let both = [a.clone(), b.clone()];
        assert_eq!(described(None).await, both);
        assert_eq!(described(Some(&[])).await, both);
        assert_eq!(described(Some(&["b"])).await, both[1..]);
        let missing = failed("c", ResponseError::ResourceNotFound);
        let twice = failed("b", ResponseError::DuplicateResource);
        assert_eq!(
            described(Some(&["c", "b", "a", "b"])).await,
            [a, twice, missing]
        );
    }
}
