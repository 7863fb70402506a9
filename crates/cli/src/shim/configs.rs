//! `kafka-configs --alter`, for the configs of a topic and the SCRAM passwords of a user.

use std::ffi::OsString;

use clap::{Args, ValueEnum};
use ottla_security::sasl::scram::credential::{DEFAULT_ITERATIONS, MAX_ITERATIONS, salt_with};

use super::{Servers, parse};
use crate::exit::Exit;
use crate::user;
use crate::user::Mechanism;

#[derive(Args, Debug)]
struct ConfigsArgs {
    #[command(flatten)]
    servers: Servers,
    #[arg(long, required = true)]
    alter: bool,
    #[arg(long, requires = "entity_name", value_parser = ["topics", "users"])]
    entity_type: Vec<String>,
    #[arg(long, requires = "entity_type")]
    entity_name: Vec<String>,
    #[arg(long)]
    topic: Option<String>,
    #[arg(long)]
    user: Option<String>,
    #[arg(long, required_unless_present = "delete_config")]
    add_config: Vec<String>,
    #[arg(long, value_delimiter = ',')]
    delete_config: Vec<String>,
}

pub(super) fn run(arguments: &[OsString]) -> Result<Exit, String> {
    let args: ConfigsArgs = parse(arguments)?;
    let added = args.add_config.iter().map(|list| pairs(list));
    let added = added.collect::<Result<Vec<_>, _>>()?.concat();
    let named = (&args.entity_type[..], &args.entity_name[..]);
    let (is_topic, name) = match (named, &args.topic, &args.user) {
        (([kind], [name]), None, None) => (kind == "topics", name),
        (([], []), Some(topic), None) => (true, topic),
        (([], []), None, Some(user)) => (false, user),
        _ => return Err("name one topic or one user".to_owned()),
    };
    if is_topic {
        let added = (added.iter()).map(|(key, value)| format!("--config={key}={value}"));
        let deleted = (args.delete_config.iter()).map(|key| format!("--delete-config={key}"));
        // Kafka's tool has no way to confirm a shorter retention.
        let words = added
            .chain(deleted)
            .chain(["--yes", "--", name].map(str::to_owned));
        return args.servers.run_ottla("topic alter", words.collect());
    }
    if !args.delete_config.is_empty() {
        return Err("--delete-config is not supported for users".to_owned());
    }
    let passwords = added.iter().map(|(key, value)| password(key, value));
    let passwords = passwords.collect::<Result<Vec<_>, _>>()?;
    args.servers.run(async |client| {
        for (mechanism, password, iterations) in passwords {
            let salted = salt_with(mechanism as i8, password, iterations);
            user::set_credential(&client, name, mechanism, salted).await?;
        }
        Ok(Exit::Success)
    })
}

/// The keys and values of `a=1,b=[2,3]`.
fn pairs(mut list: &str) -> Result<Vec<(&str, &str)>, String> {
    let malformed = "--add-config must be KEY=VALUE,KEY=[VALUE,VALUE]";
    let mut pairs = Vec::new();
    while !list.trim().is_empty() {
        let (key, rest) = list.split_once('=').ok_or(malformed)?;
        let (value, rest) = match rest.trim_start().strip_prefix('[') {
            Some(rest) => rest.split_once(']').ok_or(malformed)?,
            None => rest.split_at(rest.find(',').unwrap_or(rest.len())),
        };
        pairs.push((key.trim(), value.trim()));
        list = match rest.trim() {
            "" => "",
            rest => rest.strip_prefix(',').ok_or(malformed)?,
        };
    }
    Ok(pairs)
}

/// The mechanism, the password and the iterations of `SCRAM-SHA-256=[iterations=8192,password=SECRET]`.
fn password<'a>(key: &str, value: &'a str) -> Result<(Mechanism, &'a str, i32), String> {
    let mechanism = Mechanism::from_str(key, false)
        .map_err(|_| format!("{key} is not supported: a user can only get SCRAM passwords"))?;
    let range = DEFAULT_ITERATIONS..=MAX_ITERATIONS;
    let malformed = || format!("write {key}=[iterations=N,password=...], with N in {range:?}");
    let (iterations, value) = match value.strip_prefix("iterations=") {
        Some(rest) => {
            let (number, rest) = rest.split_once(',').ok_or_else(malformed)?;
            let number = number.parse().ok().filter(|number| range.contains(number));
            (number.ok_or_else(malformed)?, rest)
        }
        None => (DEFAULT_ITERATIONS, value),
    };
    let password = value.strip_prefix("password=").filter(|it| !it.is_empty());
    Ok((mechanism, password.ok_or_else(malformed)?, iterations))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_keep_a_list_together() {
        let expected = vec![("a", "1"), ("b", "2,3"), ("c", "")];
        assert_eq!(pairs("a=1, b=[2,3],c="), Ok(expected));
        for malformed in ["a", "a=[1", "a=[1]b=2"] {
            assert!(pairs(malformed).is_err(), "{malformed}");
        }
    }

    #[test]
    fn too_few_iterations_are_refused_without_showing_the_password() {
        let found = password("SCRAM-SHA-256", "iterations=8192,password=a,b");
        assert_eq!(found, Ok((Mechanism::ScramSha256, "a,b", 8192)));
        let refused = password("SCRAM-SHA-512", "iterations=10,password=secret");
        assert!(!refused.unwrap_err().contains("secret"));
    }
}
