//! The client's messages of a SCRAM exchange (RFC 5802, `ScramMessages`).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The extension with which clients announce a delegation token instead of a user.
const TOKEN_AUTH: &str = "tokenauth=true";

/// `n,[a=authorization id],n=user,r=nonce[,extensions]`.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientFirst<'a> {
    /// The user to act as, if it is given.
    pub authorization_id: Option<String>,
    /// The user name.
    pub user: String,
    /// The client's part of the nonce.
    pub nonce: &'a str,
    /// The message without channel binding and authorization id, which both sides sign.
    pub bare: &'a str,
    extensions: &'a str,
}

impl<'a> ClientFirst<'a> {
    /// Parse a message. `None` if it is invalid or requires channel binding, which is not supported.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (binding, rest) = text.split_once(',')?;
        // `y`: the client could bind to the channel, but knows that the server cannot.
        if !matches!(binding, "n" | "y") {
            return None;
        }
        let (authorization_id, bare) = rest.split_once(',')?;
        let authorization_id = match authorization_id {
            "" => None,
            id => Some(unescape(id.strip_prefix("a=")?)?),
        };
        let (user, rest) = bare.strip_prefix("n=")?.split_once(',')?;
        let (nonce, extensions) = rest.split_once(',').unwrap_or((rest, ""));
        Some(Self {
            authorization_id,
            user: unescape(user)?,
            nonce: nonce.strip_prefix("r=").filter(|nonce| is_nonce(nonce))?,
            bare,
            extensions,
        })
    }

    /// Whether the user name is the id of a delegation token.
    pub(crate) fn has_token_auth(&self) -> bool {
        self.extensions
            .split(',')
            .any(|one| one.eq_ignore_ascii_case(TOKEN_AUTH))
    }
}

/// `c=channel binding,r=nonce[,extensions],p=proof`.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientFinal<'a> {
    /// Both parts of the nonce.
    pub nonce: &'a str,
    /// The proof that the client has the password.
    pub proof: Vec<u8>,
    /// The message up to the proof, which both sides sign.
    pub without_proof: &'a str,
}

impl<'a> ClientFinal<'a> {
    /// Parse a message; `None` if it is invalid.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (without_proof, proof) = text.rsplit_once(",p=")?;
        let (_, rest) = without_proof.strip_prefix("c=")?.split_once(',')?;
        let nonce = rest.split(',').next()?.strip_prefix("r=")?;
        Some(Self {
            nonce,
            proof: STANDARD.decode(proof).ok()?,
            without_proof,
        })
    }
}

fn is_nonce(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// A name in which `=2C` stands for a comma and `=3D` for an equals sign; `None` for any other `=`, or no name.
fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        name.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    Some(name).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn first_messages_are_read_and_bad_ones_refused() {
        let first = ClientFirst::parse("n,a=al=2Cice,n=al=2Cice=3D,r=x!y,tokenauth=True").unwrap();
        assert_eq!(first.authorization_id.as_deref(), Some("al,ice"));
        assert_eq!((first.user.as_str(), first.nonce), ("al,ice=", "x!y"));
        assert_eq!(first.bare, "n=al=2Cice=3D,r=x!y,tokenauth=True");
        assert!(first.has_token_auth());
        assert!(!ClientFirst::parse("y,,n=a,r=b").unwrap().has_token_auth());
        for bad in [
            "",
            "n",
            "n,,",
            "p=tls-unique,,n=a,r=b",
            "n,,n=,r=b",
            "n,,n=a,r=",
            "n,,n=a,r= b",
            "n,,n=a=2,r=b",
            "n,,n=a=2c,r=b",
            "n,,n=a=é,r=b",
            "n,b,n=a,r=b",
            "n,,m=x,n=a,r=b",
            "n,,n=a",
        ] {
            assert_eq!(ClientFirst::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn final_messages_are_read_and_bad_ones_refused() {
        let last = ClientFinal::parse("c=biws,r=xy,ext=1,p=AAE=").unwrap();
        assert_eq!(
            (last.nonce, last.without_proof),
            ("xy", "c=biws,r=xy,ext=1")
        );
        assert_eq!(last.proof, [0, 1]);
        for bad in [
            "",
            "c=biws,r=xy",
            "c=biws,p=AAE=",
            "r=xy,p=AAE=",
            "c=biws,r=xy,p=A",
            "c=biws,r=xy,p=AAE=,x=1",
        ] {
            assert_eq!(ClientFinal::parse(bad), None, "{bad}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

        #[test]
        fn any_text_gives_a_result(text in "\\PC{0,40}|[nyarcp=,2CD]{0,40}") {
            let _ = (ClientFirst::parse(&text), ClientFinal::parse(&text));
        }

        #[test]
        fn user_names_come_back(user in "\\PC{1,20}") {
            let escaped = user.replace('=', "=3D").replace(',', "=2C");
            let text = format!("n,,n={escaped},r=x");
            prop_assert_eq!(ClientFirst::parse(&text).unwrap().user, user);
        }
    }
}
