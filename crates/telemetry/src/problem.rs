//! Something that is wrong. The status page, `ottla cluster status` and the metric `ottla_problems` all show this type.
//!
//! `kind.rs` has the table of all kinds. A node finds its own problems by asking its collectors (`list.rs`), and sends them
//! in OttlaHealth (`wire.rs`). `cluster_health` merges the lists of all nodes, and adds what is wrong between them.

use ottla_protocol::declared::ottla_problems::ListedProblem;
use ottla_protocol::declared::ottla_status::OffsetStatus;

use self::fact::Fact;
pub use self::kind::Kind;
pub use self::list::{Problems, Purpose, RecentProblems};
pub use self::text::{Text, argument, named};

pub mod audience;
pub mod broker_ids;
pub mod fact;
mod kind;
mod list;
pub mod log_dirs;
pub mod mutes;
pub mod node_refusals;
pub mod outsider;
pub mod own_failures;
pub mod streak;
mod text;
pub mod wire;

/// The client id with which a command asks for made-up topics to find out what ACLs hide. Its errors are no problem.
pub const PROBING_CLIENT_ID: &str = "ottla-probe";

/// Stands for the principal of a problem in its advice, which is also shown to those who may not see principals.
pub const ANY_PRINCIPAL: &str = "--principal PRINCIPAL";

/// How bad a problem is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The cluster is unhealthy, and `ottla cluster status` exits with 1.
    Problem,
    /// Somebody should act, but the cluster is healthy.
    Warning,
    /// Something could not be checked.
    Unknown,
    /// Good to know.
    Note,
    /// A warning or a note that an operator has muted.
    Muted,
}

impl Severity {
    const ALL: [Self; 5] = [
        Self::Problem,
        Self::Warning,
        Self::Unknown,
        Self::Note,
        Self::Muted,
    ];

    /// Whether it is shown only on request.
    pub fn is_quiet(self) -> bool {
        self >= Self::Note
    }

    /// Its name in messages, JSON and the metric.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Problem => "problem",
            Self::Warning => "warning",
            Self::Unknown => "unknown",
            Self::Note => "note",
            Self::Muted => "muted",
        }
    }
}

/// What a problem is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The node that reports it.
    Node,
    Cluster,
    /// A broker or a voter, as others see it.
    Broker(i32),
    /// A data directory, by its path.
    Directory(String),
    Listener(String),
    /// A limit, by its label in `ottla_limit_used`.
    Limit(String),
    Topic(String),
    /// As in `orders-0`.
    Partition(String),
    Group(String),
    /// A client by its `client.id`, or by its address if it has none.
    Client(String),
}

impl Subject {
    /// Its type and its name, as messages and JSON have them.
    pub fn parts(&self) -> (&'static str, String) {
        match self {
            Self::Node => ("node", String::new()),
            Self::Cluster => ("cluster", String::new()),
            Self::Broker(id) => ("broker", id.to_string()),
            Self::Directory(name) => ("directory", name.clone()),
            Self::Listener(name) => ("listener", name.clone()),
            Self::Limit(name) => ("limit", name.clone()),
            Self::Topic(name) => ("topic", name.clone()),
            Self::Partition(name) => ("partition", name.clone()),
            Self::Group(name) => ("group", name.clone()),
            Self::Client(name) => ("client", name.clone()),
        }
    }

    /// A type of a later release counts as the node.
    fn from_parts(of: &str, name: String) -> Self {
        match of {
            "cluster" => Self::Cluster,
            "broker" => name.parse().map_or(Self::Node, Self::Broker),
            "directory" => Self::Directory(name),
            "listener" => Self::Listener(name),
            "limit" => Self::Limit(name),
            "topic" => Self::Topic(name),
            "partition" => Self::Partition(name),
            "group" => Self::Group(name),
            "client" => Self::Client(name),
            _ => Self::Node,
        }
    }

    /// Whether a problem about it tells what applications do, which Describe on the cluster does not allow to see.
    pub const fn is_private(&self) -> bool {
        matches!(self, Self::Group(_) | Self::Client(_))
    }

    /// Its label in the metric. Only names that clients cannot choose become labels.
    fn label(&self) -> &str {
        match self {
            Self::Directory(name) | Self::Listener(name) | Self::Limit(name) => name,
            _ => "",
        }
    }
}

/// Something that is wrong, and what to do about it.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    pub kind: Kind,
    pub severity: Severity,
    /// Whether clients in general are affected, or data is in danger.
    pub is_urgent: bool,
    pub subject: Subject,
    /// What is wrong. It begins in lower case, and has no full stop. Problems of several nodes with the same kind, subject
    /// and text are shown as one.
    pub text: String,
    /// The figures or the error, which may differ from node to node. It follows the text after a colon.
    pub detail: String,
    /// What to do, in sentences, with commands between backticks.
    pub advice: String,
    /// The principal of the client. It is taken out for readers who may not see principals.
    pub principal: Option<String>,
    /// What has happened, in sentences.
    pub evidence: Vec<String>,
    /// The committed offsets that it is about. The page links to their records.
    pub offsets: Vec<OffsetStatus>,
    /// If it stands for problems that were only counted, their number.
    pub unlisted: usize,
    pub fact: Option<Fact>,
    /// The topics that its text and its advice name. `None` if the text was not a [`Text`], and so may name any.
    pub topics: Option<Vec<String>>,
}

impl Problem {
    /// With the severity, the urgency and the advice of its kind.
    pub fn new(kind: Kind, subject: Subject, text: impl Into<String>) -> Self {
        Self {
            kind,
            severity: kind.severity(),
            is_urgent: kind.is_urgent(),
            subject,
            text: text.into(),
            detail: String::new(),
            advice: kind.advice().to_owned(),
            principal: None,
            evidence: Vec::new(),
            offsets: Vec::new(),
            unlisted: 0,
            topics: None,
            fact: None,
        }
    }

    /// The problem of a client or a group. Its advice must name no topic that `text` does not.
    pub fn from_text(kind: Kind, subject: Subject, text: Text) -> Self {
        let mut problem = Self::new(kind, subject, text.to_string());
        problem.topics = Some(text.into_topics());
        problem
    }

    /// The problem of a group. `state` continues its name.
    pub fn for_group(kind: Kind, group: &str, state: impl Into<Text>) -> Self {
        let text = "group " + Text::name(group) + " " + state;
        Self::from_text(kind, Subject::Group(group.to_owned()), text)
    }

    pub fn with_detail(self, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self { detail, ..self }
    }

    pub fn with_advice(self, advice: impl Into<String>) -> Self {
        let advice = advice.into();
        Self { advice, ..self }
    }

    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    pub fn urgent(self, is_urgent: bool) -> Self {
        Self { is_urgent, ..self }
    }

    /// Evidence, and the detail of what clients use, may quote a client. That must not pass for a command or for another line.
    /// Every problem passes here when it enters a list, or arrives from another node.
    fn escaped(mut self) -> Self {
        let quotes_clients = self.subject.is_private() || matches!(self.subject, Subject::Topic(_));
        let detail = quotes_clients.then_some(&mut self.detail);
        self.evidence
            .iter_mut()
            .chain(detail)
            .for_each(text::escape_quote);
        self
    }

    /// The advice, with the principal in its command unless a shell could misread that.
    pub fn advice_with_principal(&self) -> String {
        let is_safe = |it: &&String| !it.contains(['\'', '`']) && !it.contains(char::is_control);
        match self.principal.as_ref().filter(is_safe) {
            Some(principal) => {
                (self.advice).replacen(ANY_PRINCIPAL, &format!("--principal '{principal}'"), 1)
            }
            None => self.advice.clone(),
        }
    }

    /// The text, with the principal and the detail.
    pub fn line(&self) -> String {
        let mut line = self.text.clone();
        if let Some(principal) = &self.principal {
            line += &format!(" (principal {})", named(principal));
        }
        if !self.detail.is_empty() {
            line += &format!(": {}", self.detail);
        }
        line
    }
}

/// With a capital and a full stop.
pub fn sentence(text: &str) -> String {
    let mut text = format!("{}.", text.trim_end_matches('.'));
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

impl From<Problem> for ListedProblem {
    fn from(problem: Problem) -> Self {
        let (subject_type, subject) = problem.subject.parts();
        Self {
            kind: problem.kind.name().to_owned(),
            severity: problem.severity.name().to_owned(),
            is_urgent: problem.is_urgent,
            subject_type: subject_type.to_owned(),
            subject,
            text: problem.text,
            detail: problem.detail,
            advice: problem.advice,
            principal: problem.principal,
            evidence: problem.evidence,
            offsets: problem.offsets,
            topics: problem.topics,
            unlisted: i64::try_from(problem.unlisted).unwrap_or(i64::MAX),
        }
    }
}

/// A kind of a later release becomes [`Kind::Other`], and keeps its severity.
impl From<ListedProblem> for Problem {
    fn from(listed: ListedProblem) -> Self {
        let kind = Kind::ALL.iter().find(|it| it.name() == listed.kind);
        let mut severities = Severity::ALL.into_iter();
        let severity = severities.find(|it| it.name() == listed.severity);
        Self {
            kind: kind.copied().unwrap_or(Kind::Other),
            severity: severity.unwrap_or(Severity::Warning),
            is_urgent: listed.is_urgent,
            subject: Subject::from_parts(&listed.subject_type, listed.subject),
            text: listed.text,
            detail: listed.detail,
            advice: listed.advice,
            principal: listed.principal,
            evidence: listed.evidence,
            offsets: listed.offsets,
            unlisted: usize::try_from(listed.unlisted).unwrap_or(0),
            fact: None,
            topics: listed.topics,
        }
        .escaped()
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn a_problem_arrives_as_it_was_sent() {
        let named_subjects = [
            Subject::Directory,
            Subject::Listener,
            Subject::Limit,
            Subject::Topic,
            Subject::Partition,
            Subject::Group,
            Subject::Client,
        ];
        let mut subjects = vec![Subject::Node, Subject::Cluster, Subject::Broker(7)];
        subjects.extend(named_subjects.map(|of| of("a name".to_owned())));
        for seed in seeds(20) {
            let mut random = Random(seed);
            for kind in Kind::ALL {
                let subject = subjects[random.index(subjects.len())].clone();
                let problem = Problem {
                    severity: Severity::ALL[random.index(4)],
                    principal: random.chance(50).then(|| "User:a".to_owned()),
                    topics: random.chance(50).then(|| vec!["t".to_owned()]),
                    ..Problem::new(*kind, subject, "text").with_detail("detail")
                };
                let received = Problem::from(ListedProblem::from(problem.clone()));
                assert_eq!(received, problem, "seed {seed}");
            }
        }
    }

    #[test]
    fn a_kind_of_a_later_release_keeps_its_severity() {
        let problem = Problem::from(ListedProblem {
            kind: "later".to_owned(),
            severity: "problem".to_owned(),
            ..ListedProblem::default()
        });
        assert_eq!(
            (problem.kind, problem.severity),
            (Kind::Other, Severity::Problem)
        );
    }

    #[test]
    fn names_of_clients_do_not_become_commands() {
        assert!(!named("a`rm -r`").contains('`'));
        let arguments = ["refunds-7", "$(a)", "--all", "*", ""].map(|it| argument(it, "ID"));
        assert_eq!(arguments, ["refunds-7", "ID", "ID", "ID", "ID"]);
        let advice = ["User:CN=a, O=$b", "User:a'; rm"].map(|principal| {
            let mut problem = Problem::new(Kind::AccessDenied, Subject::Node, "");
            problem.principal = Some(principal.to_owned());
            problem.with_advice(ANY_PRINCIPAL).advice_with_principal()
        });
        assert_eq!(advice, ["--principal 'User:CN=a, O=$b'", ANY_PRINCIPAL]);
    }
}
