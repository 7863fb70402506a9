//! The lines at the top of a page. The overview says whether clients are affected, and has the causes of `cluster_health`
//! as `ottla cluster status` has them. It adds the troubles of groups. Other pages only say what they lack. No I/O.

use std::hash::{DefaultHasher, Hash, Hasher};

use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_storage::TailKind;

use super::events::Events;
use super::group_troubles;
use super::html::Html;
use super::layout::{group_link, record_link};
use super::peers::Absence;
use super::reports::{Groups, Reports};
use super::units::{count, counted, signed};
use crate::cluster_health::{
    Cause, ClusterState, Impact, KeptTails, Severity, Standing, explain, listed,
};

/// Number of groups or records that are named in a line.
const NAMED: usize = 5;
/// Number of details under a line.
const DETAILS: usize = 100;

/// Something to look at.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Line {
    severity: Severity,
    /// Whether clients are affected or data is in danger.
    is_urgent: bool,
    /// What is wrong.
    pub(super) what: String,
    /// The groups it is about.
    groups: Vec<String>,
    /// What to do.
    advice: String,
    /// The committed offsets it is about.
    pub(super) records: Vec<OffsetStatus>,
    /// The title under which the details are folded.
    summary: String,
    details: Vec<String>,
}

/// With a capital and a full stop.
fn sentence(text: &str) -> String {
    let mut text = format!("{text}.");
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

impl Line {
    pub(super) fn new(severity: Severity, what: String, advice: &str) -> Self {
        Self {
            severity,
            is_urgent: false,
            what,
            groups: Vec::new(),
            advice: advice.to_owned(),
            records: Vec::new(),
            summary: String::new(),
            details: Vec::new(),
        }
    }

    pub(super) fn naming(self, groups: Vec<String>) -> Self {
        Self { groups, ..self }
    }

    pub(super) fn with_details(self, summary: &str, details: impl Iterator<Item = String>) -> Self {
        Self {
            summary: summary.to_owned(),
            details: details.collect(),
            ..self
        }
    }

    fn of(cause: Cause) -> Self {
        let summary = match cause.effect.as_str() {
            "" => "Consequences".to_owned(),
            effect => format!("Consequences: {effect}"),
        };
        let line = Self {
            is_urgent: cause.is_urgent,
            ..Self::new(cause.severity, sentence(&cause.text), &cause.advice)
        };
        line.with_details(&summary, cause.consequences.iter().map(|it| sentence(it)))
    }

    /// The line of a node that may have missed changes of the metadata.
    pub(super) fn cut_off(node: i32) -> Self {
        let what = format!("Node {node} has no contact with an active controller.");
        let advice = "What it shows of brokers, topics and leaders may be out of date.";
        Self::new(Severity::Unknown, what, advice)
    }

    /// The problem that a coordinator has reported with the one group that it was asked for.
    pub(super) fn of_group(reports: &Reports) -> Option<Self> {
        let problem = reports
            .nodes()
            .find_map(|(_, node)| node.problems.first())?;
        Some(Self::new(
            Severity::Warning,
            problem.what.clone(),
            &problem.advice,
        ))
    }

    /// The line for groups whose coordinators have told nothing, if there are any.
    pub(super) fn of_missing(groups: &Groups) -> Option<Self> {
        let shards = listed(&groups.missing_shards);
        let advice =
            format!("No coordinator answers for the partitions {shards} of __consumer_offsets.");
        let what = "Some consumer groups are unknown.".to_owned();
        (!shards.is_empty()).then(|| Self::new(Severity::Unknown, what, &advice))
    }
}

/// Add to `cluster`, which is what the metadata says, what the brokers have told.
pub(super) fn add_reports(cluster: &mut ClusterState, reports: &Reports) {
    for broker in &mut cluster.brokers {
        let id = broker.id;
        match reports.absences().find(|(absent, _)| *absent == id) {
            Some((_, Absence::Silent(why))) => broker.standing = Standing::Unreachable(why.clone()),
            Some((_, Absence::Refusing(why))) => {
                (cluster.unchecked)
                    .push(format!("disks, traffic and clients of broker {id}: {why}"));
            }
            Some((_, Absence::Down)) | None => {}
        }
        let Some((_, node)) = reports.nodes().find(|(sender, _)| *sender == id) else {
            continue;
        };
        let failed = node.directories.iter().filter(|dir| dir.is_failed);
        broker.offline_dirs = failed.map(|dir| dir.path.clone()).collect();
        let tails = node.kept_tails.iter().map(|tails| KeptTails {
            kind: match tails.is_committed {
                true => TailKind::Committed,
                false => TailKind::Doubtful,
            },
            named: tails.named.clone(),
            count: usize::try_from(tails.count).unwrap_or(0),
        });
        broker.kept_tails = tails.collect();
        broker.reported.clone_from(&node.problems);
        let factors = node.default_replicas.iter();
        (cluster.default_replicas).add(factors.map(|factor| usize::try_from(*factor).unwrap_or(0)));
    }
}

/// The lines of the overview, the worst first. `cut_off` is the line of this node, if it is cut off.
pub(super) fn of_cluster(
    cluster: &ClusterState,
    reports: &Reports,
    groups: &Groups,
    events: &Events,
    cut_off: Option<Line>,
) -> Vec<Line> {
    let causes = explain(cluster);
    let outage = causes.iter().position(|cause| cause.is_outage);
    let mut lines: Vec<_> = causes.into_iter().map(Line::of).collect();
    let unknown_lags = group_troubles::unknown_lags(&groups.known);
    let gaps = [cut_off, unknown_lags, Line::of_missing(groups)];
    for gap in gaps.into_iter().flatten() {
        match outage {
            Some(at) => {
                lines[at]
                    .details
                    .push(format!("{} {}", gap.what.replace(':', "."), gap.advice))
            }
            None => lines.push(gap),
        }
    }
    lines.extend(group_troubles::lines(&groups.known, events));
    lines.extend(of_cut(reports));
    lines.sort_by_key(|line| (!line.is_urgent, line.severity));
    lines
}

/// The lines of another page: the brokers that are missing from it.
pub(super) fn of_absences(reports: &Reports) -> Vec<Line> {
    let absences = reports.absences().map(|(id, why)| {
        let what = format!("Broker {id} is missing from this page: {}.", why.reason());
        Line::new(Severity::Unknown, what, "")
    });
    absences.chain(of_cut(reports)).collect()
}

fn of_cut(reports: &Reports) -> impl Iterator<Item = Line> {
    reports.cut().map(|id| {
        let what = format!("Broker {id} has more rows than fit into its report.");
        Line::new(Severity::Unknown, what, "Some are missing here.")
    })
}

/// Write the verdict of the overview.
pub(super) fn write(impact: &Impact, lines: &[Line], html: &mut Html) {
    html.markup(match impact.is_affected {
        true => "<p id=\"impact\" class=\"state bad\">",
        false => "<p id=\"impact\" class=\"state good\">",
    });
    html.text(sentence(&impact.text));
    if lines.iter().all(|line| line.severity == Severity::Note) {
        html.markup(" Everything works.");
    }
    list(lines, html.markup("</p>"));
}

/// Write the lines, if there are any.
pub(super) fn list(lines: &[Line], html: &mut Html) {
    if lines.is_empty() {
        return;
    }
    html.markup("<ul class=\"state\">");
    for line in lines {
        html.markup(match line.is_urgent {
            true => "<li class=\"bad\"><strong>",
            false => "<li><strong>",
        });
        with_commands(&line.what, html);
        html.markup("</strong> ");
        groups(&line.groups, html);
        with_commands(&line.advice, html);
        for offset in line.records.iter().take(NAMED) {
            let (topic, partition) = (&offset.topic, offset.partition);
            // A client that commits automatically has committed the record that it is processing.
            let from = OffsetStatus {
                committed: (offset.committed - 1).max(0),
                ..offset.clone()
            };
            record_link(&from, html.markup("<div>"));
            html.text(format_args!(
                "Show the records around offset {} of {topic}-{partition}",
                signed(offset.committed)
            ))
            .markup("</a>: ")
            .text(counted(
                offset.lag.unsigned_abs(),
                "record waits",
                "records wait",
            ))
            .markup(".</div>");
        }
        details(line, html);
        html.markup("</li>");
    }
    html.markup("</ul>");
}

/// Commands are between backticks.
fn with_commands(text: &str, html: &mut Html) {
    for (number, part) in text.split('`').enumerate() {
        match number % 2 {
            0 => html.text(part),
            _ => html.markup("<code>").text(part).markup("</code>"),
        };
    }
}

fn groups(groups: &[String], html: &mut Html) {
    for (index, group) in groups.iter().take(NAMED).enumerate() {
        if index > 0 {
            html.markup(", ");
        }
        group_link(group, html);
    }
    match groups.len() {
        0 => {}
        1..=NAMED => _ = html.markup(". "),
        all => {
            html.markup(" and <a href=\"/groups?sort=lag\">")
                .text(count((all - NAMED) as u64))
                .markup(" more</a>. ");
        }
    }
}

fn details(line: &Line, html: &mut Html) {
    if line.details.is_empty() {
        return;
    }
    // By this id, the script keeps them open while the figures in the line change.
    let mut id = DefaultHasher::new();
    (&line.advice, &line.groups).hash(&mut id);
    html.markup("<details id=\"line-")
        .text(id.finish())
        .markup("\"><summary>")
        .text(&line.summary)
        .markup("</summary>");
    for detail in line.details.iter().take(DETAILS) {
        with_commands(detail, html.markup("<p>"));
        html.markup("</p>");
    }
    if let more @ 1.. = line.details.len().saturating_sub(DETAILS) {
        html.markup("<p>And ")
            .text(count(more as u64))
            .markup(" more.</p>");
    }
    html.markup("</details>");
}

#[cfg(test)]
mod tests {
    use ottla_protocol::declared::ottla_status::{
        DirectoryStatus, GroupStatus, NodeProblem, NodeStatus, OttlaStatusResponse,
    };

    use super::*;
    use crate::cluster_health::{BrokerState, PartitionState, TopicState};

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
        add_reports(&mut cluster, &reports);
        let lines = of_cluster(&cluster, &reports, groups, &Events::default(), None);
        let mut html = Html::default();
        write(&cluster.impact(), &lines, &mut html);
        let text = |line: &Line| format!("{} {}", line.what, line.groups.join(" "));
        let texts = lines
            .iter()
            .map(|it| text(it).trim().replace('\u{a0}', " "));
        (texts.collect(), html.finish().contains("Everything works"))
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
        let node = NodeStatus {
            problems: vec![NodeProblem {
                what: "The disk is almost full.".to_owned(),
                ..NodeProblem::default()
            }],
            directories: vec![DirectoryStatus {
                path: "/data".to_owned(),
                is_failed: true,
                ..DirectoryStatus::default()
            }],
            ..NodeStatus::default()
        };
        assert_eq!(
            of(report_of(node)).0,
            [
                "Directory /data of broker 2 is offline.",
                "Node 2: The disk is almost full."
            ]
        );
    }

    #[test]
    fn groups_are_named_if_they_are_behind_deserted_or_unknown() {
        let group = |id: &str, member_count, behind_ms, is_lag_complete| GroupStatus {
            id: id.to_owned(),
            protocol: id.to_owned(),
            member_count,
            lag: 1,
            is_lag_complete,
            is_stuck: member_count > 0,
            behind_ms,
            ..GroupStatus::default()
        };
        let groups = Groups {
            known: vec![
                group("slow", 2, 60_000, true),
                group("busy", 2, 59_999, true),
                group("far", 1, -1, false),
                group("share", 1, -1, false),
                group("gone", 0, -1, true),
                group("left", 0, -1, true),
            ],
            missing_shards: vec![7],
        };
        assert_eq!(
            verdict(report_of(NodeStatus::default()), Vec::new(), &groups).0,
            [
                "1 group does not catch up: slow",
                "2 groups have no consumers, but records to read: gone left",
                "1 group has a lag that is unknown: far",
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
