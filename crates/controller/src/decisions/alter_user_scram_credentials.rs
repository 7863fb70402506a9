//! AlterUserScramCredentials (`ScramControlManager`): sets and deletes the SCRAM credentials of users.
//!
//! Each user has its own result. If a user occurs twice, all of its changes are rejected. Clients send a salted
//! password; only the keys of RFC 5802 are stored, from which it cannot be recovered.
//!
//! Unlike in Apache Kafka, a user that loses its last credential also loses its delegation tokens.

use std::collections::{BTreeMap, BTreeSet};

use hmac::digest::Digest;
use hmac::{Hmac, KeyInit, Mac};
use ottla_metadata::api_error::ApiError;
use ottla_metadata::record::{
    MetadataRecord, MetadataVersion, RemoveDelegationTokenRecord, RemoveUserScramCredentialRecord,
    Secret, UserScramCredentialRecord,
};
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_runtime::computation::in_order::InOrder;
use sha2::{Sha256, Sha512};

use super::{Controller, Decision, MAX_RECORDS_PER_REQUEST, MAX_TEXT_LEN, check_record_count};

/// `ScramMechanism.SCRAM_SHA_256`.
const SCRAM_SHA_256: i8 = 1;
/// `ScramMechanism.SCRAM_SHA_512`.
const SCRAM_SHA_512: i8 = 2;
/// Minimum number of iterations, as required by RFC 7677, and the maximum.
const MIN_ITERATIONS: i32 = 4096;
/// `ScramControlManager.MAX_ITERATIONS`.
const MAX_ITERATIONS: i32 = 16_384;

impl Controller<'_> {
    /// Handle AlterUserScramCredentials.
    pub fn alter_user_scram_credentials(
        &self,
        request: &AlterUserScramCredentialsRequest,
    ) -> Decision<AlterUserScramCredentialsResponse> {
        let mut users = BTreeMap::<&StrBytes, Result<MetadataRecord, ApiError>>::new();
        let deletions = request.deletions.iter();
        let deletions = deletions.map(|one| (&one.name, self.deletion(&one.name, one.mechanism)));
        let upsertions = request.upsertions.iter();
        let upsertions = upsertions.map(|one| (&one.name, self.upsertion(one)));
        for (user, result) in deletions.chain(upsertions) {
            users
                .entry(user)
                // Keep the first error.
                .and_modify(|previous| {
                    if previous.is_ok() {
                        *previous = Err(duplicate_user());
                    }
                })
                .or_insert(result);
        }
        let response = response_for(
            users
                .iter()
                .map(|(user, result)| (*user, result.as_ref().err())),
        );
        let mut records: Vec<_> = users.into_values().filter_map(Result::ok).collect();
        // No number of tokens may keep a user from being removed.
        let room = MAX_RECORDS_PER_REQUEST.saturating_sub(records.len());
        records.extend(
            self.tokens_of_removed_users(&records)
                .into_iter()
                .take(room),
        );
        match check_record_count(records.len()) {
            Ok(()) => Decision { records, response },
            Err(error) => Decision::without_records(failed_credentials(request, &error)),
        }
    }

    /// The removals of the tokens that the users whom `changes` remove own or have requested.
    fn tokens_of_removed_users(&self, changes: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let removed = BTreeSet::from_iter(changes.iter().filter_map(|change| {
            let MetadataRecord::RemoveUserScramCredential(deleted) = change else {
                return None;
            };
            let mut others = [SCRAM_SHA_256, SCRAM_SHA_512]
                .into_iter()
                .filter(|it| *it != deleted.mechanism);
            let is_last = others.all(|other| self.image.scram.get(other, &deleted.name).is_none());
            is_last.then(|| format!("User:{}", deleted.name))
        }));
        let tokens = self.image.delegation_tokens.iter().map(|it| it.record());
        let tokens =
            tokens.filter(|it| removed.contains(&it.owner) || removed.contains(&it.requester));
        let ids = tokens.map(|it| it.token_id.clone());
        ids.map(|token_id| RemoveDelegationTokenRecord { token_id }.into())
            .collect()
    }

    fn deletion(&self, user: &str, mechanism: i8) -> Result<MetadataRecord, ApiError> {
        self.check_scram(user, mechanism)?;
        let existing = self.image.scram.iter();
        if !existing
            .into_iter()
            .any(|one| one.name == user && one.mechanism == mechanism)
        {
            let message = "Attempt to delete a user credential that does not exist";
            return Err(ApiError::new(ResponseError::ResourceNotFound, message));
        }
        Ok(RemoveUserScramCredentialRecord {
            name: user.to_owned(),
            mechanism,
        }
        .into())
    }

    fn upsertion(&self, requested: &ScramCredentialUpsertion) -> Result<MetadataRecord, ApiError> {
        self.check_scram(&requested.name, requested.mechanism)?;
        match requested.iterations {
            ..MIN_ITERATIONS => return Err(unacceptable("Too few iterations")),
            MIN_ITERATIONS..=MAX_ITERATIONS => {}
            _ => return Err(unacceptable("Too many iterations")),
        }
        if requested.salted_password.is_empty() {
            return Err(unacceptable("Salted password must not be empty"));
        }
        let (stored_key, server_key) = match requested.mechanism {
            SCRAM_SHA_256 => keys::<Hmac<Sha256>, Sha256>(&requested.salted_password),
            _ => keys::<Hmac<Sha512>, Sha512>(&requested.salted_password),
        };
        Ok(UserScramCredentialRecord {
            name: requested.name.to_string(),
            mechanism: requested.mechanism,
            salt: Secret(requested.salt.to_vec()),
            stored_key,
            server_key,
            iterations: requested.iterations,
        }
        .into())
    }

    fn check_scram(&self, user: &str, mechanism: i8) -> Result<(), ApiError> {
        if self.image.features.metadata_version() < MetadataVersion::IBP_3_5_IV2 {
            let message = "The current metadata.version does not support SCRAM";
            return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
        }
        match user.len() {
            0 => return Err(unacceptable("Username must not be empty")),
            1..=MAX_TEXT_LEN => {}
            _ => return Err(unacceptable("Username is too long")),
        }
        match mechanism {
            SCRAM_SHA_256 | SCRAM_SHA_512 => Ok(()),
            _ => Err(ApiError::new(
                ResponseError::UnsupportedSaslMechanism,
                "Unknown SCRAM mechanism",
            )),
        }
    }
}

/// The response if the whole request fails, with this error for every user.
pub fn failed_credentials(
    request: &AlterUserScramCredentialsRequest,
    error: &ApiError,
) -> AlterUserScramCredentialsResponse {
    let deletions = request.deletions.iter().map(|one| &one.name);
    let upsertions = request.upsertions.iter().map(|one| &one.name);
    let users = deletions.chain(upsertions).distinct();
    response_for(users.into_iter().map(|user| (user, Some(error))))
}

fn response_for<'a>(
    users: impl Iterator<Item = (&'a StrBytes, Option<&'a ApiError>)>,
) -> AlterUserScramCredentialsResponse {
    let results = users.map(|(user, error)| {
        AlterUserScramCredentialsResult::default()
            .with_user(user.clone())
            .with_error_code(error.map_or(0, |error| error.error.code()))
            .with_error_message(error.and_then(ApiError::text))
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// Derive `StoredKey` and `ServerKey` from a salted password.
fn keys<M: Mac + KeyInit, D: Digest>(salted_password: &[u8]) -> (Secret, Secret) {
    let keyed = |text: &[u8]| {
        let mac = M::new_from_slice(salted_password)
            .expect("invariant: an HMAC takes keys of any length");
        mac.chain_update(text).finalize().into_bytes()
    };
    let stored_key = D::digest(keyed(b"Client Key"));
    (
        Secret(stored_key.to_vec()),
        Secret(keyed(b"Server Key").to_vec()),
    )
}

fn duplicate_user() -> ApiError {
    let message = "A user credential cannot be altered twice in the same request";
    ApiError::new(ResponseError::DuplicateResource, message)
}

fn unacceptable(message: &str) -> ApiError {
    ApiError::new(ResponseError::UnacceptableCredential, message)
}
