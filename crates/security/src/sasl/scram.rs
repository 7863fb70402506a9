//! The mechanisms SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802 and 7677, `ScramSaslServer`).
//!
//! ```text
//! client  n,,n=alice,r=NONCE
//! server  r=NONCE+MORE,s=SALT,i=4096
//! client  c=biws,r=NONCE+MORE,p=PROOF
//! server  v=SIGNATURE
//! ```
//!
//! The credentials are in the cluster metadata. A user without credentials gets a salt too, and fails like a wrong
//! password at the third message.
//!
//! With the extension `tokenauth=true` the client has a delegation token: its user name is the token's id, its password the
//! token's HMAC in base64, and it becomes the owner of the token.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_config::SaslMechanism;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::UserScramCredentialRecord;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::schema::Secret;
use subtle::ConstantTimeEq;
use uuid::Uuid;

use super::error::shown;
use super::{Authenticated, AuthenticationError, Evaluated, Revocable};
use crate::Principal;
use hash::ScramHash;
use messages::{ClientFinal, ClientFirst};

pub mod credential;
pub(super) mod hash;
pub mod messages;

/// Makes the salts of users that do not exist. They change with a restart.
static DECOY_KEY: LazyLock<[u8; 32]> = LazyLock::new(|| {
    let mut key = [0; 32];
    key[..16].copy_from_slice(Uuid::new_v4().as_bytes());
    key[16..].copy_from_slice(Uuid::new_v4().as_bytes());
    key
});

/// Whether `mechanism` is one of SCRAM, and no user has a password for it.
pub fn lacks_users(mechanism: SaslMechanism, image: &MetadataImage) -> bool {
    hash_of(mechanism).is_some_and(|hash| image.scram.first_of(hash.code()).is_none())
}

/// The length of a salted password for the mechanism with this `ScramMechanism.type`, bytes.
pub fn salted_password_len(mechanism: i8) -> Option<usize> {
    let mut hashes = [ScramHash::Sha256, ScramHash::Sha512].into_iter();
    Some(hashes.find(|it| it.code() == mechanism)?.output_size())
}

fn hash_of(mechanism: SaslMechanism) -> Option<ScramHash> {
    match mechanism {
        SaslMechanism::ScramSha256 => Some(ScramHash::Sha256),
        SaslMechanism::ScramSha512 => Some(ScramHash::Sha512),
        SaslMechanism::Plain | SaslMechanism::OAuthBearer => None,
    }
}

/// The server's side of one exchange.
#[derive(Debug)]
pub struct ScramSaslServer {
    mechanism: SaslMechanism,
    hash: ScramHash,
    /// Set by the client's first message.
    challenge: Option<Challenge>,
}

/// What the client has to answer.
#[derive(Debug)]
struct Challenge {
    user: String,
    /// Who has the credential, or the reason why it is a made-up one.
    account: Result<Account, AuthenticationError>,
    credential: UserScramCredentialRecord,
    /// The client's part of the nonce.
    client_nonce: String,
    nonce: String,
    /// The first two messages, as both sides sign them.
    signed: String,
}

/// Who has a credential.
#[derive(Debug)]
enum Account {
    User,
    TokenOwner { name: String, expires: Timestamp },
}

impl ScramSaslServer {
    /// An exchange with `mechanism`.
    pub fn new(mechanism: SaslMechanism) -> Self {
        Self {
            mechanism,
            hash: hash_of(mechanism).unwrap_or(ScramHash::Sha256),
            challenge: None,
        }
    }

    pub(super) fn evaluate(
        &mut self,
        image: &MetadataImage,
        token: &[u8],
        now: Timestamp,
    ) -> Result<Evaluated, AuthenticationError> {
        let malformed = AuthenticationError::Malformed(self.mechanism);
        let Ok(token) = std::str::from_utf8(token) else {
            return Err(malformed);
        };
        match self.challenge.take() {
            None => {
                let first = ClientFirst::parse(token).ok_or(malformed)?;
                let nonce = Uuid::new_v4().simple().to_string();
                self.challenge(&first, image, &nonce, now)
            }
            Some(challenge) => {
                let last = ClientFinal::parse(token).ok_or(malformed)?;
                self.verify(challenge, &last, now)
            }
        }
    }

    /// Answer the client's first message.
    fn challenge(
        &mut self,
        first: &ClientFirst<'_>,
        image: &MetadataImage,
        nonce: &str,
        now: Timestamp,
    ) -> Result<Evaluated, AuthenticationError> {
        let user = &first.user;
        if first
            .authorization_id
            .as_ref()
            .is_some_and(|id| !id.is_empty() && id != user)
        {
            return Err(AuthenticationError::AuthorizationId(shown(user)));
        }
        let (known, decoy, unknown) = match first.has_token_auth() {
            true => {
                let unknown = AuthenticationError::DelegationToken(shown(user));
                (
                    self.token_credential(user, image, now),
                    self.decoy(user, None),
                    unknown,
                )
            }
            false => {
                let other = image.scram.first_of(self.hash.code());
                let known = image.scram.get(self.hash.code(), user).cloned();
                let known = known.map(|credential| (Account::User, credential));
                let unknown = AuthenticationError::UnknownUser {
                    user: shown(user),
                    mechanism: self.mechanism,
                };
                (known, self.decoy(user, other), unknown)
            }
        };
        let (account, credential) = match known {
            Some((account, credential)) => (Ok(account), credential),
            None => (Err(unknown), decoy),
        };
        let nonce = format!("{}{nonce}", first.nonce);
        let (salt, iterations) = (STANDARD.encode(&credential.salt.0), credential.iterations);
        let answer = format!("r={nonce},s={salt},i={iterations}");
        self.challenge = Some(Challenge {
            user: user.clone(),
            account,
            credential,
            client_nonce: first.nonce.to_owned(),
            nonce,
            signed: format!("{},{answer}", first.bare),
        });
        Ok(Evaluated {
            token: answer.into_bytes(),
            client: None,
        })
    }

    /// Check the client's proof.
    fn verify(
        &self,
        challenge: Challenge,
        last: &ClientFinal<'_>,
        now: Timestamp,
    ) -> Result<Evaluated, AuthenticationError> {
        let Challenge {
            user,
            account,
            credential,
            client_nonce,
            nonce,
            signed,
        } = challenge;
        let mechanism = self.mechanism;
        let signed = format!("{signed},{}", last.without_proof);
        let signature = self.hash.hmac(&credential.stored_key.0, signed.as_bytes());
        let client_key: Vec<u8> = signature
            .iter()
            .zip(&last.proof)
            .map(|(a, b)| a ^ b)
            .collect();
        let is_equal = self
            .hash
            .digest(&client_key)
            .ct_eq(&credential.stored_key.0);
        let answer = self.hash.hmac(&credential.server_key.0, signed.as_bytes());
        let has_length = last.proof.len() == signature.len();
        let account = account?;
        // librdkafka before 2.6.1 repeats its own part of the nonce. The proof covers the whole nonce either way.
        let repeated = last.nonce.strip_prefix(client_nonce.as_str());
        let is_same = last.nonce == nonce || repeated == Some(nonce.as_str());
        if !is_same || !has_length {
            return Err(AuthenticationError::Malformed(mechanism));
        }
        if !bool::from(is_equal) {
            return Err(AuthenticationError::WrongPassword {
                user: shown(&user),
                mechanism,
            });
        }
        let token = format!("v={}", STANDARD.encode(answer)).into_bytes();
        let client = match account {
            Account::User => Authenticated {
                credential: Some(Revocable::Password {
                    user: user.clone(),
                    mechanism: self.hash.code(),
                    stored_key: credential.stored_key,
                }),
                ..Authenticated::user(&user)
            },
            Account::TokenOwner { name, expires } => {
                let owner = Authenticated::until(&name, expires, now);
                Authenticated {
                    principal: owner.principal.with_delegation_token(),
                    credential: Some(Revocable::Token { id: user, expires }),
                    ..owner
                }
            }
        };
        Ok(Evaluated {
            token,
            client: Some(client),
        })
    }

    /// The user or the token's owner that a name stands for, with the credential. An unknown name gets a made-up
    /// credential, so that its check takes as long as any other.
    pub(super) fn account_of(
        &self,
        name: &str,
        image: &MetadataImage,
        now: Timestamp,
    ) -> (Option<Principal>, UserScramCredentialRecord) {
        if let Some(credential) = image.scram.get(self.hash.code(), name) {
            return (Some(Principal::user(name)), credential.clone());
        }
        match self.token_credential(name, image, now) {
            Some((Account::TokenOwner { name, .. }, credential)) => (
                Some(Principal::user(&name).with_delegation_token()),
                credential,
            ),
            _ => (
                None,
                self.decoy(name, image.scram.first_of(self.hash.code())),
            ),
        }
    }

    /// For a client that sends the password itself.
    pub(super) fn is_password_of(&self, known: &UserScramCredentialRecord, password: &str) -> bool {
        let salted =
            self.hash
                .salted_password(password.as_bytes(), &known.salt.0, known.iterations);
        let given = credential::record(
            self.hash,
            String::new(),
            Vec::new(),
            &salted,
            known.iterations,
        );
        given.stored_key.0.ct_eq(&known.stored_key.0).into()
    }

    /// The owner of a delegation token with its credential, unless it has expired. Tokens of other types of principals than
    /// users cannot be used, because the client would become the user with the same name.
    fn token_credential(
        &self,
        id: &str,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Option<(Account, UserScramCredentialRecord)> {
        let token = image.delegation_tokens.get(id);
        let token = token.filter(|token| !token.is_expired(now))?;
        let owner = token.record().owner.strip_prefix("User:")?;
        let make = |password: &str| credential::from_password(self.hash, id, password);
        let credential = token.credential(self.hash.code(), make)?.clone();
        let expires = Timestamp(token.record().expiration_timestamp);
        let name = owner.to_owned();
        Some((Account::TokenOwner { name, expires }, credential))
    }

    /// A credential for a user or token that does not exist: always the same salt, in the form of `other`.
    fn decoy(
        &self,
        user: &str,
        other: Option<&UserScramCredentialRecord>,
    ) -> UserScramCredentialRecord {
        let mut salt = ScramHash::Sha512.hmac(&*DECOY_KEY, user.as_bytes());
        let (len, is_text, iterations) = match other {
            None => (credential::SALT_LEN, true, credential::DEFAULT_ITERATIONS),
            Some(other) => {
                let salt = &other.salt.0;
                let is_text = salt.iter().all(u8::is_ascii_alphanumeric);
                (salt.len(), is_text, other.iterations)
            }
        };
        salt.truncate(len);
        if is_text {
            salt.iter_mut()
                .for_each(|byte| *byte = credential::digit(*byte));
        }
        let key = Secret(self.hash.digest(user.as_bytes()));
        UserScramCredentialRecord {
            name: user.to_owned(),
            mechanism: self.hash.code(),
            salt: Secret(salt),
            stored_key: key.clone(),
            server_key: key,
            iterations,
        }
    }
}

#[cfg(test)]
mod tests;
