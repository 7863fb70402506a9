//! The public keys of an identity provider as a JWK set (RFC 7517), and signatures by them.
//!
//! aws-lc-rs verifies them; `jsonwebtoken` is not used, because it lacks ES512.

use aws_lc_rs::signature::{
    self, EcdsaVerificationAlgorithm, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde_json::Value;

use super::jwt::{Jwt, decode};
use super::{JwksError, TokenError};

/// The keys with which an identity provider signs tokens.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct JwkSet {
    keys: Vec<Jwk>,
}

#[derive(Debug, PartialEq, Eq)]
struct Jwk {
    id: Option<String>,
    /// Whether it says that it is for signatures.
    states_use: bool,
    key: PublicKey,
}

#[derive(Debug, PartialEq, Eq)]
enum PublicKey {
    /// Modulus and exponent.
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// An uncompressed point.
    Ec {
        curve: Curve,
        point: Vec<u8>,
    },
    Ed25519(Vec<u8>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Curve {
    P256,
    P384,
    P521,
}

/// A signature algorithm (RFC 7518, section 3.1).
#[derive(Clone, Copy)]
enum Algorithm {
    Rsa(&'static RsaParameters),
    Ec(Curve, &'static EcdsaVerificationAlgorithm),
    Ed25519,
}

impl JwkSet {
    /// Read a set. Keys of other kinds, and those for other uses, are left out.
    pub(super) fn parse(json: &[u8]) -> Result<Self, JwksError> {
        let text = ottla_text::decode(json)
            .strict()
            .map_err(|_| JwksError::NoKeySet)?;
        let json: Value = serde_json::from_str(&text).map_err(|_| JwksError::NoKeySet)?;
        let keys = json.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or(JwksError::NoKeySet)?.iter();
        let keys: Vec<_> = keys.filter_map(Jwk::parse).collect();
        match keys.is_empty() {
            true => Err(JwksError::NoUsableKey),
            false => Ok(Self { keys }),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Check the signature of `token`.
    pub(super) fn verify(&self, token: &Jwt<'_>) -> Result<(), TokenError> {
        self.verify_with(token, |key, id| id.is_none() || key.id.as_deref() == id)
    }

    /// The same with the keys that Strimzi would try.
    pub(super) fn verify_as_strimzi(
        &self,
        token: &Jwt<'_>,
        ignores_use: bool,
    ) -> Result<(), TokenError> {
        self.verify_with(token, |key, id| {
            key.id.as_deref() == id
                && (ignores_use || key.states_use)
                && !matches!(key.key, PublicKey::Ed25519(_))
        })
    }

    /// `may_sign` gets each key, and the key id in the token.
    fn verify_with(
        &self,
        token: &Jwt<'_>,
        may_sign: impl Fn(&Jwk, Option<&str>) -> bool,
    ) -> Result<(), TokenError> {
        let algorithm = match token.header.text("alg")? {
            Some("none") => return Err(TokenError::Unsigned),
            name => name.and_then(algorithm).ok_or(TokenError::Algorithm)?,
        };
        let id = token.header.text("kid")?;
        let mut keys = (self.keys.iter())
            .filter(|key| may_sign(key, id))
            .filter(|key| key.key.fits(algorithm))
            .peekable();
        if keys.peek().is_none() {
            return Err(TokenError::UnknownKey);
        }
        match keys.any(|key| key.key.has_signed(algorithm, token)) {
            true => Ok(()),
            false => Err(TokenError::Signature),
        }
    }
}

impl Jwk {
    fn parse(json: &Value) -> Option<Self> {
        let text = |name| json.get(name).and_then(Value::as_str);
        let bytes = |name| decode(text(name)?);
        if text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let operations = json.get("key_ops").and_then(Value::as_array);
        if operations.is_some_and(|all| !all.iter().any(|one| one == "verify")) {
            return None;
        }
        let key = match (text("kty")?, text("crv")) {
            ("RSA", _) => PublicKey::Rsa {
                n: without_zeros(bytes("n")?),
                e: without_zeros(bytes("e")?),
            },
            ("EC", Some(curve)) => {
                let (curve, size) = match curve {
                    "P-256" => (Curve::P256, 32),
                    "P-384" => (Curve::P384, 48),
                    "P-521" => (Curve::P521, 66),
                    _ => return None,
                };
                let (x, y) = (
                    coordinate(bytes("x")?, size)?,
                    coordinate(bytes("y")?, size)?,
                );
                let point = [&[4], &x[..], &y].concat();
                PublicKey::Ec { curve, point }
            }
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes("x")?),
            _ => return None,
        };
        let id = text("kid").map(str::to_owned);
        let states_use = text("use").is_some();
        Some(Self {
            id,
            states_use,
            key,
        })
    }
}

impl PublicKey {
    fn fits(&self, algorithm: Algorithm) -> bool {
        match (self, algorithm) {
            (Self::Rsa { .. }, Algorithm::Rsa(_)) | (Self::Ed25519(_), Algorithm::Ed25519) => true,
            (Self::Ec { curve, .. }, Algorithm::Ec(wanted, _)) => *curve == wanted,
            _ => false,
        }
    }

    fn has_signed(&self, algorithm: Algorithm, token: &Jwt<'_>) -> bool {
        let (message, signature) = (token.signed.as_bytes(), &token.signature[..]);
        let verified = match (self, algorithm) {
            (Self::Rsa { n, e }, Algorithm::Rsa(parameters)) => {
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signature)
            }
            (Self::Ec { point, .. }, Algorithm::Ec(_, algorithm)) => {
                UnparsedPublicKey::new(algorithm, point).verify(message, signature)
            }
            (Self::Ed25519(key), Algorithm::Ed25519) => {
                UnparsedPublicKey::new(&signature::ED25519, key).verify(message, signature)
            }
            _ => return false,
        };
        verified.is_ok()
    }
}

/// The algorithm with that name. RSA keys have at least 2048 bits, as in Kafka.
fn algorithm(name: &str) -> Option<Algorithm> {
    Some(match name {
        "RS256" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
        "PS384" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
        "PS512" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
        "ES256" => Algorithm::Ec(Curve::P256, &signature::ECDSA_P256_SHA256_FIXED),
        "ES384" => Algorithm::Ec(Curve::P384, &signature::ECDSA_P384_SHA384_FIXED),
        "ES512" => Algorithm::Ec(Curve::P521, &signature::ECDSA_P521_SHA512_FIXED),
        "EdDSA" => Algorithm::Ed25519,
        _ => return None,
    })
}

fn without_zeros(mut number: Vec<u8>) -> Vec<u8> {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number.split_off(zeros)
}

/// A number in exactly `size` bytes.
fn coordinate(number: Vec<u8>, size: usize) -> Option<Vec<u8>> {
    let number = without_zeros(number);
    let mut padded = vec![0; size.checked_sub(number.len())?];
    padded.extend(number);
    Some(padded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_for_signatures_are_kept() {
        let rsa = r#""kty":"RSA","n":"AQAB","e":"AQAB""#;
        let set = format!(
            r#"{{"keys":[{{{rsa},"use":"enc"}},{{{rsa},"key_ops":["encrypt"]}},{{"kty":"oct","k":"AQAB"}},
            {{"kty":"EC","crv":"secp256k1","x":"AQ","y":"AQ"}},{{"kty":"EC","crv":"P-256","x":"AQ","y":"AQ","kid":"short"}},
            {{{rsa},"use":"sig","kid":"good"}},{{{rsa}}},7,{{"kty":"RSA"}}]}}"#
        );
        let set = JwkSet::parse(set.as_bytes()).unwrap();
        let ids: Vec<_> = set.keys.iter().map(|key| key.id.as_deref()).collect();
        assert_eq!(ids, [Some("short"), Some("good"), None]);
        let PublicKey::Ec { point, .. } = &set.keys[0].key else {
            panic!("a point");
        };
        assert_eq!((point.len(), point[0], point[32], point[64]), (65, 4, 1, 1));
    }

    #[test]
    fn a_set_without_keys_is_refused() {
        for (json, expected) in [
            ("", JwksError::NoKeySet),
            ("{}", JwksError::NoKeySet),
            ("[]", JwksError::NoKeySet),
            (r#"{"keys":{}}"#, JwksError::NoKeySet),
            (r#"{"keys":[]}"#, JwksError::NoUsableKey),
            (
                r#"{"keys":[{"kty":"oct","k":"AQAB"}]}"#,
                JwksError::NoUsableKey,
            ),
        ] {
            let error = JwkSet::parse(json.as_bytes()).unwrap_err();
            assert_eq!(error.to_string(), expected.to_string(), "{json}");
        }
    }
}
