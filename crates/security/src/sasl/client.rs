//! The client's side of SASL: user name and password by PLAIN or SCRAM.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_config::{Password, SaslMechanism};
use subtle::ConstantTimeEq;
use thiserror::Error;

use super::scram::hash::ScramHash;

/// Fewer iterations make a stolen password easy to guess, more would keep this client busy (`ScramFormatter`).
const ITERATIONS: std::ops::RangeInclusive<i32> = 1..=1_000_000;

/// Who logs in, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// The mechanism; any but OAUTHBEARER.
    pub mechanism: SaslMechanism,
    /// The name of the user, or the id of a delegation token.
    pub user: String,
    /// The password, or the HMAC of the token.
    pub password: Password,
    /// Whether this is a delegation token (`tokenauth`).
    pub is_token: bool,
}

/// The broker does not follow the mechanism, or does not know the password itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SaslClientError {
    /// A message that is not one of the mechanism.
    #[error("the broker's answer is not one of SCRAM")]
    Malformed,
    /// The signature is wrong.
    #[error("the broker cannot prove that it knows the password")]
    Signature,
}

/// An exchange of tokens with a broker.
#[derive(Debug)]
pub struct SaslClient<'a> {
    credentials: &'a Credentials,
    nonce: String,
    state: State,
}

#[derive(Debug)]
enum State {
    Start,
    Challenged,
    /// Holds the signature that the broker must send.
    Proven(Vec<u8>),
    Done,
}

impl<'a> SaslClient<'a> {
    /// Log in with `credentials`; `nonce` is random text without commas.
    pub fn new(credentials: &'a Credentials, nonce: String) -> Self {
        Self {
            credentials,
            nonce,
            state: State::Start,
        }
    }

    /// The answer to the broker's token, which is empty at first; `None` when the exchange is complete.
    ///
    /// # Errors
    /// Fails when the broker is not one that knows the password.
    pub fn evaluate(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, SaslClientError> {
        let Credentials { user, password, .. } = self.credentials;
        match std::mem::replace(&mut self.state, State::Done) {
            State::Start if self.credentials.mechanism == SaslMechanism::Plain => Ok(Some(
                format!("\0{user}\0{}", password.reveal()).into_bytes(),
            )),
            State::Start => {
                self.state = State::Challenged;
                Ok(Some(format!("n,,{}", self.first_bare()).into_bytes()))
            }
            State::Challenged => {
                let (answer, signature) = self.prove(token).ok_or(SaslClientError::Malformed)?;
                self.state = State::Proven(signature);
                Ok(Some(answer))
            }
            State::Proven(signature) => {
                let sent = std::str::from_utf8(token)
                    .ok()
                    .and_then(|text| text.strip_prefix("v="))
                    .and_then(|text| STANDARD.decode(text.split(',').next()?).ok());
                match sent
                    .ok_or(SaslClientError::Malformed)?
                    .ct_eq(&signature)
                    .into()
                {
                    true => Ok(None),
                    false => Err(SaslClientError::Signature),
                }
            }
            State::Done => Ok(None),
        }
    }

    /// The first message without its head, as both sides sign it.
    fn first_bare(&self) -> String {
        let name = self
            .credentials
            .user
            .replace('=', "=3D")
            .replace(',', "=2C");
        let extension = match self.credentials.is_token {
            true => ",tokenauth=true",
            false => "",
        };
        format!("n={name},r={}{extension}", self.nonce)
    }

    /// The answer to the broker's challenge, and the signature that it must send then. `None` if the challenge is
    /// malformed.
    fn prove(&self, challenge: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let hash = match self.credentials.mechanism {
            SaslMechanism::ScramSha512 => ScramHash::Sha512,
            _ => ScramHash::Sha256,
        };
        let challenge = std::str::from_utf8(challenge).ok()?;
        let mut fields = challenge.split(',');
        let nonce = fields.next()?.strip_prefix("r=")?;
        let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
        let iterations: i32 = fields.next()?.strip_prefix("i=")?.parse().ok()?;
        if !nonce.starts_with(&self.nonce) || !ITERATIONS.contains(&iterations) {
            return None;
        }
        let password = self.credentials.password.reveal().as_bytes();
        let salted = hash.salted_password(password, &salt, iterations);
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{without_proof}", self.first_bare());
        let client_key = hash.hmac(&salted, b"Client Key");
        let signature = hash.hmac(&hash.digest(&client_key), signed.as_bytes());
        let proof: Vec<u8> = client_key
            .iter()
            .zip(&signature)
            .map(|(key, signature)| key ^ signature)
            .collect();
        let answer = format!("{without_proof},p={}", STANDARD.encode(proof));
        let server_key = hash.hmac(&salted, b"Server Key");
        Some((
            answer.into_bytes(),
            hash.hmac(&server_key, signed.as_bytes()),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials(mechanism: SaslMechanism, user: &str, password: &str) -> Credentials {
        Credentials {
            mechanism,
            user: user.to_owned(),
            password: Password::new(password.to_owned()),
            is_token: false,
        }
    }

    #[test]
    fn plain_sends_one_token() {
        let credentials = credentials(SaslMechanism::Plain, "alice", "secret");
        let mut client = SaslClient::new(&credentials, "x".to_owned());
        let token = client.evaluate(b"").unwrap().unwrap();
        assert_eq!(token, b"\0alice\0secret");
        assert_eq!(client.evaluate(b""), Ok(None));
    }

    /// The example of RFC 7677.
    #[test]
    fn scram_sends_the_proof_of_the_rfc_and_checks_the_broker() {
        let credentials = credentials(SaslMechanism::ScramSha256, "user", "pencil");
        let challenge = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let exchange = |last: &[u8]| {
            let mut client = SaslClient::new(&credentials, "rOprNGfwEbeRWgbNEkqO".to_owned());
            let first = client.evaluate(b"").unwrap().unwrap();
            assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
            let proof = client.evaluate(challenge).unwrap().unwrap();
            assert!(proof.ends_with(b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
            client.evaluate(last)
        };
        let good = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(exchange(good), Ok(None));
        assert_eq!(exchange(b"v=AAAA"), Err(SaslClientError::Signature));
        assert_eq!(exchange(b"e=no"), Err(SaslClientError::Malformed));
    }

    #[test]
    fn malformed_challenges_are_refused() {
        let credentials = credentials(SaslMechanism::ScramSha512, "a,b=c", "p");
        for challenge in [
            "",
            "r=abcd",
            "r=xyz,s=AAAA,i=4096",
            "r=abcd,s=?,i=4096",
            "r=abcd,s=AAAA,i=0",
            "r=abcd,s=AAAA,i=2000000000",
            "m=x,r=abcd,s=AAAA,i=4096",
        ] {
            let mut client = SaslClient::new(&credentials, "abc".to_owned());
            let first = client.evaluate(b"").unwrap().unwrap();
            assert_eq!(first, b"n,,n=a=2Cb=3Dc,r=abc");
            let answer = client.evaluate(challenge.as_bytes());
            assert_eq!(answer, Err(SaslClientError::Malformed), "{challenge}");
        }
    }
}
