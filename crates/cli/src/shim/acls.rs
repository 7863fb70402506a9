//! `kafka-acls --add`.

use std::ffi::OsString;

use clap::Args;
use ottla_security::authorizer::ResourceType;

use super::{Servers, parse};
use crate::acl::has_operation;
use crate::exit::Exit;

#[derive(Args, Debug)]
struct AclsArgs {
    #[command(flatten)]
    servers: Servers,
    #[arg(long, required = true)]
    add: bool,
    #[arg(long, required_unless_present = "deny_principal", value_parser = principal)]
    allow_principal: Vec<String>,
    #[arg(long, value_parser = principal, conflicts_with_all = ["allow_principal", "allow_host", "producer", "consumer"])]
    deny_principal: Vec<String>,
    #[arg(long)]
    allow_host: Vec<String>,
    #[arg(long, conflicts_with = "allow_principal")]
    deny_host: Vec<String>,
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<String>,
    #[arg(long, requires = "topic")]
    producer: bool,
    #[arg(long, requires_all = ["topic", "group"])]
    consumer: bool,
    #[arg(long)]
    topic: Vec<String>,
    #[arg(long)]
    group: Vec<String>,
    #[arg(long)]
    transactional_id: Vec<String>,
    #[arg(long, requires = "producer")]
    idempotent: bool,
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    cluster: bool,
    #[arg(long, ignore_case = true, default_value = "literal", value_parser = ["literal", "prefixed"])]
    resource_pattern_type: String,
    /// Kafka's tool asks only before it removes ACLs.
    #[arg(long)]
    force: bool,
}

pub(super) fn run(arguments: &[OsString]) -> Result<Exit, String> {
    let args: AclsArgs = parse(arguments)?;
    for command in commands(&args)? {
        match args.servers.run_ottla("acl add", command)? {
            Exit::Success => {}
            failure => return Ok(failure),
        }
    }
    Ok(Exit::Success)
}

fn flags(name: &str, values: &[String]) -> Vec<String> {
    let flag = |value: &String| format!("--{name}={}", value.trim());
    values.iter().map(flag).collect()
}

fn principal(text: &str) -> Result<String, &'static str> {
    match text.contains(':') {
        true => Ok(text.to_owned()),
        false => Err("a principal is written as User:NAME"),
    }
}

/// A kind of resource with the operations that `AclCommand` gives a producer and a consumer.
struct Kind {
    producer: &'static str,
    consumer: &'static str,
    resource_type: ResourceType,
}

const TOPIC: Kind = Kind {
    producer: "write describe create",
    consumer: "read describe",
    resource_type: ResourceType::Topic,
};
const GROUP: Kind = Kind {
    producer: "",
    consumer: "read",
    resource_type: ResourceType::Group,
};
const TRANSACTIONAL_ID: Kind = Kind {
    producer: "write describe",
    consumer: "",
    resource_type: ResourceType::TransactionalId,
};
const CLUSTER: Kind = Kind {
    producer: "idempotentwrite",
    consumer: "",
    resource_type: ResourceType::Cluster,
};

impl Kind {
    /// The operations that `args` asks for on such a resource, separated by commas.
    fn operations(&self, args: &AclsArgs) -> Option<String> {
        let roles = [
            (args.producer, self.producer),
            (args.consumer, self.consumer),
        ];
        let of_roles = roles.into_iter().filter(|(has_role, _)| *has_role);
        let of_roles = of_roles.flat_map(|(_, all)| all.split_whitespace().map(str::to_owned));
        let named = (args.operation.iter()).map(|it| it.trim().replace('_', "").to_lowercase());
        let mut wanted: Vec<_> = of_roles.chain(named).collect();
        if wanted.is_empty() && !args.producer && !args.consumer {
            wanted.push("all".to_owned());
        }
        let is_accepted = |name: &String| has_operation(self.resource_type as i8, name);
        (!wanted.is_empty() && wanted.iter().all(is_accepted)).then(|| wanted.join(","))
    }
}

/// The arguments of `ottla acl add` for each kind of resource.
fn commands(args: &AclsArgs) -> Result<Vec<Vec<String>>, String> {
    let prefixed = args.resource_pattern_type.eq_ignore_ascii_case("prefixed");
    if prefixed && args.cluster {
        return Err("--cluster does not go with a prefixed pattern".to_owned());
    }
    let with_pattern = |mut resources: Vec<String>| {
        resources.extend((prefixed && !resources.is_empty()).then(|| "--prefix".to_owned()));
        resources
    };
    let cluster = (args.cluster || args.idempotent).then(|| "--cluster".to_owned());
    let ids = flags("transactional-id", &args.transactional_id);
    let kinds = [
        (with_pattern(flags("topic", &args.topic)), TOPIC),
        (with_pattern(flags("group", &args.group)), GROUP),
        (with_pattern(ids), TRANSACTIONAL_ID),
        (Vec::from_iter(cluster), CLUSTER),
    ];
    let mut whom = [
        flags("principal", &args.allow_principal),
        flags("principal", &args.deny_principal),
        flags("host", &args.allow_host),
        flags("host", &args.deny_host),
    ]
    .concat();
    whom.extend((!args.deny_principal.is_empty()).then(|| "--deny".to_owned()));
    let named = kinds.into_iter().filter(|(names, _)| !names.is_empty());
    let command = |(names, kind): (Vec<String>, Kind)| match kind.operations(args) {
        Some(operations) => Ok([whom.clone(), names, flags("operation", &[operations])].concat()),
        None => Err(format!(
            "{} does not go with this role or operation",
            names[0]
        )),
    };
    let commands = named.map(command).collect::<Result<Vec<_>, _>>()?;
    match commands.is_empty() {
        true => Err("name a resource, such as --topic".to_owned()),
        false => Ok(commands),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> Result<String, String> {
        let line = format!("--bootstrap-server unused:0 --add {line}");
        let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
        let commands = commands(&parse(&arguments)?)?;
        let commands: Vec<_> = commands.iter().map(|words| words.join(" ")).collect();
        Ok(commands.join("; "))
    }

    #[test]
    fn each_resource_gets_the_operations_that_kafka_gives_it() {
        assert_eq!(
            translated("--allow-principal User:a --consumer --topic t --group g").unwrap(),
            "--principal=User:a --topic=t --operation=read,describe; --principal=User:a --group=g --operation=read"
        );
        assert_eq!(
            translated("--deny-principal User:a --topic t --resource-pattern-type PREFIXED")
                .unwrap(),
            "--principal=User:a --deny --topic=t --prefix --operation=all"
        );
    }

    #[test]
    fn what_could_allow_more_than_was_asked_is_refused() {
        for line in [
            "--allow-principal User:a --deny-principal User:b --topic t",
            "--allow-principal User:a --deny-host 192.0.2.1 --topic t",
            "--allow-principal User:a --producer --topic t --group g",
            "--allow-principal User:a --operation Read",
            "--allow-principal * --topic t",
            "--allow-principal User:a --group g --operation Write",
            "--allow-principal User:a --topic t --operation Read,Write",
            "--allow-principal User:a --topic t --cluster --resource-pattern-type prefixed",
            "--allow-principal User:a --topic t --resource-pattern-type literal --resource-pattern-type prefixed",
        ] {
            assert!(translated(line).is_err(), "{line}");
        }
    }
}
