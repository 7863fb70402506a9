//! The name of a Kerberos principal, such as `kafka/host@REALM` (`KerberosName`).

use std::fmt;

/// The type of a name does not count, because clients disagree on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KerberosName {
    pub(super) parts: Vec<String>,
    pub(super) realm: String,
}

impl KerberosName {
    /// `None` if neither the text has a realm nor is there a default.
    pub(super) fn parse(text: &str, default_realm: Option<&str>) -> Option<Self> {
        let (name, realm) = text
            .rsplit_once('@')
            .or(default_realm.map(|realm| (text, realm)))?;
        Some(Self {
            parts: name.split('/').map(str::to_owned).collect(),
            realm: realm.to_owned(),
        })
    }

    /// The same for all names that differ only in case, which Active Directory and Java's keytabs take for one.
    pub(super) fn folded(&self) -> String {
        self.to_string().to_lowercase()
    }

    /// Whether it is `HTTP/HOST`, for which HTTP clients get their tickets.
    pub(super) fn is_http(&self) -> bool {
        matches!(&self.parts[..], [service, _] if service.eq_ignore_ascii_case("HTTP"))
    }
}

impl fmt::Display for KerberosName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.parts.join("/"), self.realm)
    }
}
