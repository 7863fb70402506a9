//! Parts of an ACL that are valid, but can never match what was probably meant.

use super::{RuleArgs, principal};
use crate::cli::printable::printable;
use crate::config::sasl::external_logins::GROUPS_CLAIM;
use crate::metadata::image::acls::HostPattern;
use crate::metadata::topic_name;

/// One sentence for each principal, resource and host of `rule` that will not match as meant.
pub(super) fn of(rule: &RuleArgs) -> Vec<String> {
    let principals = rule.principals.iter().chain(&rule.users);
    let principals = principals.filter_map(|name| of_principal(&principal(name)));
    let topics = rule.topics.iter();
    let topics = topics.filter_map(|name| of_name(name, rule.prefix).or_else(|| of_topic(name)));
    let others = rule.groups.iter().chain(&rule.transactional_ids);
    let others = others.filter_map(|name| of_name(name, rule.prefix));
    let hosts = rule.hosts.iter().filter_map(|host| of_host(host));
    let names = [
        &rule.principals,
        &rule.users,
        &rule.groups,
        &rule.transactional_ids,
    ];
    let saved = names
        .into_iter()
        .flatten()
        .filter_map(|name| of_saved(name));
    let all = saved
        .chain(principals)
        .chain(topics)
        .chain(others)
        .chain(hosts);
    all.map(|text| printable(&text).into_owned()).collect()
}

/// A name that was read from a file, with what an editor has added.
fn of_saved(name: &str) -> Option<String> {
    name.contains(['\u{feff}', '\r']).then(|| {
        format!(
            "{name} has a byte-order mark or a carriage return, which counts as a part of the name"
        )
    })
}

fn of_principal(principal: &str) -> Option<String> {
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
    } else if kind == "Group" {
        Some(format!(
            "{principal} matches only clients whose token lists that group, and only if all nodes have {GROUPS_CLAIM}"
        ))
    } else if kind != "User" {
        Some(format!(
            "{principal} matches no client, unless the brokers have a principal builder for the type {kind}: \
             clients are of the type User"
        ))
    } else {
        (name != "*" && name.contains('*')).then(|| {
            format!("{principal} matches only this very name: * is a wildcard only by itself")
        })
    }
}

fn of_name(name: &str, is_prefix: bool) -> Option<String> {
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

fn of_topic(name: &str) -> Option<String> {
    let error = topic_name::validate(name).err().filter(|_| name != "*")?;
    Some(format!("no topic can match. {error}"))
}

fn of_host(host: &str) -> Option<String> {
    HostPattern::parse(host).is_none().then(|| {
        format!("{host} matches no client: hosts are addresses such as 10.1.2.3, or networks such as 10.1.0.0/16")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pitfalls(principal: &str, topic: &str, host: &str, prefix: bool) -> Vec<String> {
        of(&RuleArgs {
            principals: vec![principal.to_owned()],
            topics: vec![topic.to_owned()],
            hosts: vec![host.to_owned()],
            prefix,
            ..RuleArgs::default()
        })
    }

    #[test]
    fn usual_acls_get_no_warning() {
        for (principal, topic, host, prefix) in [
            ("bob", "logs", "*", false),
            ("User:*", "*", "10.1.2.3", false),
            ("User:CN=bob, OU=x", "logs-", "10.1.0.0/16", true),
            ("*", "a.b_c", "::1", false),
        ] {
            assert_eq!(pitfalls(principal, topic, host, prefix), [""; 0]);
        }
    }

    #[test]
    fn each_pitfall_is_named_with_its_remedy() {
        for (principal, topic, host, prefix, expected) in [
            ("user:bob", "t", "*", false, "write User:bob"),
            ("User: bob", "t", "*", false, "write User:bob"),
            ("\u{feff}bob", "t", "*", false, "byte-order mark"),
            ("Role:ops", "t", "*", false, "of the type User"),
            ("group:ops", "t", "*", false, "write Group:ops"),
            ("Group:*", "t", "*", false, "no wildcard"),
            ("app-*", "t", "*", false, "only by itself"),
            ("bob", "logs-*", "*", false, "write logs- with --prefix"),
            ("bob", "logs-*", "*", true, "write logs- with --prefix"),
            ("bob", "*-logs", "*", false, "their beginnings"),
            ("bob", "*", "*", true, "leave out --prefix"),
            ("bob", "a,b", "*", false, "no topic can match"),
            ("bob", "t", "app.example.com", false, "hosts are addresses"),
            ("bob", "t", "10.1.*", false, "hosts are addresses"),
        ] {
            let found = pitfalls(principal, topic, host, prefix);
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }
}
