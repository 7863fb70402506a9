//! The list of a node's problems. Each reader gets it from [`Collect::find_problems`] of all collectors.
//!
//! [`Collect::find_problems`]: crate::Collect::find_problems

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use ottla_protocol::ids::Timestamp;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::lock::lock;

use super::mutes::Mutes;
use super::{Kind, Problem, Severity, Subject};
use crate::Page;
use crate::catalogue::Name;

/// Maximum number of problems of one kind and severity in the list of a node. Further ones are only counted.
const PER_KIND: usize = 20;
/// Maximum number of [`RecentProblems`].
const MAX_RECENT: usize = 100_000;

/// Who reads a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A page or a command, which merges the lists of all nodes.
    Report,
    /// A scrape. It waits for no other node, and also has what the metadata says about the cluster.
    Metric,
}

/// The problems that have been found so far.
#[derive(Clone, Debug)]
pub struct Problems {
    pub purpose: Purpose,
    pub now: Timestamp,
    pub monotonic: Duration,
    /// They apply to the problems that are added from now on.
    pub mutes: Mutes,
    /// The first problems of each kind and severity, and the number of the others.
    by_kind: BTreeMap<(Kind, Severity), (Vec<Problem>, usize)>,
}

impl Problems {
    pub const fn new(purpose: Purpose, now: Timestamp, monotonic: Duration) -> Self {
        Self {
            purpose,
            now,
            monotonic,
            mutes: Mutes(Vec::new()),
            by_kind: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, problem: Problem) {
        self.add_copy(&problem);
    }

    /// As [`Self::add`], for a kind of which there can be very many. Only those that are listed are copied.
    pub fn add_copy(&mut self, problem: &Problem) {
        let severity = if self.mutes.cover(problem) {
            Severity::Muted
        } else {
            problem.severity
        };
        let (listed, others) = self.by_kind.entry((problem.kind, severity)).or_default();
        if listed.len() < PER_KIND {
            let mut problem = problem.clone();
            self.mutes.apply(&mut problem);
            listed.push(problem.escaped());
        } else {
            *others += 1;
        }
    }

    /// Add the limits that are reached, or nearly so, among those that `write` writes to a page of metrics.
    pub fn add_limits(&mut self, write: impl FnOnce(&mut Page)) {
        let mut page = Page::new(self.monotonic, self.now, false);
        write(&mut page);
        for limit in &page.limits {
            self.extend(limit.problem());
        }
    }

    /// A disk that is full or offline is not also almost full.
    pub(crate) fn drop_superseded(&mut self) {
        let worse = [Kind::DiskFull, Kind::DirectoryOffline];
        let worse = worse
            .iter()
            .filter_map(|kind| self.by_kind.get(&(*kind, kind.severity())));
        let worse = worse.flat_map(|(listed, _)| listed);
        let subjects: Vec<_> = worse.map(|it| it.subject.clone()).collect();
        if let Some((low, _)) = self
            .by_kind
            .get_mut(&(Kind::DiskLow, Kind::DiskLow.severity()))
        {
            low.retain(|it| !subjects.contains(&it.subject));
        }
    }

    /// The problems, the worst first. One more stands for those of a kind that were only counted.
    pub fn into_list(self) -> Vec<Problem> {
        let mut all = Vec::new();
        for ((kind, severity), (listed, others)) in self.by_kind {
            all.extend(listed);
            if others > 0 {
                let rest = Problem::new(kind, Subject::Node, format!("further {}", kind.summary()));
                let rest = Problem {
                    severity,
                    is_urgent: rest.is_urgent && severity != Severity::Muted,
                    unlisted: others,
                    ..rest
                };
                all.push(rest.with_detail(format!("{others} are not listed")));
            }
        }
        all.sort_by_key(|it| (!it.is_urgent, it.severity));
        all
    }

    /// Write `ottla_problems`. A kind without problems has one series with 0.
    pub(crate) fn write(&self, page: &mut Page) {
        let mut series = BTreeMap::new();
        for kind in Kind::ALL {
            if !self.by_kind.contains_key(&(*kind, kind.severity())) {
                series.insert((*kind, kind.severity(), ""), 0);
            }
        }
        for (&(kind, severity), (listed, others)) in &self.by_kind {
            if listed.is_empty() || *others > 0 {
                series.insert((kind, severity, ""), *others as i64);
            }
            for problem in listed {
                *series
                    .entry((kind, severity, problem.subject.label()))
                    .or_default() += 1;
            }
        }
        for ((kind, severity, subject), count) in series {
            page.labelled(
                Name::Problems,
                &[kind.name(), severity.name(), subject],
                count,
            );
        }
    }
}

impl Extend<Problem> for Problems {
    fn extend<T: IntoIterator<Item = Problem>>(&mut self, problems: T) {
        problems.into_iter().for_each(|problem| self.add(problem));
    }
}

/// Failures that leave no state behind from which a collector could find them. Each stays in the list for a while.
#[derive(Debug, Default)]
pub struct RecentProblems(Mutex<BTreeMap<(Kind, Subject), (Problem, Duration)>>);

impl RecentProblems {
    /// List `problem` for the time `lasts`. It replaces one of the same kind and subject.
    pub fn note(&self, problem: Problem, lasts: Duration) {
        self.note_at(problem, lasts, SystemClock.monotonic());
    }

    fn note_at(&self, problem: Problem, lasts: Duration, now: Duration) {
        let mut all = lock(&self.0);
        if all.len() >= MAX_RECENT {
            all.retain(|_, (_, until)| *until > now);
        }
        if all.len() < MAX_RECENT {
            all.insert(
                (problem.kind, problem.subject.clone()),
                (problem, now.saturating_add(lasts)),
            );
        }
    }

    /// Add those that still last.
    pub(crate) fn find(&self, now: Duration, found: &mut Problems) {
        let mut all = lock(&self.0);
        all.retain(|_, (_, until)| *until > now);
        for (problem, _) in all.values() {
            found.add_copy(problem);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    fn empty() -> Problems {
        Problems::new(Purpose::Report, Timestamp(0), Duration::ZERO)
    }

    #[test]
    fn no_kind_pushes_another_out_and_the_metric_counts_all() {
        for seed in seeds(20) {
            let mut random = Random(seed);
            let mut found = empty();
            let counts = Vec::from_iter(Kind::ALL.iter().map(|it| (*it, random.index(50))));
            for (kind, count) in &counts {
                for number in 0..*count {
                    let problem = Problem::new(*kind, Subject::Client(number.to_string()), "");
                    found.add(problem);
                }
            }

            let mut page = Page::new(Duration::ZERO, Timestamp(0), false);
            found.write(&mut page);
            let (text, list) = (page.finish(), found.into_list());
            for (kind, count) in counts {
                let listed = list.iter().filter(|it| it.kind == kind).count();
                assert_eq!(listed, count.min(PER_KIND + 1), "seed {seed}");
                let (name, severity) = (kind.name(), kind.severity().name());
                let series =
                    format!("{{kind=\"{name}\",severity=\"{severity}\",subject=\"\"}} {count}\n");
                assert!(text.contains(&series), "seed {seed}: {series}{text}");
            }
        }
    }

    #[test]
    fn many_notes_stay_notes_and_push_out_no_warning() {
        let mut found = empty();
        for number in 0..25 {
            found.add(
                Problem::for_group(Kind::GroupStuck, &number.to_string(), "pauses")
                    .with_severity(Severity::Note),
            );
        }
        found.add(Problem::for_group(Kind::GroupStuck, "last", "is stuck"));
        let mut page = Page::new(Duration::ZERO, Timestamp(0), false);
        found.write(&mut page);
        let text = page.finish();
        for (severity, count) in [("note", 25), ("warning", 1)] {
            assert!(
                text.contains(&format!(
                    "\"group_stuck\",severity=\"{severity}\",subject=\"\"}} {count}\n"
                )),
                "{text}"
            );
        }
        let list = found.into_list();
        let warnings = list.iter().filter(|it| it.severity == Severity::Warning);
        assert_eq!(
            Vec::from_iter(warnings.map(|it| &*it.text)),
            ["group last is stuck"]
        );
        assert_eq!(list.last().unwrap().unlisted, 5);
    }

    #[test]
    fn a_quoted_client_cannot_pass_for_a_command_on_this_node_or_from_another() {
        let problem = Problem {
            evidence: vec!["`reboot`".to_owned()],
            ..Problem::for_group(Kind::GroupStuck, "`reboot`", "is stuck").with_detail("`reboot`\n")
        };
        let mut found = empty();
        found.add(problem.clone());
        let sent = ottla_protocol::declared::ottla_problems::ListedProblem::from(problem);
        for problem in [found.into_list().remove(0), sent.into()] {
            assert!(
                !(problem.line() + &problem.evidence[0]).contains(['`', '\n']),
                "{problem:?}"
            );
        }
    }

    #[test]
    fn a_full_disk_is_not_also_almost_full() {
        let mut found = empty();
        for (kind, path) in [
            (Kind::DiskLow, "/a"),
            (Kind::DiskLow, "/b"),
            (Kind::DiskFull, "/a"),
        ] {
            found.add(Problem::new(
                kind,
                Subject::Directory(path.to_owned()),
                path,
            ));
        }
        found.drop_superseded();
        let left = found.into_list().into_iter().map(|it| (it.kind, it.text));
        assert_eq!(
            Vec::from_iter(left),
            [
                (Kind::DiskFull, "/a".to_owned()),
                (Kind::DiskLow, "/b".to_owned())
            ]
        );
    }

    #[test]
    fn a_recent_problem_ends_unless_it_is_noted_again() {
        let (recent, at) = (RecentProblems::default(), Duration::from_secs);
        for (topic, second) in [("a", 0), ("b", 0), ("a", 5)] {
            let problem = Problem::new(Kind::RetentionFailing, Subject::Topic(topic.into()), "");
            recent.note_at(problem, at(10), at(second));
        }
        let listed = [9, 10, 15].map(|second| {
            let mut found = empty();
            recent.find(at(second), &mut found);
            found.into_list().len()
        });
        assert_eq!(listed, [2, 1, 0]);
    }
}
