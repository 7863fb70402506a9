//! JSON Web Tokens in their compact form: `HEADER.CLAIMS.SIGNATURE`, each part in Base64.
//!
//! `jsonwebtoken` is not used, because it lacks ES512 and reads the clock itself.

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};

use super::TokenError;

/// Not every provider omits the padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// A token whose signature has not been checked.
#[derive(Debug)]
pub(super) struct Jwt<'a> {
    pub(super) header: Fields,
    pub(super) claims: Fields,
    /// What the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, TokenError> {
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        Ok(Self {
            header: Fields::parse(header)?,
            claims: Fields::parse(claims)?,
            signed,
            signature: decode(signature).ok_or(TokenError::Malformed)?,
        })
    }
}

/// Read Base64 in either alphabet.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text.replace('+', "-").replace('/', "_")).ok()
}

/// The fields of a JSON object.
#[derive(Debug)]
pub(super) struct Fields(Map<String, Value>);

impl Fields {
    fn parse(text: &str) -> Result<Self, TokenError> {
        let json = decode(text).ok_or(TokenError::Malformed)?;
        match serde_json::from_slice(&json) {
            Ok(Value::Object(fields)) => Ok(Self(fields)),
            _ => Err(TokenError::Malformed),
        }
    }

    pub(super) fn into_value(self) -> Value {
        Value::Object(self.0)
    }

    /// The value; `None` if there is none, or only a null.
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    /// The text, if it is one.
    pub(super) fn text(&self, name: &str) -> Result<Option<&str>, TokenError> {
        self.typed(name, Value::as_str)
    }

    /// The number, if it is one.
    pub(super) fn number(&self, name: &str) -> Result<Option<f64>, TokenError> {
        self.typed(name, Value::as_f64)
    }

    fn typed<'a, T>(
        &'a self,
        name: &str,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, TokenError> {
        match self.get(name) {
            None => Ok(None),
            Some(value) => read(value)
                .map(Some)
                .ok_or_else(|| TokenError::Type(name.to_owned())),
        }
    }

    /// A text, or the texts in an array.
    pub(super) fn texts(&self, name: &str) -> Result<Vec<&str>, TokenError> {
        let wrong = || TokenError::Type(name.to_owned());
        match self.get(name) {
            None => Ok(Vec::new()),
            Some(Value::String(text)) => Ok(vec![text]),
            Some(Value::Array(items)) => {
                let texts = items.iter().map(|item| item.as_str().ok_or_else(wrong));
                texts.collect()
            }
            Some(_) => Err(wrong()),
        }
    }
}
