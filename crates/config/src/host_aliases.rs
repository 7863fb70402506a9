//! Second names for the hosts of a cluster, whose addresses never change.
//!
//! A pod of Kubernetes gets a new address at each start, and DNS servers go on telling the old one for half a minute. A
//! Service for each pod has a fixed address, but its name is in no certificate and in no stored list of voters. So the
//! nodes keep their names, and `OTTLA_HOST_ALIASES` tells where to connect for each: `NAME=ALIAS,NAME=ALIAS`. With
//! `OTTLA_ADVERTISE_ALIASES=true` a broker also advertises its alias in place of its name.
//!
//! These are variables and not keys, so that one pod template fits images of releases that do not know them.

use std::sync::LazyLock;

use super::input::{Input, Settings};
use super::value::Value;

const ALIASES: &str = "OTTLA_HOST_ALIASES";
const ADVERTISE: &str = "OTTLA_ADVERTISE_ALIASES";

/// The alias of `host` for the connections of this process.
pub fn alias_of(host: &str) -> Option<&'static str> {
    static LIST: LazyLock<String> = LazyLock::new(|| std::env::var(ALIASES).unwrap_or_default());
    find(&LIST, host)
}

fn find<'a>(list: &'a str, host: &str) -> Option<&'a str> {
    let mut pairs = list.split(',').filter_map(|pair| pair.split_once('='));
    let (_, alias) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(host))?;
    Some(alias.trim()).filter(|alias| !alias.is_empty())
}

/// Replaces the hosts in `advertised.listeners` by their aliases, if that is asked for.
pub(super) fn advertise(input: &Input<'_>, settings: &mut Settings) {
    if input.variable(ADVERTISE).as_deref() != Some("true") {
        return;
    }
    let list = input.variable(ALIASES).unwrap_or_default();
    let aliased = |entry: &str| {
        let (name, address) = entry.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some(format!("{name}://{}:{port}", find(&list, host)?))
    };
    let advertised = settings.get_mut("advertised.listeners");
    if let Some(Value::List(entries)) = advertised.map(|it| &mut it.value) {
        for entry in entries {
            if let Some(aliased) = aliased(entry) {
                *entry = aliased;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::loaded;
    use super::*;

    #[test]
    fn only_whole_names_have_aliases() {
        let list = "a.pods=a, B.pods = b,c.pods=,stray";
        let found = ["a.pods", "b.pods", "c.pods", "a", "stray"].map(|host| find(list, host));
        assert_eq!(found, [Some("a"), Some("b"), None, None, None]);
    }

    #[test]
    fn aliases_are_advertised_only_on_request() {
        let advertised = |more: &str| {
            let lines = format!(
                "OTTLA_HOST_ALIASES=a.pods=a
                 listener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT
                 advertised.listeners=IN://a.pods:1,OUT://example:2
                 {more}"
            );
            let config = loaded(&lines, &[]).unwrap().config;
            config.get("advertised.listeners").unwrap()
        };
        assert_eq!(advertised(""), "IN://a.pods:1,OUT://example:2");
        assert_eq!(
            advertised("OTTLA_ADVERTISE_ALIASES=true"),
            "IN://a:1,OUT://example:2"
        );
    }
}
