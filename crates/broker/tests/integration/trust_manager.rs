//! Compares the certificates that we accept with those that Java's PKIX trust manager accepts. `Verdicts.java` makes
//! chains and truststores from a seed, and judges each as that of a client and of a server.
//!
//! Ignored by default, because it needs Java 17:
//! `cargo test --workspace --test integration trust_manager -- --ignored --nocapture`.
//! `OTTLA_ROUNDS` and `OTTLA_SEED` give a longer or another run.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_protocol::ids::Timestamp;
use ottla_protocol::testing::{rounds, seed};
use ottla_security::tls::{Reason, Refusal, TrustManager};
use rustls::pki_types::{CertificateDer, ServerName};

/// Java's verdict for a certificate that it accepts; otherwise it is the message of the exception.
const ACCEPTED: &str = "accepted";

/// What `docs/tls.md` lists as refused although Java accepts it, by the mark that the generator gives such a case.
fn mark_of(reason: &Reason) -> Option<&'static str> {
    match reason {
        Reason::WeakKey(_) | Reason::WeakSignature(_) => Some("weak"),
        Reason::DamagedExtension(_) => Some("damaged"),
        Reason::NameEscapesConstraints(_) => Some("constrained"),
        Reason::Ambiguous(_) => Some("crossed"),
        _ => None,
    }
}

fn certificates(field: &str) -> Vec<CertificateDer<'static>> {
    let decoded = field.split(',').map(|text| BASE64_STANDARD.decode(text));
    decoded.map(|der| der.unwrap().into()).collect()
}

/// How our verdict stands to that of Java; `None` if it must not.
fn outcome(ours: &Result<(), Refusal>, java: &str, marks: &str) -> Option<String> {
    match (ours, java == ACCEPTED) {
        (Ok(()), true) => Some("both accept".to_owned()),
        (Ok(()), false) => None,
        (Err(refusal), true) => {
            let mark = mark_of(&refusal.reason).filter(|mark| marks.contains(mark))?;
            Some(format!("only we refuse: {mark}"))
        }
        (Err(refusal), false) => {
            let reason = format!("{:?}", refusal.reason);
            let kind = reason.split(['(', ' ']).next().unwrap();
            Some(format!("both refuse: {kind}"))
        }
    }
}

#[test]
#[ignore = "needs Java 17"]
fn certificates_are_judged_as_by_java() {
    let (seed, count) = (seed(1).to_string(), rounds(1000).to_string());
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/integration/trust_manager/Verdicts.java"
    );
    let mut java = Command::new("java")
        .args(["-XX:+UseSerialGC", source, &seed, &count])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut outcomes, mut differences) = (BTreeMap::<String, usize>::new(), Vec::new());
    for line in BufReader::new(java.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        let fields: [&str; 8] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        let [
            number,
            marks,
            now,
            host,
            trusted,
            chain,
            as_client,
            as_server,
        ] = fields;
        let trust = TrustManager::new(&certificates(trusted)).unwrap();
        let (chain, now) = (certificates(chain), Timestamp(now.parse().unwrap()));
        let name = (!host.is_empty()).then(|| ServerName::try_from(host).unwrap());
        for (role, ours, theirs) in [
            ("client", trust.check_client(&chain, now), as_client),
            (
                "server",
                trust.check_server(&chain, name.as_ref(), now),
                as_server,
            ),
        ] {
            match outcome(&ours, theirs, marks) {
                Some(outcome) => *outcomes.entry(outcome).or_default() += 1,
                None => differences.push(format!(
                    "chain {number} ({marks}) as {role} {host}: we say {ours:?}, Java says {theirs}"
                )),
            }
        }
    }
    assert!(java.wait().unwrap().success());
    println!("{outcomes:#?}");
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    let verdicts: usize = outcomes.values().sum();
    assert_eq!(verdicts, 2 * count.parse::<usize>().unwrap());
    assert!(outcomes["both accept"] > verdicts / 5, "too few are valid");
}
