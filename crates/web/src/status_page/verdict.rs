//! The lines at the top of a page. The overview says whether clients are affected, and has the causes of `cluster_health`
//! as `ottla cluster status` has them. Other pages only say what they lack. No I/O.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use maud::{Html, html};
use ottla_health::{Cause, ClusterState, Controllers, Impact, Severity, Standing, explain};
use ottla_protocol::declared::ottla_status::GroupStatus;
use ottla_protocol::group_type::GroupType;
use ottla_telemetry::problem::broker_ids::listed;
use ottla_telemetry::problem::{Kind, Problem, Subject, named, sentence};
use ottla_text::first_of;

use super::layout::{group_link, offset_url};
use super::peers::Absence;
use super::reports::{Groups, Reports};
use super::units::{count, counted, signed};

/// Number of groups or records that are named in a line.
const NAMED: usize = 5;
/// Number of details under a line.
const DETAILS: usize = 100;

/// A line about something that the page lacks.
fn unknown(text: String, advice: &str) -> Problem {
    Problem::new(Kind::Unchecked, Subject::Node, text).with_advice(advice)
}

fn with_consequences(cause: Cause) -> Problem {
    let mut problem = cause.problem;
    if !cause.effect.is_empty() {
        problem
            .evidence
            .push(format!("Consequences: {}.", cause.effect));
    }
    let consequences = cause.consequences.iter().map(|it| sentence(it));
    problem.evidence.extend(consequences);
    problem
}

/// The line of a node that may have missed changes of the metadata.
pub(crate) fn cut_off(node: i32) -> Problem {
    let text = format!("node {node} has no contact with an active controller");
    let advice = "What it shows of brokers, topics and leaders may be out of date.";
    unknown(text, advice)
}

/// The problem that a coordinator has reported with the one group that it was asked for.
pub(crate) fn reported_by_coordinator(reports: &Reports) -> Option<Problem> {
    let sent = reports.nodes().find_map(|(_, it)| it.problems.first())?;
    Some(Problem::new(Kind::Other, Subject::Node, &sent.what).with_advice(&sent.advice))
}

/// The line for groups whose coordinators have told nothing, if there are any.
pub(crate) fn missing_groups(groups: &Groups) -> Option<Problem> {
    let shards = listed(&groups.missing_shards);
    let advice =
        format!("No coordinator answers for the partitions {shards} of __consumer_offsets.");
    (!shards.is_empty()).then(|| unknown("some consumer groups are unknown".to_owned(), &advice))
}

/// The line for the groups whose lag is unknown, if there are any.
fn unknown_lags(groups: &[GroupStatus]) -> Option<Problem> {
    // The coordinator never knows the lag of a share group.
    let has_lag = |it: &&GroupStatus| GroupType::parse(&it.protocol) != GroupType::Share;
    let groups = groups.iter().filter(|it| !it.is_lag_complete);
    let names = Vec::from_iter(groups.filter(has_lag).map(|it| named(&it.id)));
    let text = counted(names.len() as u64, "group has", "groups have") + " a lag that is unknown";
    let line = unknown(text, "The leader of a partition has not told it yet.");
    (!names.is_empty()).then(|| line.with_detail(first_of(&names, NAMED)))
}

/// Add to `cluster`, which is what the metadata says, what the brokers have told. Returns the brokers that have sent a report,
/// but no list of problems.
pub(crate) fn add_reports(
    cluster: &mut ClusterState,
    reports: &Reports,
    mut lists: HashMap<i32, Result<Vec<Problem>, Absence>>,
) -> Vec<i32> {
    let mut unlisted = Vec::new();
    let mut problems = lists.values().flatten().flatten();
    // Without a token, this node cannot ask brokers that are well.
    let lacks_token =
        problems.any(|it| it.kind == Kind::TokenNotRenewed && it.severity == Severity::Problem);
    for broker in &mut cluster.brokers {
        let id = broker.id;
        match reports.absences().find(|(absent, _)| *absent == id) {
            Some((_, why @ (Absence::Late | Absence::Silent(_)))) if !lacks_token => {
                broker.standing = Standing::Unreachable(why.reason().to_owned())
            }
            Some((_, Absence::Down)) => {
                broker.add_problems_of_fenced(
                    lists.remove(&id).and_then(Result::ok).unwrap_or_default(),
                );
            }
            Some((_, why)) => {
                let why = why.reason();
                (cluster.unchecked)
                    .push(format!("disks, traffic and clients of broker {id}: {why}"));
            }
            None => {}
        }
        let Some((_, node)) = reports.nodes().find(|(sender, _)| *sender == id) else {
            continue;
        };
        match lists.remove(&id) {
            Some(Ok(problems)) => broker.problems.extend(problems),
            Some(Err(why)) => {
                unlisted.push(id);
                (cluster.unchecked).push(format!("the problems of broker {id}: {}", why.reason()));
            }
            None => unlisted.push(id),
        }
        let factors = node.default_replicas.iter();
        (cluster.default_replicas).add(factors.map(|factor| usize::try_from(*factor).unwrap_or(0)));
    }
    unlisted
}

/// That this node reaches no controller does not show that none is active, as long as another broker has no such trouble.
pub(crate) fn limit_to_evidence(
    cluster: &mut ClusterState,
    unlisted: &[i32],
    reports: &Reports,
    own_id: i32,
) {
    let is_cut_off = |it: &Problem| matches!(it.kind, Kind::CutOff | Kind::NotReady);
    let has_answered =
        |id| reports.nodes().any(|(sender, _)| sender == id) && !unlisted.contains(&id);
    let mut others = cluster
        .brokers
        .iter()
        .filter(|it| it.id != own_id && has_answered(it.id));
    if matches!(cluster.controllers, Controllers::Inactive(_))
        && let Some(witness) = others.find(|it| !it.problems.iter().any(is_cut_off))
    {
        let what = format!(
            "the controllers, which broker {} reaches, but not this node",
            witness.id
        );
        cluster.unchecked.push(what);
        cluster.controllers = Controllers::Unchecked;
    }
}

/// The lines of the overview, the worst first. `cut_off` is the line of this node, if it is cut off.
pub(crate) fn cluster_problems(
    cluster: &ClusterState,
    reports: &Reports,
    groups: &Groups,
    cut_off: Option<Problem>,
) -> Vec<Problem> {
    let causes = explain(cluster);
    let outage = causes.iter().position(|cause| cause.is_outage);
    let mut lines = Vec::from_iter(causes.into_iter().map(with_consequences));
    let gaps = [cut_off, unknown_lags(&groups.known), missing_groups(groups)];
    let gaps = gaps.into_iter().flatten();
    match outage {
        Some(at) => lines[at]
            .evidence
            .extend(gaps.map(|it| format!("{} {}", sentence(&it.line()), it.advice))),
        None => lines.extend(gaps),
    }
    lines.extend(cut_problems(reports));
    lines.sort_by_key(|line| (!line.is_urgent, line.severity));
    lines
}

/// The lines of another page: the brokers that are missing from it.
pub(crate) fn absence_problems(reports: &Reports) -> Vec<Problem> {
    let absences = reports.absences().map(|(id, why)| {
        let what = format!("Broker {id} is missing from this page: {}.", why.reason());
        unknown(what, "")
    });
    absences.chain(cut_problems(reports)).collect()
}

fn cut_problems(reports: &Reports) -> impl Iterator<Item = Problem> {
    reports.cut().map(|id| {
        let what = format!("Broker {id} has more rows than fit into its report.");
        unknown(what, "Some are missing here.")
    })
}

/// The verdict of the overview. `quiet` counts the lines that are folded away.
pub(crate) fn summary(impact: &Impact, lines: &[Problem], quiet: Option<&str>) -> Html {
    let (folded, shown): (Vec<_>, Vec<_>) =
        lines.iter().cloned().partition(|it| it.severity.is_quiet());
    html! {
        p id="impact" class={ "state " @if impact.is_affected { "bad" } @else { "good" } } {
            (sentence(&impact.text))
            @if shown.is_empty() && !impact.is_affected { " Everything works." }
        }
        (list(&shown))
        @if let Some(quiet) = quiet.filter(|_| !folded.is_empty()) {
            details #notes { summary { "Details: " (quiet) } (list(&folded)) }
        }
    }
}

/// The lines, if there are any.
pub(crate) fn list(lines: &[Problem]) -> Html {
    html! { @if !lines.is_empty() { ul.state { @for line in lines { (item(line)) } } } }
}

fn item(line: &Problem) -> Html {
    html! {
        li class=[line.is_urgent.then_some("bad")] {
            @if line.severity == Severity::Muted { "Muted: " }
            strong data-kind=(line.kind.name()) { (with_commands(&sentence(&line.line()))) } " "
            (with_commands(&line.advice))
            @if !line.evidence.is_empty() || matches!(line.subject, Subject::Group(_)) { (details(line)) }
        }
    }
}

/// Commands are between backticks.
pub(crate) fn with_commands(text: &str) -> Html {
    html! {
        @for (number, part) in text.split('`').enumerate() {
            @if number % 2 == 0 { (part) } @else { code { (part) } }
        }
    }
}

fn details(line: &Problem) -> Html {
    // By this id, the script keeps them open while the figures in the line change.
    let mut id = DefaultHasher::new();
    (line.kind.name(), line.subject.parts(), &line.advice).hash(&mut id);
    let more = line.evidence.len().saturating_sub(DETAILS);
    html! {
        details id={ "line-" (id.finish()) } {
            summary { "Details" }
            @if let Subject::Group(id) = &line.subject { div { "Group: " (group_link(id)) } }
            @for offset in line.offsets.iter().take(NAMED) {
                div {
                    // A client that commits automatically has committed the record that it is processing.
                    a href=(offset_url(offset, (offset.committed - 1).max(0))) {
                        "Show the records around offset " (signed(offset.committed)) " of " (offset.topic) "-" (offset.partition)
                    }
                    ": " (counted(offset.lag.unsigned_abs(), "record waits", "records wait")) "."
                }
            }
            @for detail in line.evidence.iter().take(DETAILS) { p { (with_commands(detail)) } }
            @if more > 0 { p { "And " (count(more as u64)) " more." } }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::declared::ottla_status::{NodeStatus, OttlaStatusResponse};

    use super::*;
    use ottla_health::{BrokerState, PartitionState, TopicState};

    fn report_of(node: NodeStatus) -> Result<OttlaStatusResponse, Absence> {
        Ok(OttlaStatusResponse {
            node: Some(node),
            ..OttlaStatusResponse::default()
        })
    }

    /// The lines for two brokers, of which the first is well, and whether everything is said to work.
    fn verdict(
        second: Result<OttlaStatusResponse, Absence>,
        topics: Vec<TopicState>,
        groups: &Groups,
    ) -> (Vec<String>, bool) {
        let broker = |id| BrokerState {
            id,
            ..BrokerState::default()
        };
        let mut cluster = ClusterState {
            brokers: vec![broker(1), broker(2)],
            topics,
            ..ClusterState::default()
        };
        let reports = Reports(vec![(1, report_of(NodeStatus::default())), (2, second)]);
        add_reports(
            &mut cluster,
            &reports,
            HashMap::from([1, 2].map(|id| (id, Ok(Vec::new())))),
        );
        let lines = cluster_problems(&cluster, &reports, groups, None);
        let html = summary(&cluster.impact(), &lines, None).into_string();
        let texts = lines
            .iter()
            .map(|it| sentence(&it.line()).replace('\u{a0}', " "));
        (texts.collect(), html.contains("Everything works"))
    }

    #[test]
    fn everything_works_only_if_every_broker_says_so() {
        let of = |second| verdict(second, Vec::new(), &Groups::default());
        let only = |line: &str| (vec![line.to_owned()], false);
        assert_eq!(of(report_of(NodeStatus::default())), (Vec::new(), true));
        assert_eq!(
            of(Err(Absence::Silent("it hangs".to_owned()))),
            only("Broker 2 does not answer: it hangs.")
        );
        assert_eq!(
            of(Err(Absence::Refusing("it is old".to_owned()))),
            only("Not checked: disks, traffic and clients of broker 2: it is old.")
        );
    }

    #[test]
    fn groups_are_named_if_their_lag_is_unknown() {
        let group = |id: &str, is_lag_complete| GroupStatus {
            id: id.to_owned(),
            protocol: id.to_owned(),
            is_lag_complete,
            ..GroupStatus::default()
        };
        let groups = Groups {
            known: vec![
                group("near", true),
                group("far", false),
                group("share", false),
            ],
            missing_shards: vec![7],
        };
        assert_eq!(
            verdict(report_of(NodeStatus::default()), Vec::new(), &groups).0,
            [
                "1 group has a lag that is unknown: far.",
                "Some consumer groups are unknown.",
            ]
        );
    }

    #[test]
    fn many_topics_and_unknown_groups_are_folded_under_their_cause() {
        let topic = |number| TopicState {
            name: format!("t{number}"),
            partitions: vec![PartitionState {
                leader: -1,
                replicas: vec![2],
                ..PartitionState::default()
            }],
            ..TopicState::default()
        };
        let groups = Groups {
            missing_shards: vec![7],
            ..Groups::default()
        };
        let silent = Err(Absence::Silent("it hangs".to_owned()));
        let (lines, _) = verdict(silent, (0..12).map(topic).collect(), &groups);
        assert_eq!(lines, ["Broker 2 does not answer: it hangs."]);
    }
}
