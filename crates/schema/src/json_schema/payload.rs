//! The JSON in a record. Serializers write more than serde_json reads: NaN, numbers beyond a double, and half of a
//! surrogate pair. So this goes through the tokens, and keeps what they say.

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::comparison::{Fault, require};
use crate::json::{Quoted, quoted_len};
use crate::json_output::with_invalid_escaped;
use crate::limits::MAX_MESSAGE_BYTES;
use crate::number::{NOT_FINITE, Number};

/// What the validator gets for NaN, which is a number within all bounds.
pub(super) const FOR_NAN: f64 = 1.372_946_581e-301;

/// One line of JSON with the same members and digits. NaN and the infinities are strings, as in the other formats.
pub(crate) fn show(payload: &[u8]) -> Result<String, Fault> {
    require!(
        payload.len() <= MAX_MESSAGE_BYTES,
        "the value has more than {} MiB",
        MAX_MESSAGE_BYTES >> 20
    );
    let string = |token: &[u8]| match serde_json::from_slice::<String>(token) {
        Ok(text) => Quoted(&text).to_string(),
        Err(_) => with_invalid_escaped(token, &str::to_owned),
    };
    let word = |word: &str| NOT_FINITE.contains(&word).then(|| format!("\"{word}\""));
    let json = respelt(payload, &string, &word);
    serde_json::from_str::<IgnoredAny>(&json).map_err(|error| error.to_string())?;
    Ok(json)
}

/// The value for the validator, with the nearest thing in place of what it cannot hold.
pub(super) fn approximate(payload: &[u8]) -> Result<Value, Fault> {
    let word = |word: &str| {
        let is_number = NOT_FINITE.contains(&word) || Number::parse(word).is_some();
        match word.parse::<f64>().ok().filter(|_| is_number)? {
            number if number.is_nan() => Some(format!("{FOR_NAN:e}")),
            number if number.abs() > 1e308 => Some(format!("{:e}", 1e308_f64.copysign(number))),
            _ => None,
        }
    };
    serde_json::from_slice(payload).or_else(|_| {
        show(payload)?;
        let json = respelt(payload, &without_surrogates, &word);
        serde_json::from_str(&json).map_err(|error| error.to_string().into())
    })
}

/// If a string has half of a surrogate pair, its escapes from `\ud000` on become those of other characters.
fn without_surrogates(token: &[u8]) -> String {
    let text = String::from_utf8_lossy(token).into_owned();
    match serde_json::from_str::<String>(&text) {
        Ok(_) => text,
        Err(_) => text.replace("\\ud", "\\ue").replace("\\uD", "\\uE"),
    }
}

/// The tokens without blanks. `word` can replace a number or a word.
fn respelt(
    payload: &[u8],
    string: &dyn Fn(&[u8]) -> String,
    word: &dyn Fn(&str) -> Option<String>,
) -> String {
    let mut rest = ottla_text::strip_bom(payload);
    let is_of_word = |it: &u8| it.is_ascii_alphanumeric() || b"+-.".contains(it);
    let mut json = String::new();
    while let [first, ..] = rest {
        let len = match first {
            b'"' => quoted_len(rest),
            _ => rest.iter().take_while(|it| is_of_word(it)).count().max(1),
        };
        let token;
        (token, rest) = rest.split_at(len);
        match first {
            b'"' => json += &string(token),
            b' ' | b'\t' | b'\r' | b'\n' => {}
            _ => {
                // Two words must not become one.
                if is_of_word(first) && json.as_bytes().last().is_some_and(is_of_word) {
                    json.push(' ');
                }
                let token = String::from_utf8_lossy(token);
                json += word(&token).as_deref().unwrap_or(&token);
            }
        }
    }
    json
}
