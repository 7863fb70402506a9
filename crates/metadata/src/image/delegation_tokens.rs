//! Delegation tokens (KIP-48), with the passwords that clients authenticate with.
//!
//! The password of a token is its HMAC: that of the token's id under `delegation.token.secret.key`. It is in no record, so
//! an image that does not know the key has tokens that nobody can use.

use std::fmt;
use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use ottla_config::Password;
use ottla_protocol::ids::Timestamp;
use rpds::RedBlackTreeMapSync;
use sha2::Sha512;

use crate::record::{
    DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord, UserScramCredentialRecord,
};

/// Number of SCRAM mechanisms.
const MECHANISMS: usize = 2;

/// All delegation tokens.
#[derive(Clone, Default)]
pub struct DelegationTokensImage {
    /// By token id.
    tokens: RedBlackTreeMapSync<String, DelegationToken>,
    /// The ids by HMAC; empty without a key.
    ids: RedBlackTreeMapSync<TokenHmac, String>,
    key: Option<Arc<Hmac<Sha512>>>,
}

/// A delegation token.
#[derive(Clone)]
pub struct DelegationToken {
    record: DelegationTokenRecord,
    /// Shared by all states of the token, as its id remains the same.
    secret: Option<Arc<TokenSecret>>,
}

/// The HMAC of a token, which whoever has it may use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TokenHmac([u8; 64]);

struct TokenSecret {
    hmac: TokenHmac,
    /// Made when a client first uses the mechanism, because that takes thousands of hashes.
    credentials: [OnceLock<UserScramCredentialRecord>; MECHANISMS],
}

impl DelegationTokensImage {
    /// No tokens, and the value of `delegation.token.secret.key`.
    pub fn with_key(key: Option<&Password>) -> Self {
        let key = key.map(|key| {
            Hmac::<Sha512>::new_from_slice(key.reveal().as_bytes())
                .expect("invariant: an HMAC takes keys of any length")
        });
        Self {
            key: key.map(Arc::new),
            ..Self::default()
        }
    }

    /// Whether there is a key, without which tokens can be neither made nor used.
    pub fn is_enabled(&self) -> bool {
        self.key.is_some()
    }

    /// All tokens, by id.
    pub fn iter(&self) -> impl Iterator<Item = &DelegationToken> {
        self.tokens.values()
    }

    /// The number of tokens.
    pub fn count(&self) -> usize {
        self.tokens.size()
    }

    /// The token with this id.
    pub fn get(&self, id: &str) -> Option<&DelegationToken> {
        self.tokens.get(id)
    }

    /// The token with this HMAC.
    pub fn by_hmac(&self, hmac: &[u8]) -> Option<&DelegationToken> {
        let id = self.ids.get(&TokenHmac(hmac.try_into().ok()?))?;
        self.tokens.get(id)
    }

    /// The HMAC of the token with this id, whether it exists or not; `None` without a key.
    pub fn hmac(&self, id: &str) -> Option<Vec<u8>> {
        self.hmac_of(id).map(|hmac| hmac.0.to_vec())
    }

    fn hmac_of(&self, id: &str) -> Option<TokenHmac> {
        let mac = Hmac::clone(self.key.as_ref()?).chain_update(id);
        Some(TokenHmac(mac.finalize().into_bytes().into()))
    }

    pub fn add(&mut self, record: &DelegationTokenRecord) {
        let id = &record.token_id;
        let secret = match self.tokens.get(id) {
            Some(known) => known.secret.clone(),
            None => self.hmac_of(id).map(|hmac| {
                self.ids.insert_mut(hmac, id.clone());
                Arc::new(TokenSecret {
                    hmac,
                    credentials: Default::default(),
                })
            }),
        };
        let record = record.clone();
        let id = id.clone();
        (self.tokens).insert_mut(id, DelegationToken { record, secret });
    }

    pub fn remove(&mut self, record: &RemoveDelegationTokenRecord) {
        let removed = self.tokens.get(&record.token_id);
        if let Some(secret) = removed.and_then(|token| token.secret.as_ref()) {
            self.ids.remove_mut(&secret.hmac);
        }
        self.tokens.remove_mut(&record.token_id);
    }

    pub fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.iter().map(|token| token.record.clone().into()));
    }
}

impl DelegationToken {
    /// Its latest record.
    pub fn record(&self) -> &DelegationTokenRecord {
        &self.record
    }

    /// Its HMAC; `None` if the image has no key.
    pub fn hmac(&self) -> Option<&[u8]> {
        self.secret.as_ref().map(|secret| &secret.hmac.0[..])
    }

    /// Whether it can be neither used nor renewed any more.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.record.max_timestamp < now.0 || self.record.expiration_timestamp < now.0
    }

    /// Whether `principal` (`User:alice`) owns it, requested it or may renew it (`TokenInformation.ownerOrRenewer`).
    pub fn is_of(&self, principal: &str) -> bool {
        self.record.requester == principal || self.may_be_renewed_by(principal)
    }

    /// Whether `principal` may renew it and let it expire.
    pub fn may_be_renewed_by(&self, principal: &str) -> bool {
        self.record.owner == principal || self.record.renewers.iter().any(|one| one == principal)
    }

    /// The credential for a SCRAM mechanism (`ScramMechanism.type`). `make` makes it from the password, which is the HMAC
    /// in base64. `None` if the image has no key.
    pub fn credential(
        &self,
        mechanism: i8,
        make: impl FnOnce(&str) -> UserScramCredentialRecord,
    ) -> Option<&UserScramCredentialRecord> {
        let secret = self.secret.as_ref()?;
        let index = usize::try_from(mechanism).ok()?.checked_sub(1)?;
        let credential = secret.credentials.get(index)?;
        Some(credential.get_or_init(|| make(&STANDARD.encode(secret.hmac.0))))
    }
}

impl PartialEq for DelegationTokensImage {
    fn eq(&self, other: &Self) -> bool {
        self.iter()
            .map(DelegationToken::record)
            .eq(other.iter().map(DelegationToken::record))
    }
}

/// Without secrets.
impl fmt::Debug for DelegationTokensImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// Without secrets.
impl fmt::Debug for DelegationToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.record.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(key: &str) -> Password {
        let config = [("delegation.token.secret.key", key)];
        let config = ottla_config::BrokerConfig::with_overrides(config).unwrap();
        config.security.delegation_token_secret_key.unwrap()
    }

    fn token(id: &str, expiration_timestamp: i64) -> DelegationTokenRecord {
        DelegationTokenRecord {
            owner: "User:alice".to_owned(),
            requester: "User:admin".to_owned(),
            renewers: vec!["User:bob".to_owned()],
            max_timestamp: 100,
            expiration_timestamp,
            token_id: id.to_owned(),
            ..Default::default()
        }
    }

    #[test]
    fn tokens_are_found_by_hmac_while_they_exist() {
        let mut image = DelegationTokensImage::with_key(Some(&key("what do ya want for nothing?")));
        image.add(&token("a", 50));
        image.add(&token("b", 50));
        let hmac = image.get("a").unwrap().hmac().unwrap().to_vec();
        assert_eq!(image.hmac("a"), Some(hmac.clone()));
        let found = |image: &DelegationTokensImage| {
            let token = image.by_hmac(&hmac)?;
            Some(token.record().expiration_timestamp)
        };
        assert_eq!(found(&image), Some(50));
        image.add(&token("a", 60));
        assert_eq!(found(&image), Some(60));
        assert!(image.by_hmac(&hmac[1..]).is_none());
        let token_id = "a".to_owned();
        image.remove(&RemoveDelegationTokenRecord { token_id });
        assert_eq!((found(&image), image.iter().count()), (None, 1));
    }

    /// Computed with OpenSSL: `printf 4Zc | openssl dgst -sha512 -hmac secret`.
    #[test]
    fn the_hmac_is_that_of_the_id() {
        let image = DelegationTokensImage::with_key(Some(&key("secret")));
        let hmac = image.hmac("4Zc").unwrap();
        assert_eq!(
            STANDARD.encode(hmac),
            "aHjyFMA+/a2p9iF3W8jHoznXq7fsKs8cSf+wZ3q2GdnUKs0puG30rWCzqjicLYA/Ose63aZW5z2rjjAgshfx9w=="
        );
    }

    #[test]
    fn without_a_key_tokens_are_kept_and_useless() {
        let mut image = DelegationTokensImage::with_key(None);
        image.add(&token("a", 50));
        let token = image.get("a").unwrap();
        let credential = token.credential(1, |_| panic!("there is no password"));
        assert!(!image.is_enabled() && token.hmac().is_none() && credential.is_none());
        let mut records = Vec::new();
        image.write(&mut records);
        assert_eq!(records, [MetadataRecord::from(token.record().clone())]);
    }

    #[test]
    fn renewal_keeps_the_credential() {
        let mut image = DelegationTokensImage::with_key(Some(&key("secret")));
        let make = |password: &str| UserScramCredentialRecord {
            name: password.to_owned(),
            ..Default::default()
        };
        image.add(&token("a", 50));
        let made = image.get("a").unwrap().credential(2, make).cloned();
        image.add(&token("a", 60));
        let kept = image
            .get("a")
            .unwrap()
            .credential(2, |_| panic!("made twice"));
        assert_eq!(kept.cloned(), made);
        assert!(image.get("a").unwrap().credential(3, make).is_none());
    }

    #[test]
    fn tokens_belong_to_owner_requester_and_renewers() {
        let mut image = DelegationTokensImage::default();
        image.add(&token("a", 50));
        let token = image.get("a").unwrap();
        for (user, is_of, may_renew) in [
            ("User:alice", true, true),
            ("User:bob", true, true),
            ("User:admin", true, false),
            ("User:carol", false, false),
            ("alice", false, false),
        ] {
            assert_eq!(
                (token.is_of(user), token.may_be_renewed_by(user)),
                (is_of, may_renew)
            );
        }
        assert_eq!(
            [50, 51].map(|now| token.is_expired(Timestamp(now))),
            [false, true]
        );
    }

    #[test]
    fn secrets_are_not_printed() {
        let mut image = DelegationTokensImage::with_key(Some(&key("secret")));
        image.add(&token("a", 50));
        let shown = format!("{image:?}");
        let hmac = image.hmac("a").unwrap();
        assert!(shown.contains("User:alice") && !shown.contains("secret"));
        assert!(!shown.contains(&format!("{hmac:?}")) && !shown.contains(&STANDARD.encode(hmac)));
    }
}
