//! Why a login with Kerberos is refused.

/// The messages are for the log. All but that of [`Self::NoRule`] are free of the client's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KerberosError {
    #[error("the ticket has a name that is not UTF-8, or is not one of Kerberos 5")]
    UnreadableTicket,
    #[error("the client's {0} is not one of Kerberos 5")]
    Malformed(&'static str),
    #[error(
        "the ticket is for the service {found:?}, but this listener is {own}: check the client's sasl.kerberos.service.name, and the host in advertised.listeners"
    )]
    Service { found: String, own: String },
    #[error("the ticket is for the service {0:?}, but the keytab has no key for HTTP")]
    NoHttpKey(String),
    #[error(
        "the client prefers NTLM or another mechanism to Kerberos: it has no ticket for HTTP/HOST with the host name in its URL"
    )]
    OtherMechanism,
    #[error("the ticket is for the realm {found:?}, but this listener is in {own}")]
    Realm { found: String, own: String },
    #[error(
        "the {part} uses {name}, but only AES is supported: give the principals AES keys in the KDC, in Active Directory by msDS-SupportedEncryptionTypes"
    )]
    EncryptionType { part: &'static str, name: String },
    #[error("the session key is for {0}, which is not among the permitted_enctypes of krb5.conf")]
    NotPermitted(&'static str),
    #[error("the ticket is encrypted with {0}, but the keytab has no key of that type")]
    NoKey(&'static str),
    #[error(
        "the ticket needs version {needed} of the key, but the newest one in the keytab is {newest}: renew the keytab, or if the ticket is older, the client's tickets"
    )]
    KeyVersion { needed: u32, newest: u32 },
    #[error(
        "the key in the keytab does not decrypt the ticket: the keytab is from another KDC, or the service has a new key"
    )]
    WrongKey,
    #[error("the client's {0} has a wrong checksum")]
    Checksum(&'static str),
    #[error("the ticket belongs to another client than the authenticator")]
    OtherClient,
    #[error("the ticket expired {0} s ago: the client needs a new one")]
    Expired(i64),
    #[error("the ticket is not valid for another {0} s")]
    NotYetValid(i64),
    #[error("the ticket is marked as invalid: a postdated one has to be validated at the KDC")]
    Invalid,
    #[error("the client's clock is {} s {} that of this node, and {allowed} s are allowed", .ahead.abs(), if *.ahead > 0 { "ahead of" } else { "behind" })]
    ClockSkew { ahead: i64, allowed: i64 },
    #[error("the token was used before: somebody repeats a login")]
    Replay,
    #[error(
        "this user has filled the replay cache, and the token is too old to tell it from a replay: log in less often, and check the clocks"
    )]
    PossibleReplay,
    #[error(
        "the token is from before this node's start: it is a replay, or the client's clock is behind"
    )]
    BeforeStart,
    #[error("the replay cache is full with the recent logins of {0} different clients")]
    TooManyClients(usize),
    #[error("the client's wrap token has a wrong sequence number")]
    Sequence,
    #[error("the client wants Kerberos to protect the connection, which only TLS can do here")]
    SecurityLayer,
    #[error("sasl.kerberos.principal.to.local.rules give {name:?} no user name: {reason}")]
    NoRule { name: String, reason: String },
    #[error("the node cannot encrypt its answer")]
    Encryption,
}
