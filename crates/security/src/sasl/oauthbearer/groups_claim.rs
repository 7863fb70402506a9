//! The groups in a token, which ACLs for `Group:NAME` match.
//!
//! A text can be read in several ways: `a b` is one group or two, and so is `cn=a,ou=b`. Only the reading with the
//! configured delimiter allows anything, but denials match the names of all readings.

use std::collections::BTreeSet;

use ottla_config::sasl::claim_path::ClaimPath;
use ottla_config::sasl::external_logins::{GROUPS_CLAIM, GROUPS_CLAIM_REQUIRED, GroupsClaimConfig};
use serde_json::Value;

use crate::Principal;
use crate::principal::{ALL_DENIALS, DENIALS_ONLY};

const MAX_GROUPS: usize = 1000;
/// For all names together. They are passed on with each request that goes to the controller.
const MAX_BYTES: usize = 30_000;
/// A longer part of a text is a list that another delimiter splits.
const MAX_ALIAS_BYTES: usize = 1000;
/// What providers put between the names in a text.
const DELIMITERS: [char; 4] = [',', ';', '|', ' '];
/// What can surround a name, also if a list was turned into a text.
const PADDING: [char; 5] = [' ', '[', ']', '"', '\''];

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
    #[error(
        "the token lacks the claim of {GROUPS_CLAIM}, and {GROUPS_CLAIM_REQUIRED} is set: the client may have to ask for a scope"
    )]
    Missing,
}

#[derive(Clone, Debug)]
pub(in crate::sasl) struct GroupsClaim {
    name: String,
    /// Tried if there is no claim with the whole name.
    path: Option<ClaimPath>,
    delimiter: String,
    required_except_of: Option<BTreeSet<String>>,
}

impl GroupsClaim {
    pub(in crate::sasl) fn new(
        config: &GroupsClaimConfig,
        delimiter: Option<&str>,
    ) -> Result<Self, String> {
        let name = config.name.as_str();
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
            required_except_of: config.required_except_of.clone(),
        })
    }

    fn find<'a>(&self, claims: &'a Value) -> Option<&'a Value> {
        let found = claims
            .get(&self.name)
            .or_else(|| self.path.as_ref()?.find(claims));
        found.filter(|value| !value.is_null())
    }

    /// `user` with the groups in all these sets of claims.
    pub(super) fn member(
        &self,
        user: Principal,
        claims: &[Value],
    ) -> Result<Principal, GroupsError> {
        if claims.iter().any(|it| self.is_left_out(it)) {
            return Err(GroupsError::LeftOut);
        }
        let found = Vec::from_iter(claims.iter().filter_map(|it| self.find(it)));
        if found.is_empty() {
            let exempt = self.required_except_of.as_ref();
            if exempt.is_some_and(|users| !users.contains(user.name())) {
                return Err(GroupsError::Missing);
            }
            return Ok(user);
        }
        let mut names = BTreeSet::new();
        for claim in &found {
            match claim {
                Value::String(text) => {
                    names.extend(text.split(&self.delimiter).map(|it| it.trim().to_owned()));
                }
                Value::Array(items) => {
                    names.extend(items.iter().map(name).collect::<Result<Vec<_>, _>>()?);
                }
                _ => return Err(GroupsError::Type),
            }
        }
        names.remove("");
        let lines = Vec::from_iter(names.iter().map(String::as_str)).join("\n");
        if names.iter().any(|name| name.contains(char::is_control)) {
            return Err(GroupsError::Type);
        }
        if names.len() > MAX_GROUPS || lines.len() > MAX_BYTES {
            return Err(GroupsError::TooMany);
        }
        let aliases = aliases(&found, &names).into_iter();
        let aliases = String::from_iter(aliases.flat_map(|it| ["\n", DENIALS_ONLY, it]));
        if lines.len() + aliases.len() > MAX_BYTES {
            return Ok(user.with_groups(&format!("{ALL_DENIALS}\n{lines}")));
        }
        Ok(user.with_groups((lines + &aliases).trim_start_matches('\n')))
    }

    /// Microsoft Entra sends a flag in place of a long list, or a link as in OpenID Connect's distributed claims.
    fn is_left_out(&self, claims: &Value) -> bool {
        let is_within =
            |top: &str| self.name == top || self.path.as_ref().is_some_and(|it| it.is_within(top));
        let has_flag = claims["hasgroups"] == true || claims["hasgroups"] == "true";
        let links = &claims["_claim_names"];
        let mut linked = links.as_object().into_iter().flat_map(|it| it.keys());
        (has_flag && (is_within("groups") || self.find(claims).is_none()))
            || self.find(links).is_some()
            || linked.any(|top| is_within(top))
    }
}

/// What else than these `names` the provider may have meant by `claims`.
fn aliases<'a>(claims: &[&'a Value], names: &'a BTreeSet<String>) -> BTreeSet<&'a str> {
    let texts = claims.iter().filter_map(|claim| claim.as_str());
    let parts = texts.flat_map(|text| DELIMITERS.into_iter().flat_map(move |it| text.split(it)));
    let all = parts.chain(names.iter().map(String::as_str));
    let all = all.map(|it| it.trim_matches(PADDING));
    let is_name =
        |it: &&str| (1..=MAX_ALIAS_BYTES).contains(&it.len()) && !it.contains(char::is_control);
    all.filter(is_name)
        .filter(|it| !names.contains(*it))
        .collect()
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
    use ottla_protocol::testing::{Random, seeds};
    use serde_json::json;

    use super::*;

    fn member(claim: &str, claims: &Value) -> Result<Principal, GroupsError> {
        let config = GroupsClaimConfig {
            name: claim.to_owned(),
            required_except_of: None,
        };
        let claim = GroupsClaim::new(&config, None).unwrap();
        claim.member(Principal::user("a"), std::slice::from_ref(claims))
    }

    fn is_denied(member: &Principal, group: &str) -> bool {
        let mut names = member.groups().chain(member.denied_aliases());
        member.has_all_denials() || names.any(|it| it == group)
    }

    fn groups(claim: &str, claims: &Value) -> Result<String, GroupsError> {
        let member = member(claim, claims)?;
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
    fn the_userinfo_adds_to_the_groups_of_the_token() {
        let config = GroupsClaimConfig {
            name: "groups".to_owned(),
            required_except_of: None,
        };
        let claim = GroupsClaim::new(&config, None).unwrap();
        for of_token in [json!({}), json!({"groups": []}), json!({"groups": ["eng"]})] {
            let claims = [of_token, json!({"groups": "eng;ext"})];
            let member = claim.member(Principal::user("a"), &claims).unwrap();
            assert!(is_denied(&member, "ext"), "{claims:?}");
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
            (
                json!({"hasgroups": true, "groups": []}),
                GroupsError::LeftOut,
            ),
            (
                json!({"_claim_names": {"groups": "src1"}, "groups": ["a"]}),
                GroupsError::LeftOut,
            ),
        ] {
            assert_eq!(groups("groups", &claims), Err(error));
        }
        let linked = json!({"_claim_names": {"realm": "src1"}});
        assert_eq!(groups("realm.roles", &linked), Err(GroupsError::LeftOut));
        let of_roles =
            json!({"hasgroups": true, "_claim_names": {"groups": "src1"}, "roles": ["a"]});
        assert_eq!(groups("roles", &of_roles).as_deref(), Ok("a"));
    }

    #[test]
    fn an_empty_claim_is_not_a_missing_one() {
        let config = GroupsClaimConfig {
            name: "realm.roles".to_owned(),
            required_except_of: Some(BTreeSet::from(["admin".to_owned()])),
        };
        let required = GroupsClaim::new(&config, None).unwrap();
        for (claims, is_known) in [
            (json!({"realm": {"roles": []}}), true),
            (json!({"realm": {"roles": ""}}), true),
            (json!({"realm": {"roles": null}}), false),
            (json!({"realm": "roles"}), false),
            (json!({}), false),
        ] {
            let optional = member("realm.roles", &claims).unwrap();
            assert_eq!(optional.group_lines().is_some(), is_known, "{claims}");
            assert!(!optional.has_groups());
            let error = required
                .member(Principal::user("a"), std::slice::from_ref(&claims))
                .err();
            assert_eq!(error, (!is_known).then_some(GroupsError::Missing));
            assert!(required.member(Principal::user("admin"), &[claims]).is_ok());
        }
    }

    #[test]
    fn a_denial_matches_parent_groups_and_distinguished_names() {
        for (claim, group, expected) in [
            (json!(["/ext/acme"]), "/ext", true),
            (json!(["/ext/acme"]), "ext", true),
            (json!(["/ext/äcme/ü"]), "/ext/äcme", true),
            (json!("/eng /ext/acme"), "/ext", true),
            (json!("cn=ext,ou=b"), "cn=ext,ou=b", true),
            (json!("cn=a,ou=b;cn=ext,ou=b"), "cn=ext,ou=b", true),
            (json!([" ext"]), "ext", true),
            (json!(["/extra"]), "/ext", false),
            (json!(["/ext"]), "/ext/acme", false),
            (json!(["/it/ext"]), "ext", false),
            (json!(["Domain Users"]), "Users", false),
        ] {
            let member = member("groups", &json!({"groups": claim})).unwrap();
            assert_eq!(is_denied(&member, group), expected, "{claim} {group}");
            assert!(member.groups().all(|it| it != group), "{claim} {group}");
        }
    }

    #[test]
    fn a_denial_holds_whatever_delimits_a_text() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let count = 1 + random.below(900);
            let padding = "x".repeat(random.below(20) as usize);
            let names = Vec::from_iter((0..count).map(|number| format!("{padding}g{number}")));
            let denied = &names[random.below(count) as usize];
            let mut texts = Vec::from([",", ", ", ";", "; ", "|", " "].map(|it| names.join(it)));
            texts.extend([json!(names).to_string(), format!("[{}]", names.join(", "))]);
            for text in texts {
                let member = member("groups", &json!({"groups": text})).unwrap();
                assert!(is_denied(&member, denied), "seed {seed}");
                assert!(
                    is_denied(&member.with_denials_only(), denied),
                    "seed {seed}"
                );
                assert!(
                    member.group_lines().unwrap().len() <= MAX_BYTES + 2,
                    "seed {seed}"
                );
                let is_listed = |group| text.split(',').any(|it| it.trim() == group);
                assert!(member.groups().take(5).all(is_listed), "seed {seed}");
            }
        }
    }
}
