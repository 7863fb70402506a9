//! The client's side of OAUTHBEARER (RFC 7628), with a token that another program keeps current in a file.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_config::input::read_file;

/// Where the token is, and the extensions that are sent with it (KIP-342).
#[derive(Clone, Debug)]
pub struct TokenFile {
    pub path: PathBuf,
    pub extensions: BTreeMap<String, String>,
}

impl TokenFile {
    /// Reads the token, and returns the client's first message. An error never contains the token.
    pub fn message(&self) -> Result<Vec<u8>, String> {
        let bytes = read_file(&self.path).map_err(|error| error.to_string());
        let message = bytes.and_then(|bytes| self.message_with(&bytes));
        message.map_err(|reason| {
            format!(
                "the token in {} cannot be read: {reason}",
                self.path.display()
            )
        })
    }

    fn message_with(&self, file: &[u8]) -> Result<Vec<u8>, String> {
        Ok(initial_response(
            token_in(file)?.as_bytes(),
            &self.extensions,
        ))
    }
}

/// The bearer token that a file holds. An error never contains it.
pub(super) fn token_in(file: &[u8]) -> Result<String, String> {
    let text = ottla_text::decode(file)
        .strict()
        .map_err(|error| error.to_string())?;
    let token = text.trim();
    if token.is_empty() || token.starts_with('{') || !token.chars().all(|it| it.is_ascii_graphic())
    {
        return Err("the file must contain the token and nothing else".to_owned());
    }
    Ok(token.to_owned())
}

/// The client's first message.
pub fn initial_response(token: &[u8], extensions: &BTreeMap<String, String>) -> Vec<u8> {
    let mut message = [b"n,,\x01auth=Bearer ", token, b"\x01"].concat();
    for (key, value) in extensions {
        message.extend(format!("{key}={value}\x01").bytes());
    }
    message.push(1);
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_however_it_was_saved() {
        let file = TokenFile {
            path: PathBuf::new(),
            extensions: [("pool".to_owned(), "7".to_owned())].into(),
        };
        for saved in [
            &b"a.b"[..],
            b"\xef\xbb\xbfa.b\r\n",
            b"\xff\xfea\0.\0b\0\n\0",
        ] {
            assert_eq!(
                file.message_with(saved).unwrap(),
                b"n,,\x01auth=Bearer a.b\x01pool=7\x01\x01"
            );
        }
        for wrong in [
            "\n",
            "Bearer a.b",
            "a.ä",
            "a\x01b=c",
            r#"{"access_token":"a.b"}"#,
        ] {
            assert!(file.message_with(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
