//! The streaks of a node's clients. `telemetry/problem/streak.rs` decides which are lasting. No I/O.
//!
//! A streak of refusals has one cause, subject and principal. Client id and address do not divide it, because a program
//! that fails is often started again under another id, or in another pod. A streak of retries belongs to one client and
//! one partition, because every client gets such an error once after a failover.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_security::ResourceType;
use ottla_telemetry::problem::streak::{Pattern, RETRIED_FOR, Streak};

use super::Client;
use super::error_class::{is_fencing, is_of_client_state, needs_recovery};
use super::failing::{Failing, NAMED};
use super::refusal::{Cause, Refusal};
use super::table::drop_lightest;
use super::watched::Watch;

/// Maximum number of streaks of refusals, and of retries.
const MAX_STREAKS: usize = 1000;
/// A client that fails this often for each success does not just retry with a backoff, so a success does not end its streak.
const FAILURES_PER_SUCCESS: u32 = 100;

/// What tells one streak of retries from another, and the connection of the request.
#[derive(Debug)]
pub struct Retry {
    /// The hash of client, activity and resource.
    pub key: u64,
    pub port: u16,
    /// How long the request has waited before it failed.
    pub waited: Duration,
}

#[derive(Debug)]
struct Entry {
    streak: Streak,
    last: Failing,
    /// It counts the failures for all groups or transactional ids, in case each start of a program has a new one.
    is_of_any_subject: bool,
    retries: Option<Retries>,
}

impl Entry {
    /// Whether it is a recent refusal that is not lasting, but still worth a note.
    fn is_isolated(&self, now: Duration) -> bool {
        let Self { streak, last, .. } = self;
        match (last.cause, last.answer) {
            _ if self.is_of_any_subject => false,
            // A producer that is fenced once can write nothing more.
            (_, Some((_, error))) if is_fencing(error) && streak.is_given_up(now) => true,
            _ => streak.is_isolated(now),
        }
    }

    /// The last error of a client that has stopped retrying, and has not succeeded on any connection since.
    fn last_error_before_giving_up(&self, now: Duration) -> Option<(&'static str, ResponseError)> {
        let retries = self.retries.as_ref()?;
        let has_given_up = !retries.may_have_recovered && self.streak.is_given_up(now);
        self.last.answer.filter(|_| has_given_up)
    }
}

#[derive(Debug)]
struct Retries {
    /// That of the connection that has failed last.
    port: u16,
    /// The client may have recovered: it has succeeded with another batch, or has succeeded or been redirected on another
    /// connection, which may belong to another program with the same id. From then on, only a dense run of failures counts.
    may_have_recovered: bool,
    /// Number of failures that no success has made up for.
    failures: u32,
    _watch: Watch,
}

/// Both tables are by hash. They are apart, so that the retries of a failover push out no refusal.
#[derive(Debug, Default)]
pub(super) struct Streaks {
    hasher: RandomState,
    refusals: HashMap<u64, Entry>,
    retries: HashMap<u64, Entry>,
}

impl Streaks {
    /// Add a failure that no success ends.
    pub(super) fn refused(&mut self, client: &Client, refusal: &Refusal<'_>, now: Duration) {
        let failing = Failing::new(client, refusal);
        let has_client_chosen_name = matches!(
            refusal.resource_type,
            ResourceType::Group | ResourceType::TransactionalId
        );
        if has_client_chosen_name
            && refusal.cause == Cause::Request
            && refusal.pattern == Pattern::Refused
        {
            let key = self
                .hasher
                .hash_one((failing.fault(), &client.user, client.address));
            let entry = add(
                &mut self.refusals,
                key,
                failing.clone(),
                refusal.pattern,
                now,
            );
            entry.is_of_any_subject = true;
        }
        let key = self
            .hasher
            .hash_one((failing.fault(), &failing.user, &failing.subject));
        add(&mut self.refusals, key, failing, refusal.pattern, now);
    }

    /// Add a failure that a success ends. Returns whether its streak is lasting.
    pub(super) fn retried(
        &mut self,
        client: &Client,
        refusal: &Refusal<'_>,
        retry: &Retry,
        watch: Watch,
        now: Duration,
    ) -> bool {
        let known = self.retries.get(&retry.key);
        let known = known.filter(|it| !it.streak.has_ended(now));
        let is_redirected = refusal.pattern == Pattern::Redirected;
        let known = known.and_then(|it| it.retries.as_ref());
        let may_have_recovered = known
            .is_some_and(|it| it.may_have_recovered || (is_redirected && it.port != retry.port));
        let failures = known.map_or(0, |it| it.failures).saturating_add(1);
        let pattern = if may_have_recovered {
            Pattern::Occasional
        } else {
            refusal.pattern
        };
        let failing = Failing::new(client, refusal);
        let entry = add(&mut self.retries, retry.key, failing, pattern, now);
        entry.streak.add_wait(retry.waited);
        entry.retries = Some(Retries {
            port: retry.port,
            may_have_recovered,
            failures,
            _watch: watch,
        });
        entry.streak.is_lasting(now)
    }

    /// The connection from `port` has succeeded with what `key` stands for.
    pub(super) fn succeeded(&mut self, key: u64, port: u16) {
        let Some(Entry {
            streak,
            last,
            retries: Some(retries),
            ..
        }) = self.retries.get_mut(&key)
        else {
            return;
        };
        let may_recur = (last.answer).is_some_and(|(api, error)| is_of_client_state(api, error));
        // The first success after an outage ends it, however long it was.
        let ends_outage = streak.span() >= RETRIED_FOR && !retries.may_have_recovered;
        retries.failures = retries.failures.saturating_sub(FAILURES_PER_SUCCESS);
        let mostly_fails = retries.failures > 0 && !ends_outage;
        if retries.port == port && !may_recur && !mostly_fails {
            self.retries.remove(&key);
        } else {
            retries.may_have_recovered = true;
            streak.set_pattern(Pattern::Occasional);
        }
    }

    /// Forget the streaks that have ended, and those of missing topics that have been created since.
    pub(super) fn forget_ended(&mut self, now: Duration, exists: &dyn Fn(&str) -> bool) {
        self.retries.retain(|_, it| !it.streak.has_ended(now));
        self.refusals.retain(|_, it| {
            let is_settled = it.last.cause == Cause::MissingTopic && exists(&it.last.subject);
            !is_settled && !it.streak.has_ended(now)
        });
    }

    /// The latest failures that have not become lasting. Many clients stop for good after one.
    pub(super) fn isolated(&self, now: Duration) -> Vec<Failing> {
        let all = self.refusals.values();
        let all = all.filter(|it| it.is_isolated(now));
        let given_up = self.retries.values().filter(|it| {
            let error = it.last_error_before_giving_up(now);
            error.is_some_and(|(api, error)| needs_recovery(api, error))
        });
        let all = all.chain(given_up);
        let mut entries = Vec::from_iter(all.filter(|it| it.last.is_of_application()));
        entries.sort_by_key(|it| Reverse(it.streak.last()));
        entries.into_iter().map(|it| it.last.clone()).collect()
    }

    /// The lasting streaks, of which those with the same cause, code and subject are one. The longest of each user comes
    /// first, so that one user cannot fill a list. Then the second longest, and so on.
    pub(super) fn lasting(&self, now: Duration) -> Vec<Failing> {
        let entries = self.refusals.values().chain(self.retries.values());
        let mut entries = Vec::from_iter(entries.filter(|it| it.streak.is_lasting(now)));
        // An order that does not depend on the hashes keeps the text of a warning the same.
        entries.sort_by_key(|it| (it.is_of_any_subject, it.last.partition, &it.last.clients));
        // A group's coordinator tells its reason to only one of the members that fail together.
        let all = entries.iter().map(|it| &it.last);
        let explained = all.filter(|it| !it.reason.is_empty());
        let explained =
            HashMap::<_, _>::from_iter(explained.filter_map(|it| Some((it.group_error()?, it))));
        let mut merged = HashMap::<_, (u32, Failing)>::new();
        for Entry { streak, last, .. } in entries {
            let mut own = last.clone();
            if let Some(other) = last.group_error().and_then(|it| explained.get(&it)) {
                own.adopt_reason(other);
            }
            let user = (!own.cause.is_of_cluster()).then_some(&last.user);
            let key = (own.fault(), &last.subject, user);
            let (_, first) = merged.entry(key).or_insert((streak.attempts(), own));
            if first.clients != last.clients {
                first.add_clients(last);
            }
        }
        let mut merged = Vec::from_iter(merged.into_values());
        merged.sort_by(|a, b| (b.0, &a.1.subject).cmp(&(a.0, &b.1.subject)));
        let mut counts = HashMap::<String, usize>::new();
        let merged = merged.into_iter().map(|(_, it)| it);
        let ranked = fold_topics(merged).into_iter().map(|it| {
            let count = counts.entry(it.user.clone()).or_default();
            *count += 1;
            (*count, it)
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, it)| it).collect()
    }
}

/// One request can fail for a hundred topics. Beyond the first of them, they are only counted.
fn fold_topics(all: impl Iterator<Item = Failing>) -> Vec<Failing> {
    let mut listed = Vec::<Failing>::new();
    let mut alike = HashMap::<_, Vec<usize>>::new();
    for mut failing in all {
        failing.clients.sort();
        if failing.resource_type == ResourceType::Topic && !failing.cause.is_of_cluster() {
            let key = (
                failing.fault(),
                failing.user.clone(),
                failing.clients.clone(),
                failing.reason.clone(),
            );
            let indexes = alike.entry(key).or_default();
            if let Some(last) = indexes.get(NAMED - 1) {
                listed[*last].more_topics += 1;
                continue;
            }
            indexes.push(listed.len());
        }
        listed.push(failing);
    }
    listed
}

fn add(
    table: &mut HashMap<u64, Entry>,
    key: u64,
    mut failing: Failing,
    pattern: Pattern,
    now: Duration,
) -> &mut Entry {
    let known = table.remove(&key).filter(|it| !it.streak.has_ended(now));
    let mut streak = Streak::new(pattern, now);
    if let Some(known) = known {
        streak = known.streak;
        streak.add(pattern, now);
        // The clients of another group are not those of this one.
        if failing.subject == known.last.subject {
            failing.add_clients(&known.last);
        }
        // A partition's leader knows less about a fenced producer than its coordinator.
        if failing.code() == known.last.code() {
            failing.adopt_reason(&known.last);
        }
    } else if table.len() >= MAX_STREAKS {
        drop_lightest(table, |it| (it.streak.attempts(), it.streak.last()));
    }
    table.entry(key).or_insert(Entry {
        streak,
        last: failing,
        is_of_any_subject: false,
        retries: None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::client_usage::watched::Watched;
    use ottla_client::SOFTWARE_NAME;

    fn client(id: &str) -> Client {
        Client::new("alice", id, [127, 0, 0, 1].into())
    }

    fn refuse(streaks: &mut Streaks, id: &str, topic: &str, second: u64) {
        let refusal = Refusal::new(Cause::MissingTopic, topic, String::new());
        streaks.refused(&client(id), &refusal, Duration::from_secs(second));
    }

    fn retry(streaks: &mut Streaks, key: u64, port: u16, second: u64) {
        fail(streaks, Pattern::Retried, key, port, second);
    }

    fn fail(streaks: &mut Streaks, pattern: Pattern, key: u64, port: u16, second: u64) {
        let refusal = Refusal {
            pattern,
            ..Refusal::new(Cause::Cluster, "orders", String::new())
        };
        let client = client(&key.to_string());
        let watch = Arc::new(Watched::default()).watch(&client.id, client.address);
        let waited = Duration::ZERO;
        let retry = Retry { key, port, waited };
        streaks.retried(
            &client,
            &refusal,
            &retry,
            watch,
            Duration::from_secs(second),
        );
    }

    fn lasting(streaks: &Streaks, second: u64) -> Vec<Failing> {
        streaks.lasting(Duration::from_secs(second))
    }

    #[test]
    fn a_client_that_keeps_failing_is_reported_without_a_break() {
        for seed in seeds(100) {
            let (mut random, mut streaks) = (Random(seed), Streaks::default());
            let (period, mut now) = (5 + random.index(300) as u64, 0);
            for attempt in 0..20 {
                refuse(&mut streaks, &format!("producer-{attempt}"), "t", now);
                now += period + random.index(period as usize / 2) as u64;
                let lasting = lasting(&streaks, now);
                assert_eq!(lasting.len(), usize::from(attempt >= 2), "seed {seed}");
                assert!(lasting.iter().all(|it| it.clients.len() == NAMED));
            }
        }
    }

    #[test]
    fn a_refusal_is_isolated_until_it_becomes_lasting_or_old() {
        let mut streaks = Streaks::default();
        for (id, topic) in [("shop", "a"), (SOFTWARE_NAME, "b"), ("", "c")] {
            refuse(&mut streaks, id, topic, 0);
        }
        for second in [0, 5, 10] {
            refuse(&mut streaks, "mailer", "d", second);
        }
        retry(&mut streaks, 1, 1, 10);
        let after = |second| streaks.isolated(Duration::from_secs(second));
        assert_eq!(
            Vec::from_iter(after(300).into_iter().map(|it| it.subject)),
            ["a"]
        );
        assert!(after(301).is_empty());
    }

    #[test]
    fn a_producer_that_is_fenced_once_is_isolated() {
        let mut streaks = Streaks::default();
        let refusal = Refusal {
            pattern: Pattern::Fenced,
            answer: Some(("EndTxn", ResponseError::ProducerFenced)),
            ..Refusal::new(Cause::Request, "id", String::new())
        };
        streaks.refused(&client("pool"), &refusal, Duration::ZERO);
        assert_eq!(streaks.isolated(Duration::from_secs(20)).len(), 1);
    }

    #[test]
    fn the_same_failure_in_many_topics_is_listed_for_three() {
        let mut streaks = Streaks::default();
        for second in [0, 5, 10] {
            (0..50).for_each(|topic| refuse(&mut streaks, "c", &topic.to_string(), second));
            refuse(&mut streaks, "other", "z", second);
        }
        let counts = lasting(&streaks, 10).into_iter().map(|it| it.more_topics);
        assert_eq!(Vec::from_iter(counts), [0, 0, 47, 0]);
    }

    #[test]
    fn one_code_with_different_meanings_is_reported_apart() {
        let mut streaks = Streaks::default();
        for second in [0, 5, 10] {
            for api in ["JoinGroup", "Heartbeat"] {
                let refusal = Refusal {
                    answer: Some((api, ResponseError::RebalanceInProgress)),
                    ..Refusal::new(Cause::Request, "g", String::new())
                };
                streaks.refused(&client(api), &refusal, Duration::from_secs(second));
            }
        }
        assert_eq!(lasting(&streaks, 10).len(), 2);
    }

    #[test]
    fn members_that_fail_together_share_the_reason_that_one_of_them_has_got() {
        let mut streaks = Streaks::default();
        for second in [0, 5, 10] {
            for (cause, reason) in [(Cause::Cluster, ""), (Cause::Request, "too large")] {
                let refusal = Refusal {
                    resource_type: ResourceType::Group,
                    answer: Some(("SyncGroup", ResponseError::UnknownServerError)),
                    ..Refusal::new(cause, "g", reason.to_owned())
                };
                streaks.refused(&client(reason), &refusal, Duration::from_secs(second));
            }
        }
        let [one] = &lasting(&streaks, 10)[..] else {
            panic!("{streaks:?}");
        };
        assert_eq!((one.cause, &*one.reason), (Cause::Request, "too large"));
        assert_eq!(one.clients.len(), 2);
    }

    #[test]
    fn ever_new_names_do_not_push_out_a_lasting_streak() {
        let mut streaks = Streaks::default();
        for second in [0, 5, 10] {
            refuse(&mut streaks, "c", "ordres", second);
        }
        for number in 0..20_000 {
            refuse(&mut streaks, "c", &number.to_string(), 11);
            retry(&mut streaks, number, 1, 11);
            assert!(streaks.refusals.len().max(streaks.retries.len()) <= MAX_STREAKS);
        }
        assert_eq!(lasting(&streaks, 12)[0].subject, "ordres");
        streaks.forget_ended(Duration::from_secs(12), &|topic| topic == "ordres");
        assert!(lasting(&streaks, 12).is_empty());
    }

    #[test]
    fn a_program_with_a_new_group_at_each_start_is_reported_once() {
        for groups in [["a", "b", "c"], ["c", "c", "c"]] {
            let mut streaks = Streaks::default();
            for (group, second) in groups.into_iter().zip([0, 5, 10]) {
                let refusal = Refusal {
                    resource_type: ResourceType::Group,
                    ..Refusal::new(Cause::Request, group, String::new())
                };
                streaks.refused(&client("job"), &refusal, Duration::from_secs(second));
            }
            let subjects = lasting(&streaks, 10).into_iter().map(|it| it.subject);
            assert_eq!(Vec::from_iter(subjects), ["c"]);
        }
    }

    #[test]
    fn connections_that_are_closed_for_different_reasons_are_kept_apart() {
        let mut streaks = Streaks::default();
        for second in [0, 5, 10] {
            for (id, reason) in [("probe", "HTTP"), ("shop", "TLS")] {
                let reason = format!("it sends {second} bytes of {reason}");
                let refusal = Refusal::new(Cause::Connection("foreign_protocol"), "", reason);
                streaks.refused(&client(id), &refusal, Duration::from_secs(second));
            }
        }
        let counts = lasting(&streaks, 10).into_iter().map(|it| it.clients.len());
        assert_eq!(Vec::from_iter(counts), [1, 1]);
    }

    #[test]
    fn retries_last_until_their_own_connection_succeeds() {
        let mut streaks = Streaks::default();
        for second in 0..=20 {
            for key in 0..5 {
                retry(&mut streaks, key, 1000, second);
                streaks.succeeded(key, 2000);
            }
        }
        let [all] = &lasting(&streaks, 20)[..] else {
            panic!("the clients of a topic are one entry");
        };
        assert!(all.clients.len() == NAMED && all.has_more_clients);
        (0..5).for_each(|key| streaks.succeeded(key, 1000));
        assert!(streaks.retries.is_empty());
    }

    #[test]
    fn batches_that_keep_coming_out_of_order_are_reported_despite_successes() {
        let is_reported = |error, period: u64| {
            let mut streaks = Streaks::default();
            let client = client("billing");
            let refusal = Refusal {
                pattern: Pattern::Retried,
                answer: Some(("Produce", error)),
                ..Refusal::new(Cause::Request, "orders", String::new())
            };
            let retry = Retry {
                key: 1,
                port: 1000,
                waited: Duration::ZERO,
            };
            (0..30).any(|attempt: u64| {
                let watch = Arc::new(Watched::default()).watch(&client.id, client.address);
                let now = Duration::from_secs(attempt * period);
                let is_lasting = streaks.retried(&client, &refusal, &retry, watch, now);
                streaks.succeeded(retry.key, retry.port);
                is_lasting
            })
        };
        assert!(is_reported(ResponseError::OutOfOrderSequenceNumber, 1));
        // One in each failover is normal.
        assert!(!is_reported(ResponseError::OutOfOrderSequenceNumber, 15));
        assert!(!is_reported(ResponseError::ConcurrentTransactions, 1));
    }

    #[test]
    fn a_client_that_fails_far_more_often_than_it_succeeds_is_reported() {
        let is_reported = |per_second, success_every| {
            let mut streaks = Streaks::default();
            for second in 1..=30 {
                (0..per_second).for_each(|_| retry(&mut streaks, 1, 1000, second));
                if second % success_every == 0 {
                    streaks.succeeded(1, 1000);
                }
            }
            !lasting(&streaks, 30).is_empty()
        };
        assert!(is_reported(60, 5));
        assert!(!is_reported(60, 1) && !is_reported(10, 5));
        assert!(!is_reported(60, 30), "the outage is over");
    }

    #[test]
    fn a_client_that_is_redirected_in_each_scrape_is_reported() {
        let is_reported = |ports: [u16; 3], period: u64| {
            let mut streaks = Streaks::default();
            for (scrape, port) in (0..).zip(ports) {
                fail(&mut streaks, Pattern::Redirected, 1, port, scrape * period);
            }
            !lasting(&streaks, 3 * period).is_empty()
        };
        assert!([15, 30, 60].iter().all(|it| is_reported([1, 1, 1], *it)));
        // Three programs with the same client id each learn of one failover.
        assert!(!is_reported([1, 2, 3], 15));
        assert!(!is_reported([1, 1, 1], 300));
    }

    #[test]
    fn failovers_raise_nothing_if_the_client_succeeds_between_them() {
        let mut streaks = Streaks::default();
        for failover in 0..100 {
            let port = 1000 + failover as u16;
            (0..15).for_each(|second| retry(&mut streaks, 7, port, 30 * failover + second));
            assert!(lasting(&streaks, 30 * failover + 15).is_empty());
            // Every other time it has reconnected.
            streaks.succeeded(7, port + failover as u16 % 2);
        }
    }
}
