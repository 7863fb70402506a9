//! Decides which refusals are lasting. No I/O.
//!
//! A *streak* is a series of refusals with the same cause, subject and principal. Client id and address do not divide it,
//! because a program that fails is often started again under another id, or in another pod.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use super::refusal::{Cause, Refusal};
use super::table::drop_lightest;
use super::{Client, cut};

const MAX_STREAKS: usize = 1000;
/// A lasting streak has at least this many refusals.
const LEAST_COUNT: u64 = 3;
/// Its first and its last refusal are at least this far apart. That is more than a new topic or ACL needs to reach all
/// nodes.
const LEAST_SPAN: Duration = Duration::from_secs(10);
/// It lasts at least this long after its last refusal.
const LEAST_QUIET: Duration = Duration::from_secs(30);
/// A pause of this length ends a streak. Kubernetes starts a failing program every five minutes.
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// Number of clients that a streak names.
const NAMED: usize = 3;

/// A streak that is lasting.
#[derive(Clone, Debug)]
pub(crate) struct Lasting {
    pub(crate) cause: Cause,
    /// As in [`Refusal`].
    pub(crate) subject: String,
    /// The name of the principal; empty if it is unknown.
    pub(crate) user: String,
    /// Id and address of the clients that were refused last, sorted.
    pub(crate) clients: Vec<(Box<str>, IpAddr)>,
    pub(crate) has_more_clients: bool,
    pub(crate) count: u64,
    /// The reason of the last refusal.
    pub(crate) reason: String,
}

/// When the refusals of a streak have happened, on the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Times {
    first: Duration,
    last: Duration,
    longest_pause: Duration,
    count: u64,
}

impl Times {
    fn new(now: Duration) -> Self {
        Self {
            first: now,
            last: now,
            longest_pause: Duration::ZERO,
            count: 0,
        }
    }

    fn add(&mut self, now: Duration) {
        self.longest_pause = self.longest_pause.max(now.saturating_sub(self.last));
        self.last = self.last.max(now);
        self.count += 1;
    }

    fn has_ended(&self, now: Duration) -> bool {
        now >= self.last + MAX_PAUSE
    }

    /// A client that tries all the time counts as repaired soon after it has stopped. One that tries seldom gets twice
    /// its longest pause, so that its warning does not come and go.
    fn is_lasting(&self, now: Duration) -> bool {
        self.count >= LEAST_COUNT
            && self.last >= self.first + LEAST_SPAN
            && now <= self.last + LEAST_QUIET.max(2 * self.longest_pause)
            && !self.has_ended(now)
    }
}

#[derive(Debug)]
struct Streak {
    times: Times,
    /// The latest last.
    clients: Vec<(Box<str>, IpAddr)>,
    has_more_clients: bool,
    reason: Box<str>,
}

impl Streak {
    fn new(now: Duration) -> Self {
        Self {
            times: Times::new(now),
            clients: Vec::new(),
            has_more_clients: false,
            reason: Box::default(),
        }
    }
}

/// By cause, subject and user.
#[derive(Debug, Default)]
pub(super) struct Streaks(HashMap<(Cause, Box<str>, Box<str>), Streak>);

impl Streaks {
    pub(super) fn add(&mut self, client: &Client, refusal: &Refusal<'_>, now: Duration) {
        if refusal.cause == Cause::Passing {
            return;
        }
        let subject = cut(refusal.subject).into();
        let key = (refusal.cause, subject, client.user.clone());
        if self.0.len() >= MAX_STREAKS && !self.0.contains_key(&key) {
            drop_lightest(&mut self.0, |it| (it.times.count, it.times.last));
        }
        let streak = self.0.entry(key).or_insert_with(|| Streak::new(now));
        if streak.times.has_ended(now) {
            *streak = Streak::new(now);
        }
        streak.times.add(now);
        let named = (client.id.clone(), client.address);
        streak.clients.retain(|other| *other != named);
        streak.clients.push(named);
        if streak.clients.len() > NAMED {
            streak.clients.remove(0);
            streak.has_more_clients = true;
        }
        streak.reason = cut(&refusal.reason).into();
    }

    /// Forget the streaks that have ended, and those of missing topics that have been created since.
    pub(super) fn forget_ended(&mut self, now: Duration, exists: &dyn Fn(&str) -> bool) {
        self.0.retain(|(cause, subject, _), streak| {
            let is_settled = *cause == Cause::MissingTopic && exists(subject);
            !is_settled && !streak.times.has_ended(now)
        });
    }

    /// The longest streak of each user first, so that one user cannot fill a list. Then the second longest, and so on.
    pub(super) fn lasting(&self, now: Duration) -> Vec<Lasting> {
        let lasting = self.0.iter().filter(|(_, it)| it.times.is_lasting(now));
        let lasting = lasting.map(|((cause, subject, user), streak)| {
            let mut clients = streak.clients.clone();
            clients.sort();
            Lasting {
                cause: *cause,
                subject: subject.to_string(),
                user: user.to_string(),
                clients,
                has_more_clients: streak.has_more_clients,
                count: streak.times.count,
                reason: streak.reason.to_string(),
            }
        });
        let mut lasting: Vec<_> = lasting.collect();
        lasting.sort_by(|a, b| (b.count, &a.subject).cmp(&(a.count, &b.subject)));
        let mut counts = HashMap::<String, usize>::new();
        let ranked = lasting.into_iter().map(|it| {
            let count = counts.entry(it.user.clone()).or_default();
            *count += 1;
            (*count, it)
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, it)| it).collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    fn refuse(streaks: &mut Streaks, id: &str, topic: &str, second: u64) {
        let client = Client::new("alice", id, [127, 0, 0, 1].into());
        let now = Duration::from_secs(second);
        streaks.add(&client, &Refusal::of_missing_topic(topic), now);
    }

    fn is_lasting(refused_at: &[u64], second: u64) -> bool {
        let mut streaks = Streaks::default();
        for at in refused_at {
            refuse(&mut streaks, "c", "t", *at);
        }
        !streaks.lasting(Duration::from_secs(second)).is_empty()
    }

    #[test]
    fn a_burst_or_an_accident_is_not_lasting() {
        assert!(!is_lasting(&[0, 0, 1, 2, 3, 9], 20));
        assert!(!is_lasting(&[0, 100], 100));
        assert!(!is_lasting(&[0, 5, 700], 700));
        assert!(is_lasting(&[0, 5, 10], 10));
    }

    #[test]
    fn the_warning_ends_sooner_for_a_client_that_tried_often() {
        assert!(is_lasting(&[0, 5, 10], 40) && !is_lasting(&[0, 5, 10], 41));
        assert!(is_lasting(&[0, 300, 600], 1199) && !is_lasting(&[0, 300, 600], 1200));
    }

    #[test]
    fn a_client_that_keeps_failing_is_reported_without_a_break() {
        for seed in seeds(100) {
            let (mut random, mut streaks) = (Random(seed), Streaks::default());
            let (period, mut now) = (5 + random.index(300) as u64, 0);
            for attempt in 0..20 {
                refuse(&mut streaks, &format!("producer-{attempt}"), "t", now);
                now += period + random.index(period as usize / 2) as u64;
                let lasting = streaks.lasting(Duration::from_secs(now));
                assert_eq!(lasting.len(), usize::from(attempt >= 2), "seed {seed}");
                assert!(lasting.iter().all(|it| it.clients.len() == NAMED));
            }
        }
    }

    #[test]
    fn ever_new_names_do_not_push_out_a_lasting_streak() {
        let mut streaks = Streaks::default();
        for second in [0, 5, 10] {
            refuse(&mut streaks, "c", "ordres", second);
        }
        for number in 0..20_000 {
            refuse(&mut streaks, "c", &number.to_string(), 11);
            assert!(streaks.0.len() <= MAX_STREAKS);
        }
        let now = Duration::from_secs(12);
        assert_eq!(streaks.lasting(now)[0].subject, "ordres");
        streaks.forget_ended(now, &|topic| topic == "ordres");
        assert!(streaks.lasting(now).is_empty());
    }
}
