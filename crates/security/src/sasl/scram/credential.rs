//! Makes SCRAM credentials from a password, for delegation tokens and `ottla format --add-scram` (`ScramParser`).
//!
//! ```text
//! SCRAM-SHA-256=[name=alice,password=alice-secret]
//! SCRAM-SHA-512=[name=alice,iterations=8192,salt="c2FsdA==",saltedpassword="BASE64"]
//! ```

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_config::{BrokerConfig, SaslMechanism};
use ottla_metadata::image::ScramImage;
use ottla_metadata::record::UserScramCredentialRecord;
use ottla_protocol::schema::Secret;
use uuid::Uuid;

use super::hash::ScramHash;

/// Number of iterations unless another one is given.
pub const DEFAULT_ITERATIONS: i32 = 4096;
/// Characters of a generated salt, which has about 130 bits as in Apache Kafka.
pub(super) const SALT_LEN: usize = 25;
pub const MAX_ITERATIONS: i32 = 16_384;

/// Parse the value of `--add-scram`. The error says what is wrong, without quoting a password.
pub fn parse(text: &str) -> Result<UserScramCredentialRecord, String> {
    let expected = "it must be SCRAM-SHA-256=[name=NAME,password=PASSWORD] or SCRAM-SHA-512=[...]";
    let (mechanism, fields) = text.trim().split_once('=').ok_or(expected)?;
    let hash = match mechanism.trim().to_ascii_uppercase().as_str() {
        "SCRAM-SHA-256" => ScramHash::Sha256,
        "SCRAM-SHA-512" => ScramHash::Sha512,
        _ => return Err(expected.to_owned()),
    };
    let fields = fields.trim().strip_prefix('[');
    let fields = fields
        .and_then(|fields| fields.strip_suffix(']'))
        .ok_or(expected)?;
    let (mut name, mut password, mut salt, mut salted_password) = (None, None, None, None);
    let mut iterations = DEFAULT_ITERATIONS;
    for field in split_fields(fields) {
        let (key, value) = field.split_once('=').ok_or(expected)?;
        let value = value.trim();
        let unquoted = value
            .strip_prefix('"')
            .and_then(|value| value.strip_suffix('"'));
        let value = unquoted.unwrap_or(value);
        let base64 = || {
            let decoded = STANDARD.decode(value);
            decoded.map_err(|_| format!("{} is not valid base64", key.trim()))
        };
        match key.trim() {
            "name" => name = Some(value.to_owned()),
            "password" => password = Some(value.as_bytes()),
            "salt" => salt = Some(base64()?),
            "saltedpassword" => salted_password = Some(base64()?),
            "iterations" => {
                let range = DEFAULT_ITERATIONS..=MAX_ITERATIONS;
                let number = value.parse().ok().filter(|number| range.contains(number));
                iterations =
                    number.ok_or("iterations must be a number from 4096 to 16384".to_owned())?;
            }
            _ => {
                return Err(
                    "the fields are name, password, salt, iterations and saltedpassword; \
                     a value with a comma must be in double quotes"
                        .to_owned(),
                );
            }
        }
    }
    let name = name
        .filter(|name| !name.is_empty())
        .ok_or("name is missing")?;
    let has_salt = salt.is_some();
    let salt = salt.unwrap_or_else(random_salt);
    let salted_password = match (password, salted_password) {
        (Some(password), None) if !password.is_empty() => {
            hash.salted_password(password, &salt, iterations)
        }
        (None, Some(salted)) if has_salt && !salted.is_empty() => salted,
        (None, Some(_)) => return Err("saltedpassword also needs its salt".to_owned()),
        _ => return Err("one of password and saltedpassword is needed".to_owned()),
    };
    Ok(record(hash, name, salt, &salted_password, iterations))
}

/// The credential of a user with this password, with a salt of its own.
pub(super) fn from_password(
    hash: ScramHash,
    name: &str,
    password: &str,
) -> UserScramCredentialRecord {
    let salt = random_salt();
    let salted = hash.salted_password(password.as_bytes(), &salt, DEFAULT_ITERATIONS);
    record(hash, name.to_owned(), salt, &salted, DEFAULT_ITERATIONS)
}

/// The credentials of the users that the configuration has for a new cluster.
pub fn first_user_credentials(config: &BrokerConfig) -> Vec<UserScramCredentialRecord> {
    let users = config.first_scram_users().iter();
    let users =
        users.map(|user| user_credential(user.mechanism, &user.name, user.password.reveal()));
    users.collect()
}

/// The credential of a user for `mechanism`, which is one of SCRAM.
pub fn user_credential(
    mechanism: SaslMechanism,
    name: &str,
    password: &str,
) -> UserScramCredentialRecord {
    let hash = match mechanism {
        SaslMechanism::ScramSha256 => ScramHash::Sha256,
        _ => ScramHash::Sha512,
    };
    from_password(hash, name, password)
}

/// The codes of the mechanisms, `ScramMechanism.type`.
pub const MECHANISMS: [i8; 2] = [1, 2];

/// The mechanisms that get a user's new password: all that it has, so that the old one stops working, and the one that
/// was asked for. A new user gets SCRAM-SHA-512 by default.
pub fn mechanisms_to_set(existing: &[i8], asked: Option<i8>) -> Vec<i8> {
    let default = existing.is_empty().then_some(ScramHash::Sha512.code());
    let is_set = |code: &i8| existing.contains(code) || asked.or(default) == Some(*code);
    MECHANISMS.into_iter().filter(is_set).collect()
}

/// The credentials that give the user `name` a new password, for [`mechanisms_to_set`].
pub fn with_new_password(
    users: &ScramImage,
    name: &str,
    asked: Option<i8>,
    password: &str,
) -> Vec<UserScramCredentialRecord> {
    let existing = MECHANISMS
        .into_iter()
        .filter(|it| users.get(*it, name).is_some());
    let wanted = mechanisms_to_set(&Vec::from_iter(existing), asked);
    let hashes = [ScramHash::Sha256, ScramHash::Sha512].into_iter();
    let hashes = hashes.filter(|hash| wanted.contains(&hash.code()));
    hashes
        .map(|hash| from_password(hash, name, password))
        .collect()
}

/// A password as AlterUserScramCredentials sends it (`UserScramCredentialUpsertion`).
pub struct SaltedPassword {
    /// The salt.
    pub salt: Vec<u8>,
    /// `Hi` of RFC 5802.
    pub salted: Vec<u8>,
    /// Number of iterations.
    pub iterations: i32,
}

/// Salt a password for the mechanism with this code: 1 is SCRAM-SHA-256, any other SCRAM-SHA-512.
pub fn salted_password(mechanism: i8, password: &str) -> SaltedPassword {
    salt_with(mechanism, password, DEFAULT_ITERATIONS)
}

/// The same with this number of iterations.
pub fn salt_with(mechanism: i8, password: &str, iterations: i32) -> SaltedPassword {
    let hash = match mechanism {
        1 => ScramHash::Sha256,
        _ => ScramHash::Sha512,
    };
    let salt = random_salt();
    SaltedPassword {
        salted: hash.salted_password(password.as_bytes(), &salt, iterations),
        salt,
        iterations,
    }
}

pub(super) fn record(
    hash: ScramHash,
    name: String,
    salt: Vec<u8>,
    salted_password: &[u8],
    iterations: i32,
) -> UserScramCredentialRecord {
    UserScramCredentialRecord {
        name,
        mechanism: hash.code(),
        salt: Secret(salt),
        stored_key: Secret(hash.digest(&hash.hmac(salted_password, b"Client Key"))),
        server_key: Secret(hash.hmac(salted_password, b"Server Key")),
        iterations,
    }
}

/// Split at commas outside double quotes.
fn split_fields(text: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    })
}

fn random_salt() -> Vec<u8> {
    let random = [Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat();
    // Some bits of a UUID are fixed, so it is hashed.
    let hashed = ScramHash::Sha512.digest(&random);
    hashed.into_iter().take(SALT_LEN).map(digit).collect()
}

/// A digit or lower-case letter; Kafka's salts consist of these.
pub(super) fn digit(byte: u8) -> u8 {
    b"0123456789abcdefghijklmnopqrstuvwxyz"[usize::from(byte) % 36]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_those_of_the_rfc() {
        // The example of RFC 7677.
        let made =
            parse("scram-sha-256=[name=user, password=pencil, salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\"]");
        let made = made.unwrap();
        assert_eq!(
            (made.name.as_str(), made.mechanism, made.iterations),
            ("user", 1, 4096)
        );
        assert_eq!(
            STANDARD.encode(&made.server_key.0),
            "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
        );
        let other = parse("SCRAM-SHA-512=[name=\"a,b\",password=\"x,y\",iterations=8192]").unwrap();
        assert_eq!((other.name.as_str(), other.iterations), ("a,b", 8192));
        assert_eq!((other.salt.0.len(), other.stored_key.0.len()), (25, 64));
    }

    #[test]
    fn a_new_password_replaces_all_credentials_of_its_user() {
        for (existing, asked, expected) in [
            (&[][..], None, &[2][..]),
            (&[], Some(1), &[1]),
            (&[1], None, &[1]),
            (&[1], Some(2), &[1, 2]),
            (&[1, 2], None, &[1, 2]),
        ] {
            assert_eq!(mechanisms_to_set(existing, asked), expected);
        }
    }

    #[test]
    fn errors_say_what_is_wrong_without_the_password() {
        for (text, words) in [
            ("", "it must be"),
            ("SCRAM-SHA-1=[name=a,password=hunter2]", "it must be"),
            ("SCRAM-SHA-256=name=a,password=hunter2", "it must be"),
            ("SCRAM-SHA-256=[password=hunter2]", "name is missing"),
            ("SCRAM-SHA-256=[name=a]", "one of password"),
            ("SCRAM-SHA-256=[name=a,password=]", "one of password"),
            ("SCRAM-SHA-256=[name=a,password=b,hunter2=c]", "comma"),
            ("SCRAM-SHA-256=[name=a,password=b,salt=?]", "salt is not"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=AAAA]", "its salt"),
            ("SCRAM-SHA-256=[name=a,password=b,iterations=1]", "4096 to"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(
                error.contains(words) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
