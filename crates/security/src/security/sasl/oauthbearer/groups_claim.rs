//! The groups in a token, which ACLs for `Group:NAME` match.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::config::sasl::claim_path::ClaimPath;
use crate::config::sasl::external_logins::GROUPS_CLAIM;
use crate::security::Principal;

const MAX_GROUPS: usize = 1000;
/// For all names together. They are passed on with each request that goes to the controller.
const MAX_BYTES: usize = 30_000;

/// A login is refused for these, because leaving out a group could lift a denial.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupsError {
    #[error(
        "the claim of {GROUPS_CLAIM} is neither a text nor a list of texts, or has a control character"
    )]
    Type,
    #[error(
        "the token has more than {MAX_GROUPS} groups, or their names have more than {MAX_BYTES} bytes"
    )]
    TooMany,
    #[error(
        "the identity provider has left the groups out of the token, because the user has too many: let it send only the groups of this application"
    )]
    LeftOut,
}

#[derive(Clone, Debug)]
pub(in crate::security::sasl) struct GroupsClaim {
    name: String,
    /// Tried if there is no claim with the whole name.
    path: Option<ClaimPath>,
    delimiter: String,
}

impl GroupsClaim {
    pub(in crate::security::sasl) fn new(
        name: &str,
        delimiter: Option<&str>,
    ) -> Result<Self, String> {
        let path = ClaimPath::parse(name);
        if path.is_none() && (name.starts_with(['$', '@']) || name.contains(['[', '*'])) {
            return Err(format!(
                "{GROUPS_CLAIM} must be the name of a claim, or a path such as realm_access.roles"
            ));
        }
        Ok(Self {
            name: name.to_owned(),
            path,
            delimiter: delimiter.unwrap_or(",").to_owned(),
        })
    }

    pub(super) fn find<'a>(&self, claims: &'a Value) -> Option<&'a Value> {
        let found = claims
            .get(&self.name)
            .or_else(|| self.path.as_ref()?.find(claims));
        found.filter(|value| !value.is_null())
    }

    /// `user` with the groups in these claims.
    pub(super) fn member(&self, user: Principal, claims: &Value) -> Result<Principal, GroupsError> {
        let names: BTreeSet<_> = match self.find(claims) {
            None if self.is_left_out(claims) => return Err(GroupsError::LeftOut),
            None => return Ok(user),
            Some(Value::String(text)) => text
                .split(&self.delimiter)
                .map(|it| it.trim().to_owned())
                .collect(),
            Some(Value::Array(items)) => items.iter().map(name).collect::<Result<_, _>>()?,
            Some(_) => return Err(GroupsError::Type),
        };
        let names = Vec::from_iter(names.into_iter().filter(|name| !name.is_empty()));
        let lines = names.join("\n");
        if names.iter().any(|name| name.contains(char::is_control)) {
            Err(GroupsError::Type)
        } else if names.len() > MAX_GROUPS || lines.len() > MAX_BYTES {
            Err(GroupsError::TooMany)
        } else if names.is_empty() {
            Ok(user)
        } else {
            Ok(user.with_groups(&lines))
        }
    }

    /// Microsoft Entra sends a link or a flag in place of a long list.
    fn is_left_out(&self, claims: &Value) -> bool {
        let has_flag = claims["hasgroups"] == true || claims["hasgroups"] == "true";
        has_flag || self.find(&claims["_claim_names"]).is_some()
    }
}

fn name(item: &Value) -> Result<String, GroupsError> {
    match item {
        Value::String(text) => Ok(text.clone()),
        Value::Number(id) => Ok(id.to_string()),
        _ => Err(GroupsError::Type),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn groups(claim: &str, claims: &Value) -> Result<String, GroupsError> {
        let member = GroupsClaim::new(claim, None)
            .unwrap()
            .member(Principal::user("a"), claims)?;
        Ok(Vec::from_iter(member.groups()).join("|"))
    }

    #[test]
    fn names_are_kept_as_they_are() {
        for (claim, claims, expected) in [
            (
                "groups",
                json!({"groups": ["/it/admins", "cn=a,ou=b", 7, "", "/it/admins"]}),
                "/it/admins|7|cn=a,ou=b",
            ),
            ("groups", json!({"groups": "b, a"}), "a|b"),
            ("groups", json!({"groups": null}), ""),
            ("realm.roles", json!({"realm": {"roles": ["a"]}}), "a"),
            (
                "https://a.example/groups",
                json!({"https://a.example/groups": ["a"]}),
                "a",
            ),
        ] {
            assert_eq!(groups(claim, &claims).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn no_group_is_ever_dropped() {
        let numbered = |count| json!({"groups": Vec::from_iter(0..count)});
        assert!(groups("groups", &numbered(MAX_GROUPS)).is_ok());
        for (claims, error) in [
            (numbered(MAX_GROUPS + 1), GroupsError::TooMany),
            (
                json!({"groups": ["x".repeat(MAX_BYTES + 1)]}),
                GroupsError::TooMany,
            ),
            (json!({"groups": ["a\nadmins"]}), GroupsError::Type),
            (json!({"groups": [{"name": "a"}]}), GroupsError::Type),
            (json!({"groups": {"a": true}}), GroupsError::Type),
            (
                json!({"_claim_names": {"groups": "src1"}}),
                GroupsError::LeftOut,
            ),
            (json!({"hasgroups": true}), GroupsError::LeftOut),
        ] {
            assert_eq!(groups("groups", &claims), Err(error));
        }
    }
}
