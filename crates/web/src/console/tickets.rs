//! Each form has a random ticket. No other web site can know it, and it is good for one command.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock};

use ottla_storage::lock::lock;
use uuid::Uuid;

use super::command_line::CommandLine;
use super::digest::digest;
use super::refusal::Refusal;
use crate::listener::html::Link;

/// A form expires when this many newer ones have been opened.
const MAX_TICKETS: usize = 1000;
/// How much of a reason is kept, in bytes. It can quote what was typed.
const MAX_REASON: usize = 2000;

/// A sentence and the page with the result, or why the command has failed.
type Outcome = Result<(&'static str, Link), Refusal>;

pub(super) struct Ticket {
    pub(super) id: String,
    user: String,
    /// The digest of the command whose preview the form has, and of the one that carries that out.
    previewed: Option<u64>,
    spent: OnceLock<(u64, Outcome)>,
}

#[derive(Default)]
pub(super) struct Tickets(Mutex<VecDeque<Arc<Ticket>>>);

impl Tickets {
    pub(super) fn issue(&self, user: &str, previewed: Option<[&CommandLine; 2]>) -> String {
        let (id, mut all) = (Uuid::new_v4().simple().to_string(), lock(&self.0));
        all.truncate(MAX_TICKETS - 1);
        all.push_front(Arc::new(Ticket {
            id: id.clone(),
            user: user.to_owned(),
            previewed: previewed.map(digest),
            spent: OnceLock::new(),
        }));
        id
    }

    pub(super) fn find(&self, user: &str, id: &str) -> Option<Arc<Ticket>> {
        lock(&self.0)
            .iter()
            .find(|it| it.user == user && it.id == id)
            .cloned()
    }
}

impl Ticket {
    pub(super) fn has_previewed(&self, lines: [&CommandLine; 2]) -> bool {
        self.previewed == Some(digest(lines))
    }

    /// Call `run`, unless the ticket is spent. The same form, sent again, waits for the first outcome and gets that.
    pub(super) fn spend(&self, line: &CommandLine, run: impl FnOnce() -> Outcome) -> Outcome {
        let shortened = |refusal: Refusal| refusal.shortened(MAX_REASON);
        let (spent_on, outcome) = self
            .spent
            .get_or_init(|| (digest(line), run().map_err(shortened)));
        match *spent_on == digest(line) {
            true => outcome.clone(),
            false => Err("this form was already submitted with different values. To submit these too, press the button again".into()),
        }
    }

    pub(super) fn outcome(&self) -> Option<Outcome> {
        self.spent.get().map(|(_, outcome)| outcome.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listener::html::link;

    #[test]
    fn a_ticket_is_good_for_one_command_of_one_user_until_it_expires() {
        let (tickets, line) = (Tickets::default(), CommandLine::on("group delete", "a"));
        let id = tickets.issue("alice", None);
        assert!(tickets.find("bob", &id).is_none());
        let ticket = tickets.find("alice", &id).unwrap();
        let first = ticket.spend(&line, || Ok(("done", link("/"))));
        assert_eq!(ticket.spend(&line, || unreachable!()), first);
        assert!(
            ticket
                .spend(&CommandLine::on("group delete", "b"), || unreachable!())
                .is_err()
        );
        for _ in 0..MAX_TICKETS {
            tickets.issue("bob", None);
        }
        assert!(tickets.find("alice", &id).is_none());
    }
}
