//! How a node talks to the process that has the rules: in lines of JSON, over its standard output and input.
//!
//! | From | Line | Meaning |
//! |---|---|---|
//! | node | `{"ask": N, "about": CANDIDATE}` | Does this request meet a fault? |
//! | rules | `{"answer": N}`, or also `"rule"`, `"do"` and `"error"` | No, or this one. |
//! | node | `{"missed": RULE}` | The member or producer could not be removed, so the hit does not count. |

use std::collections::BTreeMap;
use std::io;
use std::io::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_protocol::ResponseError;
use ottla_runtime::computation::relay;
use ottla_storage::lock::lock;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::candidate::Candidate;
use super::named::Named;
use super::rule::Action;
use super::rules::{Order, Rules};

static ARE_ON: AtomicBool = AtomicBool::new(false);
static NEXT_QUESTION: AtomicU64 = AtomicU64::new(0);
static WAITING: Mutex<BTreeMap<u64, oneshot::Sender<Option<Order>>>> = Mutex::new(BTreeMap::new());

/// Whether this process is a node of `--ephemeral --faults`. It is all that any other broker runs of this module.
#[inline]
pub fn are_on() -> bool {
    ARE_ON.load(Ordering::Relaxed)
}

/// The caller has to pass each line of standard input to [`receive`].
pub fn turn_on() {
    ARE_ON.store(true, Ordering::Relaxed);
}

pub(super) async fn ask(candidate: &Candidate) -> Option<Order> {
    relay::return_to_runtime().await;
    let number = NEXT_QUESTION.fetch_add(1, Ordering::Relaxed);
    let (sender, answer) = oneshot::channel();
    lock(&WAITING).insert(number, sender);
    send(&json!({"ask": number, "about": candidate.to_json()}));
    answer.await.ok().flatten()
}

pub(super) fn missed(rule: u64) {
    send(&json!({ "missed": rule }));
}

fn send(line: &Value) {
    // It fails only if the other process has ended, and then this one ends too.
    drop(writeln!(io::stdout().lock(), "{line}"));
}

/// In a node: handle a line from the process that has the rules.
pub fn receive(line: &str) {
    let line: Value = serde_json::from_str(line).unwrap_or_default();
    let order = || {
        let code = line["error"].as_i64().and_then(|it| it.try_into().ok());
        Some(Order {
            rule: line["rule"].as_u64()?,
            action: Action::by_name(line["do"].as_str()?)?,
            error: code.and_then(ResponseError::try_from_code),
        })
    };
    let asker = line["answer"]
        .as_u64()
        .and_then(|it| lock(&WAITING).remove(&it));
    if let Some(asker) = asker {
        let _ = asker.send(order());
    }
}

/// In the process that has the rules: handle a line from `node`, and return a line for the log if a fault has fired.
pub fn serve(
    rules: &mut Rules,
    node: u8,
    line: &Value,
    reply: impl FnOnce(Value) + Send + Sync + 'static,
) -> Option<String> {
    if let Some(rule) = line["missed"].as_u64() {
        rules.take_back(rule);
    }
    let number = line["ask"].as_u64()?;
    let answer = move |order: Option<Order>| {
        reply(match order {
            None => json!({ "answer": number }),
            Some(Order {
                rule,
                action,
                error,
            }) => {
                let error = error.map(|it| it.code());
                json!({"answer": number, "rule": rule, "do": action.name(), "error": error})
            }
        });
    };
    rules.decide(
        node,
        &Candidate::from_json(&line["about"])?,
        Box::new(answer),
    )
}
