//! Transfers between accounts. Each is a transaction that debits one topic, credits another one and commits an offset.
//!
//! Producers are separate processes (`bin/transfer-producer.rs`, [`producer`]). They write one [`Event`] per line to
//! standard output. The test records them in a [`Ledger`], and compares it with the topics at the end.

pub mod producer;

use std::collections::BTreeMap;

pub use ottla_protocol::testing::Random;

/// The topics. Each has one partition.
pub const ACCOUNTS: [&str; 3] = ["account-a", "account-b", "account-c"];

/// The known outcome of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// EndTxn has confirmed the commit.
    Committed,
    /// EndTxn has confirmed the abort, or another producer has taken over the transactional id before the commit.
    Aborted,
    /// The transfer has begun, but its outcome is unknown.
    InDoubt,
}

/// A transfer according to its producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// Account of the debit.
    pub from: usize,
    /// Account of the credit.
    pub to: usize,
    /// The outcome.
    pub outcome: Outcome,
}

/// All transfers by id, `<producer>:<number>`.
pub type Ledger = BTreeMap<String, Transfer>;

/// An event in the output of a producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The producer is initialized: `ready`.
    Ready,
    /// A transfer begins or ends: `transfer <id> <from> <to> <begun|committed|aborted>`.
    Transfer(String, Transfer),
    /// Another producer has taken over the transactional id, and this one terminates: `fenced`.
    Fenced,
    /// A guarantee of transactions was violated: `violation <text>`.
    Violation(String),
}

impl Event {
    /// Format the event as a line.
    pub fn line(&self) -> String {
        match self {
            Self::Ready => "ready".to_owned(),
            Self::Transfer(id, Transfer { from, to, outcome }) => {
                let word = match outcome {
                    Outcome::InDoubt => "begun",
                    Outcome::Committed => "committed",
                    Outcome::Aborted => "aborted",
                };
                format!("transfer {id} {from} {to} {word}")
            }
            Self::Fenced => "fenced".to_owned(),
            Self::Violation(text) => format!("violation {text}"),
        }
    }

    /// Parse a line; `None` if it is invalid.
    pub fn parse(line: &str) -> Option<Self> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        match word {
            "ready" => Some(Self::Ready),
            "fenced" => Some(Self::Fenced),
            "violation" => Some(Self::Violation(rest.to_owned())),
            "transfer" => {
                let mut words = rest.split(' ');
                let id = words.next()?.to_owned();
                let from = words.next()?.parse().ok()?;
                let to = words.next()?.parse().ok()?;
                let outcome = match words.next()? {
                    "begun" => Outcome::InDoubt,
                    "committed" => Outcome::Committed,
                    "aborted" => Outcome::Aborted,
                    _ => return None,
                };
                Some(Self::Transfer(id, Transfer { from, to, outcome }))
            }
            _ => None,
        }
    }
}

/// Check that every committed transfer is complete and unique, and that no other one is visible. `accounts` has the
/// records of each account.
///
/// # Errors
/// Describes the first transfer that is lost, incomplete, duplicated or unknown.
pub fn check(ledger: &Ledger, accounts: &[Vec<String>]) -> Result<(), String> {
    let mut found: BTreeMap<&str, Vec<(usize, &str)>> = BTreeMap::new();
    for (account, values) in accounts.iter().enumerate() {
        for value in values {
            let (id, amount) = value.split_once(' ').ok_or("not a transfer")?;
            found.entry(id).or_default().push((account, amount));
        }
    }
    for (id, transfer) in ledger {
        let mut sides = found.remove(&**id).unwrap_or_default();
        sides.sort();
        let mut whole = vec![(transfer.from, "-1"), (transfer.to, "+1")];
        whole.sort();
        let is_right = match transfer.outcome {
            Outcome::Committed => sides == whole,
            Outcome::Aborted => sides.is_empty(),
            Outcome::InDoubt => sides.is_empty() || sides == whole,
        };
        if !is_right {
            return Err(format!("{id} {transfer:?}: {sides:?}"));
        }
    }
    match found.is_empty() {
        true => Ok(()),
        false => Err(format!("unknown transfer {found:?}")),
    }
}
