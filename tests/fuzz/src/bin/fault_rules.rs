//! The rules of `ottla serve --ephemeral --faults`. Each line of the input is a rule, or a request that meets the rules
//! above it. A rule reads back the same, and fires exactly as often as it says.
#![no_main]
#![allow(dead_code, reason = "the included files have more than is used here")]

use std::collections::BTreeMap;
use std::sync::mpsc::channel;

use candidate::Candidate;
use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use rule::{Action, Rule};
use rules::Rules;
use serde_json::{Value, json};

#[path = "../../../../crates/node/src/faults/candidate.rs"]
mod candidate;
#[path = "../../../../crates/node/src/faults/named.rs"]
mod named;
#[path = "../../../../crates/node/src/faults/rule.rs"]
mod rule;
#[path = "../../../../crates/node/src/faults/rules.rs"]
mod rules;

fn fill_corpus() {
    for rule in [
        json!({"do": "refuse", "on": "produce", "topic": "a", "error": "MESSAGE_TOO_LARGE", "skip": 1}),
        json!({"do": "lose-response", "on": "fetch", "client": "shop", "times": 2}),
        json!({"do": "hold", "on": "commit", "group": "g"}),
        json!({"do": "evict", "on": "commit", "group": "g", "times": 3}),
        json!({"do": "fence", "on": "end-transaction", "topic": null}),
    ] {
        let request = |is_done| {
            let partitions = json!([{"topic": "a", "partition": 0, "offset": 7}]);
            json!({
                "on": rule["on"], "is_done": is_done, "client": "shop", "group": "g", "has_owner": true,
                "partitions": partitions,
            })
        };
        let requests = format!("{}\n{}\n", request(false), request(true));
        let input = format!("{rule}\n{requests}{rule}\n{requests}{requests}");
        add_to_corpus("fault_rules", &[input.as_bytes()]);
    }
}

/// A rule, and what it has met so far.
struct Expected {
    rule: Rule,
    matched: u64,
    fired: u64,
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let mut rules = Rules::default();
    let mut expected = BTreeMap::new();
    let mut held = Vec::new();
    let lines = data.split(|byte| *byte == b'\n');
    for json in lines.filter_map(|line| serde_json::from_slice::<Value>(line).ok()) {
        if let Ok(rule) = Rule::parse(&json) {
            assert_eq!(Rule::parse(&rule.to_json()).as_ref(), Ok(&rule));
            assert_eq!(rule.error.is_some(), rule.action == Action::Refuse);
            let id = rules.add(rule.clone()).expect("room for a rule");
            expected.insert(
                id,
                Expected {
                    rule,
                    matched: 0,
                    fired: 0,
                },
            );
        }
        let Some(request) = Candidate::from_json(&json) else {
            continue;
        };
        assert_eq!(
            Candidate::from_json(&request.to_json()).as_ref(),
            Some(&request)
        );
        let due = oldest_due(&mut expected, &request);
        let (sender, answer) = channel();
        let send = move |order| sender.send(order).expect("a receiver");
        let logged = rules.decide(1, &request, Box::new(send));
        assert_eq!(logged.is_some(), due.is_some());
        if due.is_some_and(|id| expected[&id].rule.action == Action::Hold) {
            assert!(answer.try_recv().is_err(), "it is held");
            held.push(answer);
        } else {
            assert_eq!(answer.try_recv().expect("an answer").map(|it| it.rule), due);
        }
    }
    for (id, expected) in expected {
        assert_eq!(rules.remove(id).expect("a rule")["fired"], expected.fired);
    }
    assert!(held.iter().all(|answer| answer.try_recv() == Ok(None)));
}

/// Count the request, and return the id of the rule that has to fire.
fn oldest_due(expected: &mut BTreeMap<u64, Expected>, request: &Candidate) -> Option<u64> {
    let mut due = None;
    for (id, it) in expected
        .iter_mut()
        .filter(|(_, it)| it.rule.matches(request))
    {
        it.matched += 1;
        if due.is_none() && it.matched > it.rule.skip && it.fired < it.rule.times {
            it.fired += 1;
            due = Some(*id);
        }
    }
    due
}
