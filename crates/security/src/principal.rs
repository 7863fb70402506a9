//! The identity of a client (`KafkaPrincipal`).

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Begins a line with a name that only denials match. No group has a control character in its name.
pub(super) const DENIALS_ONLY: &str = "\u{1}";
/// The first line of a client to which the denials of all groups apply.
pub(super) const ALL_DENIALS: &str = "\u{2}";

/// The principal of a connection, as in ACLs and quotas: `User:alice`.
#[derive(Clone, Debug)]
pub struct Principal {
    /// The name behind `User:`. Every authenticated client of Apache Kafka is a `User`.
    name: Arc<str>,
    is_token_authenticated: bool,
    /// One group in each line, as they are passed on to other nodes. `None` if they are unknown, because the client has
    /// no token with the claim.
    groups: Option<Arc<str>>,
}

impl Principal {
    /// The user called `name`.
    pub fn user(name: &str) -> Self {
        Self {
            name: name.into(),
            is_token_authenticated: false,
            groups: None,
        }
    }

    /// The principal of clients that did not authenticate (`KafkaPrincipal.ANONYMOUS`).
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// The same user, authenticated with a delegation token.
    pub fn with_delegation_token(self) -> Self {
        Self {
            is_token_authenticated: true,
            ..self
        }
    }

    /// The same user as a member of groups, which are one in each line.
    pub fn with_groups(self, lines: &str) -> Self {
        Self {
            groups: Some(lines.into()),
            ..self
        }
    }

    /// What was given to [`Self::with_groups`].
    pub fn group_lines(&self) -> Option<&Arc<str>> {
        self.groups.as_ref()
    }

    /// The groups whose ACLs apply to the client.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.lines().filter(|it| !it.starts_with(char::is_control))
    }

    /// Whether its token lists any group.
    pub fn has_groups(&self) -> bool {
        self.lines().any(|it| it != ALL_DENIALS)
    }

    /// The names whose denials apply to the client besides those of its groups: other spellings, and parent groups.
    pub(super) fn denied_aliases(&self) -> impl Iterator<Item = &str> {
        self.lines().flat_map(|line| {
            let alias = line.strip_prefix(DENIALS_ONLY);
            alias.into_iter().chain(paths(alias.unwrap_or(line)))
        })
    }

    /// Whether it was found at its login that the denials of all groups apply to it.
    pub(super) fn has_all_denials(&self) -> bool {
        (self.groups.as_ref()).is_some_and(|lines| lines.starts_with(ALL_DENIALS))
    }

    /// The same client, to which its groups allow nothing.
    pub(super) fn with_denials_only(&self) -> Self {
        let lines = self.lines().map(|line| {
            let is_group = !line.starts_with(char::is_control);
            [if is_group { DENIALS_ONLY } else { "" }, line].concat()
        });
        self.clone().with_groups(&Vec::from_iter(lines).join("\n"))
    }

    fn lines(&self) -> impl Iterator<Item = &str> {
        self.groups.iter().flat_map(|lines| lines.lines())
    }

    /// The name, without `User:`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the client authenticated with a delegation token, with which it cannot get further tokens.
    pub fn is_token_authenticated(&self) -> bool {
        self.is_token_authenticated
    }
}

/// For `/a/b` these are `/a` and `/a/b`, each also without its first slash. Keycloak names only the subgroup.
fn paths(group: &str) -> impl Iterator<Item = &str> {
    let path = group.strip_prefix('/');
    path.into_iter().flat_map(move |path| {
        let ends = path.match_indices('/').map(|(at, _)| at);
        let ends = ends.chain([path.len()]);
        ends.flat_map(move |end| [&group[..end + 1], &path[..end]])
    })
}

/// A user is the same, however it authenticated.
impl PartialEq for Principal {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Principal {}

impl Hash for Principal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "User:{}", self.name)
    }
}
