//! CreateDelegationToken, RenewDelegationToken and ExpireDelegationToken, and the removal of expired tokens
//! (`DelegationTokenControlManager`).
//!
//! A token expires unless its owner or a renewer renews it, and at the latest at the end of its maximum lifetime. Whether the
//! client may ask for any of this is up to the handlers. Principals are texts such as `User:alice`.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_metadata::image::delegation_tokens::DelegationToken;
use ottla_metadata::record::{
    DelegationTokenRecord, MetadataRecord, MetadataVersion, RemoveDelegationTokenRecord,
};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};

use super::{Controller, Decision, MAX_RECORDS_PER_REQUEST, MAX_TEXT_LEN};

/// `KafkaPrincipal.USER_TYPE`, the only type of principals that can have and renew tokens.
const USER: &str = "User";

impl Controller<'_> {
    /// Handle CreateDelegationToken by the user `requester`.
    pub fn create_delegation_token(
        &self,
        request: &CreateDelegationTokenRequest,
        requester: &str,
    ) -> Decision<CreateDelegationTokenResponse> {
        let named = request.owner_principal_name.as_deref();
        let owner = named.filter(|name| !name.is_empty()).unwrap_or(requester);
        let response = CreateDelegationTokenResponse::default()
            .with_principal_type(StrBytes::from_static_str(USER))
            .with_principal_name(StrBytes::from_string(owner.to_owned()))
            .with_token_requester_principal_type(StrBytes::from_static_str(USER))
            .with_token_requester_principal_name(StrBytes::from_string(requester.to_owned()));
        let record = self.new_token(request, owner, requester);
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                return Decision::without_records(response.with_error_code(error.code()));
            }
        };
        let hmac = self.image.delegation_tokens.hmac(&record.token_id);
        let response = response
            .with_issue_timestamp_ms(record.issue_timestamp)
            .with_expiry_timestamp_ms(record.expiration_timestamp)
            .with_max_timestamp_ms(record.max_timestamp)
            .with_token_id(StrBytes::from_string(record.token_id.clone()))
            .with_hmac(hmac.unwrap_or_default().into());
        Decision {
            records: vec![record.into()],
            response,
        }
    }

    /// Handle RenewDelegationToken by the user `renewer`.
    pub fn renew_delegation_token(
        &self,
        request: &RenewDelegationTokenRequest,
        renewer: &str,
    ) -> Decision<RenewDelegationTokenResponse> {
        let response = RenewDelegationTokenResponse::default();
        let token = self.token_of(&request.hmac);
        let renewed = token.and_then(|token| {
            self.check_not_expired(token)?;
            check_renewer(token, renewer)?;
            let period = self.renewal(request.renew_period_ms);
            Ok(expiring_at(token, after(self.now, period)))
        });
        match renewed {
            Ok(record) => Decision {
                response: response.with_expiry_timestamp_ms(record.expiration_timestamp),
                records: vec![record.into()],
            },
            Err(error) => Decision::without_records(response.with_error_code(error.code())),
        }
    }

    /// Handle ExpireDelegationToken by the user `renewer`. A negative period removes the token at once, even one that has
    /// expired. Unlike in Apache Kafka, a super user may remove any token, because tokens take room in the metadata.
    pub fn expire_delegation_token(
        &self,
        request: &ExpireDelegationTokenRequest,
        renewer: &str,
    ) -> Decision<ExpireDelegationTokenResponse> {
        let response = ExpireDelegationTokenResponse::default();
        let period = request.expiry_time_period_ms;
        let token = self.token_of(&request.hmac);
        let expired = token.and_then(|token| {
            if period >= 0 || !self.config.security.has_super_user(renewer) {
                check_renewer(token, renewer)?;
            }
            if period < 0 {
                return Ok((removal(token), self.now.0));
            }
            self.check_not_expired(token)?;
            let record = expiring_at(token, after(self.now, period));
            let expires = record.expiration_timestamp;
            Ok((record.into(), expires))
        });
        match expired {
            Ok((record, expires)) => Decision {
                response: response.with_expiry_timestamp_ms(expires),
                records: vec![record],
            },
            Err(error) => Decision::without_records(response.with_error_code(error.code())),
        }
    }

    /// Remove tokens that have expired, as many as one change may contain, and return their number.
    pub fn remove_expired_delegation_tokens(&self) -> Decision<usize> {
        let tokens = self.image.delegation_tokens.iter();
        let expired = tokens.filter(|token| token.is_expired(self.now));
        let removals = expired.map(removal).take(MAX_RECORDS_PER_REQUEST);
        let records: Vec<_> = removals.collect();
        Decision {
            response: records.len(),
            records,
        }
    }

    fn new_token(
        &self,
        request: &CreateDelegationTokenRequest,
        owner: &str,
        requester: &str,
    ) -> Result<DelegationTokenRecord, ResponseError> {
        self.check_enabled()?;
        let renewers = request.renewers.iter();
        if (renewers.clone()).any(|renewer| &*renewer.principal_type != USER) {
            return Err(ResponseError::InvalidPrincipalType);
        }
        let renewers = renewers.map(|renewer| principal(&renewer.principal_name));
        let settings = &self.config.security;
        let max_lifetime = within(
            settings.delegation_token_max_lifetime_ms,
            request.max_lifetime_ms,
        );
        let max_timestamp = after(self.now, max_lifetime);
        let expiration_timestamp = after(self.now, settings.delegation_token_expiry_time_ms);
        Ok(DelegationTokenRecord {
            owner: principal(owner)?,
            requester: principal(requester)?,
            renewers: renewers.collect::<Result<_, _>>()?,
            issue_timestamp: self.now.0,
            max_timestamp,
            expiration_timestamp: expiration_timestamp.min(max_timestamp),
            token_id: URL_SAFE_NO_PAD.encode((self.new_id)()),
        })
    }

    /// The time by which a renewal that asks for `requested` ms prolongs a token.
    fn renewal(&self, requested: i64) -> i64 {
        within(
            self.config.security.delegation_token_expiry_time_ms,
            requested,
        )
    }

    fn token_of(&self, hmac: &[u8]) -> Result<&DelegationToken, ResponseError> {
        self.check_enabled()?;
        let token = self.image.delegation_tokens.by_hmac(hmac);
        token.ok_or(ResponseError::DelegationTokenNotFound)
    }

    fn check_enabled(&self) -> Result<(), ResponseError> {
        if !self.image.delegation_tokens.is_enabled() {
            return Err(ResponseError::DelegationTokenAuthDisabled);
        }
        if self.image.features.metadata_version() < MetadataVersion::IBP_3_6_IV2 {
            return Err(ResponseError::UnsupportedVersion);
        }
        Ok(())
    }

    fn check_not_expired(&self, token: &DelegationToken) -> Result<(), ResponseError> {
        match token.is_expired(self.now) {
            true => Err(ResponseError::DelegationTokenExpired),
            false => Ok(()),
        }
    }
}

fn check_renewer(token: &DelegationToken, renewer: &str) -> Result<(), ResponseError> {
    match token.may_be_renewed_by(&format!("{USER}:{renewer}")) {
        true => Ok(()),
        false => Err(ResponseError::DelegationTokenOwnerMismatch),
    }
}

fn principal(user: &str) -> Result<String, ResponseError> {
    let text = format!("{USER}:{user}");
    match text.len() {
        0..=MAX_TEXT_LEN => Ok(text),
        _ => Err(ResponseError::InvalidRequest),
    }
}

fn removal(token: &DelegationToken) -> MetadataRecord {
    let token_id = token.record().token_id.clone();
    RemoveDelegationTokenRecord { token_id }.into()
}

/// The token with another expiry time, which is not after the end of its maximum lifetime.
fn expiring_at(token: &DelegationToken, expires: i64) -> DelegationTokenRecord {
    let record = token.record().clone();
    DelegationTokenRecord {
        expiration_timestamp: expires.min(record.max_timestamp),
        ..record
    }
}

/// The requested time, but at most `limit`; `limit` if no time is requested.
fn within(limit: i64, requested: i64) -> i64 {
    match requested {
        ..=0 => limit,
        _ => requested.min(limit),
    }
}

fn after(now: Timestamp, ms: i64) -> i64 {
    now.0.saturating_add(ms)
}
