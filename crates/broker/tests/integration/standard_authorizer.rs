//! Compares decisions, the rules behind them and the lines of the audit log with Apache Kafka's `StandardAuthorizer`.
//!
//! Ignored by default, because it needs Kafka's jars and Java:
//! `OTTLA_KAFKA_LIBS=<kafka>/libs cargo test --workspace --test integration standard_authorizer -- --ignored`.

use std::fmt::Write as _;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::Arc;

use ottla_config::SecuritySettings;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::image::acls::StandardAcl;
use ottla_metadata::record::AccessControlEntryRecord;
use ottla_protocol::testing::{Random, rounds, seed};
use ottla_security::{Authorizer, Operation, Principal, Resource, ResourceType, Subject};
use uuid::Uuid;

const SETS: u64 = 400;
const QUESTIONS: usize = 12;
const OPERATIONS: [Operation; 9] = [
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

fn random_name(random: &mut Random, longest: usize) -> String {
    let len = 1 + random.index(longest);
    (0..len).map(|_| random.one_of(&['a', 'b', '.'])).collect()
}

fn random_acl(random: &mut Random) -> AccessControlEntryRecord {
    let is_wildcard = random.below(5) == 0;
    AccessControlEntryRecord {
        id: Uuid::new_v4(),
        resource_type: random.one_of(&[2, 2, 2, 3]),
        pattern_type: if is_wildcard {
            3
        } else {
            random.one_of(&[3, 4])
        },
        resource_name: if is_wildcard {
            "*".into()
        } else {
            random_name(random, 3)
        },
        principal: random
            .one_of(&["User:alice", "User:bob", "User:*", "Group:alice"])
            .into(),
        host: random
            .one_of(&["*", "*", "10.0.0.1", "0:0:0:0:0:0:0:1"])
            .into(),
        operation: random.one_of(&[2, 3, 4, 5, 6, 7, 8, 10, 11, 12]),
        permission_type: random.one_of(&[2, 3, 3, 3]),
    }
}

#[test]
#[ignore = "needs OTTLA_KAFKA_LIBS, a directory with Apache Kafka's jars, and Java"]
fn decisions_are_those_of_standard_authorizer() {
    let mut random = Random(seed(7));
    let (mut commands, mut ours) = (String::new(), Vec::new());
    for _ in 0..rounds(SETS) {
        let settings = SecuritySettings {
            authorizer_class_name: "StandardAuthorizer".into(),
            super_users: Some("User:root; User:admin".into()),
            allow_everyone_if_no_acl_found: random.below(2) == 0,
            ..SecuritySettings::default()
        };
        let allows = settings.allow_everyone_if_no_acl_found;
        writeln!(commands, "new\tUser:root; User:admin\t{allows}").unwrap();
        let mut image = MetadataImage::default();
        for _ in 0..random.below(10) {
            let acl = random_acl(&mut random);
            if image.acls.contains(&StandardAcl::new(acl.clone())) {
                continue;
            }
            writeln!(
                commands,
                "acl\t{}\t{}\t{}\t{}\t{}\t{}\t{}",
                acl.resource_type,
                acl.resource_name,
                acl.pattern_type,
                acl.principal,
                acl.host,
                acl.operation,
                acl.permission_type
            )
            .unwrap();
            image.replay(&acl.into()).unwrap();
        }
        let authorizer = Authorizer::new(&settings, Arc::new(MetadataCache::new(Arc::new(image))));
        for _ in 0..QUESTIONS {
            let user = random.one_of(&["alice", "alice", "bob", "carol", "root"]);
            let host = random.one_of(&["10.0.0.1", "10.0.0.2", "0:0:0:0:0:0:0:1"]);
            let operation = random.one_of(&OPERATIONS);
            let name = random_name(&mut random, 4);
            let question = format!("{user}\t{host}\t{}\t2", operation as i8);
            writeln!(commands, "ask\t{question}\t{name}\ntype\t{question}").unwrap();
            // In Apache Kafka, no client is in a group.
            let principal = Principal::user(user).with_groups("");
            let subject = Subject {
                principal: &principal,
                host: host.parse().unwrap(),
            };
            let decision = authorizer.decide(subject, operation, Resource::Topic(&name));
            ours.push(decision.unwrap().audit_message("Fetch"));
            let by_type =
                authorizer.authorize_by_resource_type(subject, operation, ResourceType::Topic);
            ours.push(format!(
                "by type: {}",
                if by_type { "ALLOWED" } else { "DENIED" }
            ));
        }
    }
    let theirs = ask_kafka(&commands);
    assert_eq!(theirs.len(), ours.len());
    for (ours, theirs) in ours.iter().zip(&theirs) {
        assert_eq!(ours, theirs);
    }
}

/// What `Decisions.java` prints, with the jars on its class path.
fn ask_kafka(commands: &str) -> Vec<String> {
    let libs = std::env::var("OTTLA_KAFKA_LIBS").expect("OTTLA_KAFKA_LIBS names a directory");
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/integration/standard_authorizer/Decisions.java"
    );
    let mut java = Command::new("java")
        .args([
            "-Dorg.slf4j.simpleLogger.logFile=System.out",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            "-Dorg.slf4j.simpleLogger.log.kafka.authorizer.logger=debug",
            "-cp",
            &format!("{libs}/*"),
            source,
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = java.stdin.take().unwrap();
    let commands = commands.to_owned();
    let writer = std::thread::spawn(move || input.write_all(commands.as_bytes()));
    let output = java.wait_with_output().unwrap();
    writer.join().unwrap().unwrap();
    assert!(output.status.success());
    let text = String::from_utf8(output.stdout).unwrap();
    // `authorizeByResourceType` asks about a resource of this name first.
    let lines = text
        .lines()
        .filter(|line| !line.contains("Topic:LITERAL:hardcode"));
    lines
        .map(|line| {
            line.split_once(" - ")
                .map_or(line, |(_, message)| message)
                .to_owned()
        })
        .collect()
}
