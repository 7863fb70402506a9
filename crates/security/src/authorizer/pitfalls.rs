//! Parts of an ACL that are valid, but can never match what was probably meant.

use ottla_config::topic_name;
use ottla_metadata::image::acls::{HostPattern, PREFIXED, WILDCARD};
use ottla_metadata::record::AccessControlEntryRecord;

use super::ResourceType;

/// What an ACL is matched by. The numbers are Kafka's codes.
#[derive(Clone, Copy, Debug)]
pub struct AclParts<'a> {
    /// Resource type.
    pub resource_type: i8,
    /// Resource name or prefix.
    pub resource_name: &'a str,
    /// Pattern type.
    pub pattern_type: i8,
    /// Principal, as `type:name`.
    pub principal: &'a str,
    /// Host.
    pub host: &'a str,
}

impl<'a> From<&'a AccessControlEntryRecord> for AclParts<'a> {
    fn from(acl: &'a AccessControlEntryRecord) -> Self {
        Self {
            resource_type: acl.resource_type,
            resource_name: &acl.resource_name,
            pattern_type: acl.pattern_type,
            principal: &acl.principal,
            host: &acl.host,
        }
    }
}

impl AclParts<'_> {
    /// One sentence for each of the principal, the resource and the host that will not match as meant.
    pub fn pitfalls(self) -> impl Iterator<Item = String> {
        let principal =
            saved_name_warning(self.principal).or_else(|| principal_warning(self.principal));
        let parts = [principal, self.resource_warning(), host_warning(self.host)];
        parts.into_iter().flatten()
    }

    fn resource_warning(self) -> Option<String> {
        let name = self.resource_name;
        let of_type = || match self.resource_type {
            kind if kind == ResourceType::Topic as i8 => topic_warning(name),
            kind if kind == ResourceType::User as i8 => principal_warning(name),
            _ => None,
        };
        saved_name_warning(name)
            .or_else(|| name_warning(name, self.pattern_type == PREFIXED))
            .or_else(of_type)
    }
}

/// A name that was read from a file, with what an editor has added.
fn saved_name_warning(name: &str) -> Option<String> {
    name.contains(['\u{feff}', '\r']).then(|| {
        format!(
            "{name} has a byte-order mark or a carriage return, which counts as a part of the name"
        )
    })
}

fn principal_warning(principal: &str) -> Option<String> {
    let (kind, name) = principal.split_once(':')?;
    let mut kinds = ["User", "Group"].into_iter();
    let known = kinds.find(|known| kind.trim().eq_ignore_ascii_case(known));
    let meant = format!("{}:{}", known.unwrap_or(kind), name.trim());
    if known.is_some() && principal != meant {
        Some(format!(
            "\"{principal}\" matches no client, as case and spaces count: write {meant}"
        ))
    } else if kind == "Group" && name.contains('*') {
        Some(format!(
            "{principal} matches only this very name: groups have no wildcard"
        ))
    } else if known.is_none() {
        Some(format!(
            "{principal} matches no client, unless the brokers have a principal builder for the type {kind}: \
             clients are of the type User"
        ))
    } else if name.is_empty() {
        Some(format!("{principal} matches no client, as it has no name"))
    } else if name.contains([',', ';']) && !name.contains('=') {
        Some(format!(
            "{principal} matches only this very name: each principal needs an ACL of its own"
        ))
    } else {
        (name != "*" && name.contains('*')).then(|| {
            format!("{principal} matches only this very name: * is a wildcard only by itself")
        })
    }
}

fn name_warning(name: &str, is_prefix: bool) -> Option<String> {
    let (start, _) = name.split_once('*')?;
    match (name, start) {
        ("*", _) if !is_prefix => None,
        ("*", _) => Some(
            "* with --prefix matches only names that begin with a star: leave out --prefix".into(),
        ),
        (_, "") => Some(format!(
            "the * in {name} is no wildcard: ACLs match whole names or their beginnings"
        )),
        _ => Some(format!(
            "the * in {name} is no wildcard: for names that begin with {start}, write {start} with --prefix"
        )),
    }
}

fn topic_warning(name: &str) -> Option<String> {
    let error = topic_name::validate(name).err().filter(|_| name != "*")?;
    Some(format!("no topic can match. {error}"))
}

fn host_warning(host: &str) -> Option<String> {
    match HostPattern::parse(host) {
        None => Some(format!(
            "{host} matches no client: hosts are addresses such as 10.1.2.3, or networks such as 10.1.0.0/16"
        )),
        Some(HostPattern::Address(address)) if address.is_unspecified() => Some(format!(
            "{host} matches no client: for all hosts, write {WILDCARD}"
        )),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::image::acls::LITERAL;

    fn pitfalls(principal: &str, topic: &str, host: &str, prefix: bool) -> Vec<String> {
        let acl = AclParts {
            resource_type: ResourceType::Topic as i8,
            resource_name: topic,
            pattern_type: if prefix { PREFIXED } else { LITERAL },
            principal,
            host,
        };
        acl.pitfalls().collect()
    }

    #[test]
    fn usual_acls_get_no_warning() {
        for (principal, topic, host, prefix) in [
            ("User:bob", "logs", "*", false),
            ("User:*", "*", "10.1.2.3", false),
            ("User:CN=bob, OU=x", "logs-", "10.1.0.0/16", true),
            ("Group:ops", "a.b_c", "::1", false),
        ] {
            assert_eq!(pitfalls(principal, topic, host, prefix), [""; 0]);
        }
    }

    #[test]
    fn each_pitfall_is_named_with_its_remedy() {
        for (principal, topic, host, prefix, expected) in [
            ("user:bob", "t", "*", false, "write User:bob"),
            ("User: bob", "t", "*", false, "write User:bob"),
            ("User:\u{feff}bob", "t", "*", false, "byte-order mark"),
            ("Role:ops", "t", "*", false, "of the type User"),
            ("group:ops", "t", "*", false, "write Group:ops"),
            ("Group:*", "t", "*", false, "no wildcard"),
            ("User:", "t", "*", false, "no name"),
            ("User:ann,bob", "t", "*", false, "an ACL of its own"),
            ("User:bob", "t", "0.0.0.0", false, "for all hosts"),
            ("User:app-*", "t", "*", false, "only by itself"),
            (
                "User:bob",
                "logs-*",
                "*",
                false,
                "write logs- with --prefix",
            ),
            ("User:bob", "logs-*", "*", true, "write logs- with --prefix"),
            ("User:bob", "*-logs", "*", false, "their beginnings"),
            ("User:bob", "*", "*", true, "leave out --prefix"),
            ("User:bob", "a,b", "*", false, "no topic can match"),
            (
                "User:bob",
                "t",
                "app.example.com",
                false,
                "hosts are addresses",
            ),
            ("User:bob", "t", "10.1.*", false, "hosts are addresses"),
        ] {
            let found = pitfalls(principal, topic, host, prefix);
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }
}
