//! The rules of a cluster, with their hits and the responses that they hold.

use std::collections::BTreeMap;

use ottla_protocol::ResponseError;
use serde_json::Value;

use super::candidate::Candidate;
use super::rule::{Action, Rule};

const MAX_RULES: usize = 1000;
/// Later hits of a rule are counted, but not listed.
const MAX_HITS: usize = 100;

/// The fault that a node has to apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) rule: u64,
    pub(super) action: Action,
    pub(super) error: Option<ResponseError>,
}

/// Lets a request go on.
type Answer = Box<dyn FnOnce(Option<Order>) + Send + Sync>;

struct Entry {
    rule: Rule,
    skipped: u64,
    fired: u64,
    hits: Vec<Value>,
    held: Vec<Answer>,
}

#[derive(Default)]
pub struct Rules {
    last_id: u64,
    entries: BTreeMap<u64, Entry>,
}

impl Rules {
    /// Add a rule, and return its id.
    pub fn add(&mut self, rule: Rule) -> Result<u64, String> {
        if self.entries.len() >= MAX_RULES {
            return Err(format!(
                "there are {MAX_RULES} rules, which is the limit. Remove some"
            ));
        }
        self.last_id += 1;
        let entry = Entry {
            rule,
            skipped: 0,
            fired: 0,
            hits: Vec::new(),
            held: Vec::new(),
        };
        self.entries.insert(self.last_id, entry);
        Ok(self.last_id)
    }

    pub fn ids(&self) -> Vec<u64> {
        self.entries.keys().copied().collect()
    }

    /// Whether the rule exists and has not fired yet.
    pub fn is_waiting(&self, id: u64) -> bool {
        self.entries.get(&id).is_some_and(|it| it.fired == 0)
    }

    /// A rule with its hits.
    pub fn describe(&self, id: u64) -> Option<Value> {
        let entry = self.entries.get(&id)?;
        let mut json = entry.rule.to_json();
        json["id"] = id.into();
        json["summary"] = entry.rule.summary().into();
        json["fired"] = entry.fired.into();
        json["hits"] = entry.hits.clone().into();
        Some(json)
    }

    /// Remove a rule, release its responses, and describe it for the last time.
    pub fn remove(&mut self, id: u64) -> Option<Value> {
        let described = self.describe(id);
        for release in self.entries.remove(&id)?.held {
            release(None);
        }
        described
    }

    /// Apply the oldest rule that is due for a request, and return a line for the log if there is one.
    pub(super) fn decide(
        &mut self,
        node: u8,
        request: &Candidate,
        answer: Answer,
    ) -> Option<String> {
        let mut due = None;
        for (id, entry) in &mut self.entries {
            if entry.fired == entry.rule.times || !entry.rule.matches(request) {
                continue;
            }
            match entry.skipped < entry.rule.skip {
                true => entry.skipped += 1,
                false => due = due.or(Some((*id, entry))),
            }
        }
        let Some((rule, entry)) = due else {
            answer(None);
            return None;
        };
        let mut hit = request.as_hit();
        hit["node"] = node.into();
        let line = format!("fault {rule} ({}) has fired: {hit}", entry.rule.summary());
        entry.fired += 1;
        if entry.hits.len() < MAX_HITS {
            entry.hits.push(hit);
        }
        let (action, error) = (entry.rule.action, entry.rule.error);
        match action {
            Action::Hold => entry.held.push(answer),
            _ => answer(Some(Order {
                rule,
                action,
                error,
            })),
        }
        Some(line)
    }

    /// Forget the last hit of a rule, which has had no effect.
    pub(super) fn take_back(&mut self, id: u64) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.fired = entry.fired.saturating_sub(1);
            entry
                .hits
                .truncate(usize::try_from(entry.fired).unwrap_or(MAX_HITS));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::faults::candidate::On;
    use crate::faults::candidate::{Place, Stage};

    fn with(rule: &Value) -> Rules {
        let mut rules = Rules::default();
        rules.add(Rule::parse(rule).unwrap()).unwrap();
        rules
    }

    fn produce(rules: &mut Rules, topic: &str, stage: Stage) -> Receiver<Option<Order>> {
        let request = Candidate {
            on: On::Produce,
            stage,
            client: "shop".to_owned(),
            group: None,
            has_owner: false,
            places: vec![Place::new(topic, 0, Some(7))],
        };
        assert_eq!(
            Candidate::from_json(&request.to_json()).as_ref(),
            Some(&request)
        );
        let (sender, answer) = channel();
        rules.decide(1, &request, Box::new(move |it| sender.send(it).unwrap()));
        answer
    }

    #[test]
    fn a_response_is_held_until_its_rule_is_removed() {
        let mut rules = with(&json!({"do": "hold", "client": "shop"}));
        assert_eq!(
            produce(&mut rules, "a", Stage::Request).try_recv(),
            Ok(None)
        );
        let held = produce(&mut rules, "a", Stage::Response);
        assert!(held.try_recv().is_err());
        assert_eq!(
            rules.remove(1).unwrap()["hits"][0]["partitions"][0]["offset"],
            7
        );
        assert_eq!(held.try_recv(), Ok(None));
    }

    #[test]
    fn a_hit_without_an_effect_does_not_count() {
        let mut rules = with(&json!({"do": "refuse"}));
        for _ in 0..2 {
            assert!(
                produce(&mut rules, "a", Stage::Request)
                    .recv()
                    .unwrap()
                    .is_some()
            );
            rules.take_back(1);
            assert!(rules.is_waiting(1));
        }
    }

    #[test]
    fn rules_and_listed_hits_are_limited() {
        let rule = json!({"do": "refuse", "times": 500});
        let mut rules = with(&rule);
        for _ in 0..500 {
            produce(&mut rules, "a", Stage::Request);
        }
        let described = rules.describe(1).unwrap();
        assert_eq!(described["fired"], 500);
        assert_eq!(described["hits"].as_array().unwrap().len(), MAX_HITS);
        let added = (0..2 * MAX_RULES).filter(|_| rules.add(Rule::parse(&rule).unwrap()).is_ok());
        assert_eq!(added.count(), MAX_RULES - 1);
    }

    proptest! {
        #[test]
        fn only_matching_requests_count(skip in 0..4_usize, times in 1..4_usize, topics in prop::collection::vec("a|b", 0..20)) {
            let mut rules = with(&json!({"do": "refuse", "topic": "a", "skip": skip, "times": times}));
            let is_refused = |at: &usize| produce(&mut rules, &topics[*at], Stage::Request).recv().unwrap().is_some();
            let refused: Vec<_> = (0..topics.len()).filter(is_refused).collect();
            let matching = (0..topics.len()).filter(|at| topics[*at] == "a");
            prop_assert_eq!(refused, matching.skip(skip).take(times).collect::<Vec<_>>());
        }
    }
}
