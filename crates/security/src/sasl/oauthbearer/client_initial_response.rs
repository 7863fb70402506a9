//! The client's first message (RFC 7628, `OAuthBearerClientInitialResponse`).
//!
//! ```text
//! n,[a=AUTHORIZATION ID],^Aauth=Bearer TOKEN^A[KEY=VALUE^A]...^A
//! ```
//!
//! Further pairs are SASL extensions (KIP-342). They must be well formed, and nothing here uses them.

/// The parts of the message that matter.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientInitialResponse<'a> {
    /// Whom the client wants to be; empty for whom the token names.
    pub(super) authorization_id: String,
    pub(super) token: &'a str,
}

impl<'a> ClientInitialResponse<'a> {
    pub(super) fn parse(response: &'a [u8]) -> Option<Self> {
        let response = std::str::from_utf8(response).ok()?;
        let (authorization_id, pairs) = response.strip_prefix("n,")?.split_once(',')?;
        let authorization_id = match authorization_id {
            "" => String::new(),
            text => sasl_name(text.strip_prefix("a=")?)?,
        };
        let pairs = pairs.strip_prefix('\u{1}')?.strip_suffix('\u{1}')?;
        let mut auth = None;
        // Each pair ends with a separator.
        for pair in pairs.strip_suffix('\u{1}')?.split('\u{1}') {
            let (key, value) = pair.split_once('=')?;
            let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
            let is_value = !value.is_empty()
                && (value.bytes()).all(|byte| matches!(byte, b' '..=b'~' | b'\t' | b'\r' | b'\n'));
            if !is_key || !is_value {
                return None;
            }
            if key == "auth" {
                auth = Some(value);
            }
        }
        let (scheme, token) = auth?.split_once(' ')?;
        let token = token.trim_start_matches(' ');
        let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"-_~+/.".contains(&byte);
        let unpadded = token.trim_end_matches('=');
        if !scheme.eq_ignore_ascii_case("bearer")
            || unpadded.is_empty()
            || !unpadded.bytes().all(is_token)
        {
            return None;
        }
        Some(Self {
            authorization_id,
            token,
        })
    }
}

/// A `saslname` of RFC 5801, where `=2C` stands for a comma and `=3D` for an equals sign.
fn sasl_name(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (escaped, rest) = (part.get(..2)?, part.get(2..)?);
        name.push(match escaped {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    (text.is_ascii() && !name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn messages_of_clients_are_read() {
        for (message, authorization_id, token) in [
            ("n,,\u{1}auth=Bearer a.b.c\u{1}\u{1}", "", "a.b.c"),
            (
                "n,a=al=2Ci=3Dce,\u{1}auth=bearer  a.b.\u{1}\u{1}",
                "al,i=ce",
                "a.b.",
            ),
            // librdkafka and Java put extensions behind the token, others in front.
            (
                "n,,\u{1}auth=Bearer a+/~_-==\u{1}traceId=1 2=3\u{1}\u{1}",
                "",
                "a+/~_-==",
            ),
            (
                "n,,\u{1}host=a\u{1}port=1\u{1}auth=Bearer a\u{1}\u{1}",
                "",
                "a",
            ),
        ] {
            let expected = ClientInitialResponse {
                authorization_id: authorization_id.to_owned(),
                token,
            };
            assert_eq!(
                ClientInitialResponse::parse(message.as_bytes()),
                Some(expected),
                "{message:?}"
            );
        }
    }

    #[test]
    fn other_messages_are_refused() {
        for message in [
            "",
            "\u{1}",
            "n,,",
            "n,,\u{1}\u{1}",
            "y,,\u{1}auth=Bearer a\u{1}\u{1}",
            "n,alice,\u{1}auth=Bearer a\u{1}\u{1}",
            "n,a=,\u{1}auth=Bearer a\u{1}\u{1}",
            "n,a=a=2c,\u{1}auth=Bearer a\u{1}\u{1}",
            "n,,\u{1}auth=Bearer a\u{1}",
            "n,,\u{1}auth=Bearer\u{1}\u{1}",
            "n,,\u{1}auth=Bearer a b\u{1}\u{1}",
            "n,,\u{1}auth=Bearer =\u{1}\u{1}",
            "n,,\u{1}auth=Basic a\u{1}\u{1}",
            "n,,\u{1}host=a\u{1}\u{1}",
            "n,,\u{1}auth=Bearer a\u{1}x1=a\u{1}\u{1}",
            "n,,\u{1}auth=Bearer a\u{1}x=\u{1}\u{1}",
            "n,,\u{1}auth=Bearer a\u{1}x=ü\u{1}\u{1}",
            "n,,\u{1}auth=Bearer a\u{1}\u{1}\u{1}",
        ] {
            assert_eq!(
                ClientInitialResponse::parse(message.as_bytes()),
                None,
                "{message:?}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_give_a_result(response in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = ClientInitialResponse::parse(&response);
        }

        #[test]
        fn what_is_written_is_read(
            name in "[\u{1}-\u{7f}]{0,8}",
            token in "[-_~+/.a-zA-Z0-9]{1,20}={0,2}",
            extensions in prop::collection::vec(("[b-zA-Z]{1,5}", "[ -~]{1,8}"), 0..3),
        ) {
            let escaped = name.replace('=', "=3D").replace(',', "=2C");
            let id = if name.is_empty() { String::new() } else { format!("a={escaped}") };
            let extensions: String =
                extensions.iter().map(|(key, value)| format!("{key}={value}\u{1}")).collect();
            let message = format!("n,{id},\u{1}auth=Bearer {token}\u{1}{extensions}\u{1}");
            let read = ClientInitialResponse::parse(message.as_bytes());
            prop_assert_eq!(read, Some(ClientInitialResponse { authorization_id: name, token: &token }));
        }
    }
}
