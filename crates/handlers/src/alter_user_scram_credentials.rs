//! AlterUserScramCredentials: sets and removes the SCRAM credentials of users (KIP-554).
//!
//! Version 0. Handled by the controller; the response is sent once the credentials are on disk.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use ottla_controller::decisions::failed_credentials;
use ottla_metadata::api_error::{ApiError, error_text};
use ottla_node::broker::Broker;
use ottla_node::client_usage::cut;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_security::sasl::scram::salted_password_len;
use ottla_security::{Operation, Resource};
use ottla_telemetry::problem::{Kind, Problem, Subject, Text};

use super::{Errors, Handler, ThrottleTime};

/// The AlterUserScramCredentials API.
#[derive(Debug)]
pub(super) struct AlterUserScramCredentials;

impl Handler for AlterUserScramCredentials {
    type Request = AlterUserScramCredentialsRequest;
    const NAME: &'static str = "AlterUserScramCredentials";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.results {
            errors.add_with(it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: AlterUserScramCredentialsRequest,
    ) -> AlterUserScramCredentialsResponse {
        let requested = request.clone();
        let refused = |error, message| failed_credentials(&requested, &ApiError { error, message });
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            let error = ResponseError::ClusterAuthorizationFailed;
            return refused(error, Some(error_text(error)));
        }
        let response = (broker.controller(context))
            .alter_user_scram_credentials(request)
            .await
            .unwrap_or_else(|_| refused(ResponseError::NotController, None));
        let stored = response.results.iter().filter(|it| it.error_code == 0);
        let stored = HashSet::<_>::from_iter(stored.map(|it| &it.user));
        for upsertion in requested
            .upsertions
            .iter()
            .filter(|it| stored.contains(&it.name))
        {
            note_unusable(broker, context, upsertion);
        }
        response
    }
}

/// The client has to hash the password, and Apache Kafka stores whatever it sends.
fn note_unusable(
    broker: &Broker,
    context: &RequestContext<'_>,
    upsertion: &ScramCredentialUpsertion,
) {
    let mechanism = upsertion.mechanism;
    let length = upsertion.salted_password.len();
    let Some(expected) = salted_password_len(mechanism).filter(|it| *it != length) else {
        return;
    };
    let id = cut(context.client());
    let text = "client "
        + Text::name(id)
        + " has stored a SCRAM credential with which no login can succeed";
    let problem = Problem {
        principal: Some(format!("User:{}", cut(&upsertion.name))),
        ..Problem::from_text(Kind::LoginFailing, Subject::Client(id.to_owned()), text)
            .with_detail(format!("its salted password has {length} bytes instead of {expected}"))
            .with_advice("Let that client send the PBKDF2 hash of the password, or set it with `ottla user add`.")
    };
    let user = upsertion.name.to_string();
    let salt = upsertion.salt.to_vec();
    broker
        .usage
        .notice(problem.kind, cut(&upsertion.name), move |image| {
            let is_unchanged = image.scram.get(mechanism, &user)?.salt.0 == salt;
            is_unchanged.then(|| problem.clone())
        });
}
