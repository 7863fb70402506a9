//! Evaluates the groups and the transactions that this broker coordinates, every few seconds and on a blocking thread. The
//! command, the pages and the metric all read the resulting snapshot, so none of them asks a coordinator or reads a log.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::lag::{GroupLags, sample_shard};
use ottla_coordinator::group::sample::GroupView;
use ottla_metadata::image::MetadataImage;
use ottla_node::broker::Broker;
use ottla_node::broker::stalled_partitions::MAX_STALLS;
use ottla_protocol::declared::ottla_status::{GroupStatus, OffsetStatus};
use ottla_protocol::ids::Offset;
use ottla_runtime::computation::spawn;
use ottla_telemetry::events::words::{counted, rough_span, shortened};
use ottla_telemetry::events::{Action, Event, Kind as EventKind};
use ottla_telemetry::problem::{Kind, Problem, Severity, Subject};
use tokio::runtime::Handle;

use super::group_progress::{Committed, Place, Progress};
use super::group_troubles::{going_on, has_rebalanced};
use super::stuck_group::{Answer, Stall};
use super::unassigned::Unassigned;
use super::{group_troubles, stuck_group};
use crate::group_members::{classic_groups, members};
use crate::group_summary::{commits_offsets, summary, to_i64};

/// The leader is asked about the same offset again after this time.
const ANSWER_LASTS: Duration = Duration::from_secs(30);
/// A group counts as having members for this long after a rebalance, ms. One that crashes at once is hardly ever in a sample.
const JUST_REBALANCED_MS: i64 = 30_000;
/// A group without members is in a crash loop after this many rebalances.
const CRASH_LOOP: usize = 4;
/// After a rebalance, a cooperative group may need another one, ms.
const SETTLING_MS: i64 = 15_000;

/// With this many groups on a broker, lists show them as of the last evaluation. Fewer are cheap to sample anew.
const MANY_GROUPS: usize = 1000;

/// A topic, a partition, a committed offset, and the client id of its consumer.
type Question = (String, i32, i64, Option<String>);

/// What an evaluation reads.
pub struct Sources<'a> {
    pub broker: &'a Broker,
    pub runtime: &'a Handle,
    pub image: &'a MetadataImage,
    /// Asks the leaders what they find at these offsets. Blocks.
    pub ask_leaders: &'a dyn Fn(&[OffsetStatus]) -> Vec<Answer>,
}

/// What one evaluation leaves for the next.
#[derive(Debug, Default)]
pub struct GroupEvaluator {
    groups: HashMap<Arc<str>, Progress>,
    /// Each with when it was asked for.
    answers: HashMap<Question, (Duration, Answer)>,
    unassigned: Unassigned,
    snapshot: Arc<[Problem]>,
}

/// The result of an evaluation.
pub struct Evaluation {
    pub snapshot: Arc<[Problem]>,
    /// The lag of each group for which it is known.
    pub lags: HashMap<Arc<str>, i64>,
    pub has_all_lags: bool,
    /// The groups of each shard that has answered, if there are [`MANY_GROUPS`].
    pub rows: HashMap<usize, Vec<GroupStatus>>,
}

/// A group in one evaluation.
struct Group<'a> {
    view: GroupView,
    offsets: Vec<Committed>,
    /// The newest comes first.
    events: &'a [&'a Event],
    stalls: Vec<Stall>,
}

impl GroupEvaluator {
    /// Blocks. The groups of a shard that does not answer keep their problems.
    pub fn evaluate(&mut self, sources: &Sources<'_>) -> Evaluation {
        let broker = sources.broker;
        let events = (broker.telemetry().events)
            .list(&|it| EventKind::from_event(it) == EventKind::Rebalance);
        let mut by_group = HashMap::<&str, Vec<&Event>>::new();
        for event in &events {
            by_group
                .entry(event.group.as_deref().unwrap_or_default())
                .or_default()
                .push(event);
        }
        let mut lags = GroupLags::new(broker.leaders());
        let mut groups = Vec::new();
        let mut silent = Vec::new();
        let mut rows = HashMap::<_, Vec<_>>::new();
        // One shard at a time, so that the other workers stay free for clients.
        for shard in broker
            .groups()
            .led_shards()
            .into_iter()
            .take_while(|_| !broker.shutdown().is_requested())
        {
            let Some(sample) = spawn::block_on(
                sources.runtime,
                sample_shard(broker.groups(), shard, Default::default()),
            ) else {
                silent.push(shard);
                continue;
            };
            let rows = rows.entry(shard).or_default();
            for view in sample.groups {
                let events = by_group
                    .get(&*shortened(&view.id))
                    .map_or(&[][..], Vec::as_slice);
                let group = self.sample(sources, view, events, &mut lags);
                rows.push(summary(&group.view, group.offsets.iter().map(|it| it.lag)));
                groups.push(group);
            }
        }
        groups.sort_unstable_by(|a, b| a.view.id.cmp(&b.view.id));
        let is_silent = |id: &str| {
            broker
                .groups()
                .shard_of(id)
                .is_some_and(|it| silent.contains(&it))
        };
        let sampled = HashSet::<&str>::from_iter(groups.iter().map(|it| &*it.view.id));
        self.groups
            .retain(|id, _| sampled.contains(&**id) || is_silent(id));
        self.add_answers(sources, &mut groups);

        let mut problems = self.problems_of(&groups, sources, &mut lags);
        let kept = self
            .snapshot
            .iter()
            .filter(|it| matches!(&it.subject, Subject::Group(id) if is_silent(id)));
        problems.extend(kept.cloned());
        problems.extend(spawn::block_on(sources.runtime, broker.old_transactions()));
        self.snapshot = problems.into();

        let all = rows
            .values()
            .flatten()
            .filter(|it| commits_offsets(&it.protocol));
        let known = all.clone().filter(|it| it.is_lag_complete);
        let lags = HashMap::from_iter(known.map(|it| (Arc::from(&*it.id), it.lag)));
        let has_all_lags = silent.is_empty() && lags.len() == all.count();
        rows.retain(|_, _| groups.len() >= MANY_GROUPS);
        Evaluation {
            snapshot: Arc::clone(&self.snapshot),
            lags,
            has_all_lags,
            rows,
        }
    }

    fn problems_of(
        &mut self,
        groups: &[Group<'_>],
        sources: &Sources<'_>,
        lags: &mut GroupLags<'_>,
    ) -> Vec<Problem> {
        let broker = sources.broker;
        let now = broker.now();
        let mut problems = Vec::new();
        for group in groups {
            let Group { view, events, .. } = group;
            problems.extend(group_troubles::missed(
                &view.id,
                &broker.leaders().missed_by(view),
            ));
            problems.extend(group_troubles::returned_after_expiry(
                &view.id, events, now.0,
            ));
            let of_progress = self
                .groups
                .get(&view.id)
                .and_then(|it| group.judge(it, sources, lags));
            let is_rebalancing = view.members > 0 && view.state != "Stable";
            problems.extend(group_troubles::problem(
                &view.id,
                events,
                is_rebalancing,
                of_progress,
                now.0,
            ));
        }
        let settled = groups.iter().filter(|it| {
            it.view.state == "Stable" && !has_rebalanced(it.events, SETTLING_MS, now.0)
        });
        let described = classic_groups(broker, settled.map(|it| &it.view));
        let described = spawn::block_on(sources.runtime, described);
        let partitions = |name: &str| {
            sources
                .image
                .topics
                .by_name(name)
                .map_or(0, |it| it.partition_count())
        };
        problems.extend(
            self.unassigned
                .find(&described, &partitions, broker.clock().monotonic()),
        );
        problems
    }

    /// Add the present offsets of a group to its progress.
    fn sample<'a>(
        &mut self,
        sources: &Sources<'_>,
        mut view: GroupView,
        events: &'a [&'a Event],
        lags: &mut GroupLags<'_>,
    ) -> Group<'a> {
        let broker = sources.broker;
        view.offsets
            .retain(|(topic, index, _)| lags.exists(topic, *index));
        let offsets = Vec::from_iter(view.offsets.iter().map(|(topic, index, at)| {
            let known = lags.partition_lag(&view.id, topic, *index, *at);
            Committed {
                place: (Arc::clone(topic), *index),
                offset: at.0,
                lag: known.as_ref().map(|it| it.lag.records),
                is_beyond_end: known.is_some_and(|it| it.is_beyond_end),
            }
        }));
        let now = broker.clock().monotonic();
        let progress = self
            .groups
            .entry(Arc::clone(&view.id))
            .or_insert_with(|| Progress::new(&offsets, now));
        let has_members =
            view.members > 0 || has_rebalanced(events, JUST_REBALANCED_MS, broker.now().0);
        progress.sample(&offsets, has_members, now);
        let mut group = Group {
            view,
            offsets,
            events,
            stalls: Vec::new(),
        };
        group.stalls = group.find_stalls(progress, sources, lags);
        group
    }

    /// Give each stall its answer. Those that do not fit into one request are asked for in the next evaluations.
    fn add_answers(&mut self, sources: &Sources<'_>, groups: &mut [Group<'_>]) {
        let now = sources.broker.clock().monotonic();
        let question = |at: &OffsetStatus| {
            (
                at.topic.clone(),
                at.partition,
                at.committed,
                at.client_id.clone(),
            )
        };
        let mut known = std::mem::take(&mut self.answers);
        let mut due = HashMap::new();
        for (rank, Stall { at, .. }) in groups.iter().flat_map(|it| it.stalls.iter().enumerate()) {
            let key = question(at);
            self.answers.extend(known.remove_entry(&key));
            let asked = self.answers.get(&key).map(|(asked, _)| *asked);
            if asked.is_none_or(|it| now >= it + ANSWER_LASTS) {
                due.entry(key).or_insert(((asked, rank), at));
            }
        }
        let mut due = Vec::from_iter(due.into_values());
        due.sort_by_key(|(turn, _)| *turn);
        let stalls = Vec::from_iter(due.into_iter().take(MAX_STALLS).map(|(_, at)| at.clone()));
        for (at, answer) in stalls.iter().zip((sources.ask_leaders)(&stalls)) {
            let last = self.answers.entry(question(at)).or_default();
            last.0 = now;
            if answer.led.is_some() {
                last.1 = answer;
            }
        }
        for stall in groups.iter_mut().flat_map(|it| &mut it.stalls) {
            if let Some((_, answer)) = self.answers.get(&question(&stall.at)) {
                stall.answer = answer.clone();
            }
        }
    }
}

impl Group<'_> {
    /// The stalled partitions that a member owns. All count if the members keep coming and going without a commit.
    fn find_stalls(
        &self,
        progress: &Progress,
        sources: &Sources<'_>,
        lags: &mut GroupLags<'_>,
    ) -> Vec<Stall> {
        let stalled = progress.stalled(&self.offsets);
        if stalled.is_empty() {
            return Vec::new();
        }
        let members = spawn::block_on(sources.runtime, members(sources.broker, &self.view));
        let mut owners = HashMap::<Place, _>::new();
        for member in &members {
            for (topic, indexes) in &member.partitions {
                owners.extend(
                    indexes
                        .iter()
                        .map(|index| ((topic.as_str().into(), *index), member)),
                );
            }
        }
        let advancing = HashSet::<_>::from_iter(
            progress
                .advancing()
                .filter_map(|it| Some(&owners.get(it)?.id)),
        );
        let is_crash_loop = owners.is_empty()
            && progress.advancing().next().is_none()
            && going_on(
                self.events,
                Action::Rebalanced,
                CRASH_LOOP,
                sources.broker.now().0,
            )
            .is_some();
        let stalls = stalled.into_iter().filter_map(|(committed, waited)| {
            let owner = owners.get(&committed.place);
            let (topic, partition) = &committed.place;
            let known =
                lags.partition_lag(&self.view.id, topic, *partition, Offset(committed.offset))?;
            (owner.is_some() || is_crash_loop).then(|| Stall {
                at: OffsetStatus {
                    topic: topic.to_string(),
                    partition: *partition,
                    committed: committed.offset,
                    end: known.end.0,
                    lag: known.lag.records,
                    behind_ms: -1,
                    client_id: owner.map(|it| it.client_id.clone()),
                },
                waited,
                is_beyond_end: committed.is_beyond_end,
                is_alone: owner.is_some_and(|it| advancing.contains(&it.id)),
                answer: Answer::default(),
            })
        });
        let mut stalls = Vec::from_iter(stalls);
        stalls.sort_by(|a, b| (&a.at.topic, a.at.partition).cmp(&(&b.at.topic, b.at.partition)));
        stalls
    }

    /// The problem of a group that is deserted, stuck or behind.
    fn judge(
        &self,
        progress: &Progress,
        sources: &Sources<'_>,
        lags: &mut GroupLags<'_>,
    ) -> Option<Problem> {
        let id = &self.view.id;
        let known = self.offsets.iter().filter_map(|it| it.lag);
        let lag = usize::try_from(known.fold(0, i64::saturating_add)).unwrap_or(0);
        let said = |kind, state: &'static str| {
            Problem::for_group(kind, id, state)
                .with_detail(format!("its lag is {}", counted(lag, "record")))
        };
        if progress.is_deserted() {
            let severity = if progress.was_steady() {
                Severity::Warning
            } else {
                Severity::Note
            };
            return (lag > 0).then(|| {
                said(Kind::GroupDeserted, "has no consumers, but records to read")
                    .with_severity(severity)
            });
        }
        let rhythm = progress.rhythm();
        let moving = progress
            .moving(&self.offsets)
            .take_while(|_| progress.is_behind());
        let ages = moving.filter_map(|it| {
            let known = lags.partition_lag(id, &it.place.0, it.place.1, Offset(it.offset))?;
            known.age_ms(sources.broker.now())
        });
        let behind = ages
            .max()
            .filter(|ms| *ms >= to_i64(rhythm.limit.as_millis()))
            .map(|ms| {
                let mut problem = said(Kind::GroupBehind, "does not catch up");
                problem.detail += &format!(", and the oldest has waited for {}", rough_span(ms));
                problem
            });
        let stuck = stuck_group::problem(id, &self.stalls, rhythm);
        stuck.into_iter().chain(behind).min_by_key(|it| it.severity)
    }
}
