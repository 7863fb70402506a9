//! The one place that decides who may see the names in a problem. That never depends on its kind.

use super::{Kind, Problem, Subject, named};

const DETAILS_HIDDEN: &str = "the details need Describe on more topics";

/// The reader of a list of problems.
pub struct Audience<'a> {
    /// Whether it may see groups and clients.
    pub sees_applications: bool,
    pub sees_principals: bool,
    /// Whether it may describe every topic, and so read texts whose names are not typed.
    pub sees_all_topics: bool,
    pub may_describe_topic: &'a dyn Fn(&str) -> bool,
}

impl Audience<'_> {
    /// Take out what it may not see. It still learns that something is wrong with a hidden topic, and how bad that is.
    pub fn filter(&self, problems: &mut Vec<Problem>) {
        let all = problems.len();
        problems.retain(|it| self.sees_applications || !it.subject.is_private());
        for problem in problems.iter_mut() {
            problem.principal.take_if(|_| !self.sees_principals);
            if !self.sees_topics_of(problem) {
                *problem = without_topics(problem);
            } else if problem.subject.is_private() && !self.sees_all_topics {
                // They quote errors and events, which may name any topic.
                problem.evidence.clear();
                DETAILS_HIDDEN.clone_into(&mut problem.detail);
            } else if !self.sees_applications
                && matches!(problem.subject, Subject::Topic(_) | Subject::Partition(_))
            {
                // It names the clients.
                problem.evidence.clear();
            }
            problem
                .offsets
                .retain(|it| (self.may_describe_topic)(&it.topic));
        }
        if problems.len() < all {
            let text =
                "not shown: warnings about groups or clients, which need Alter on the cluster";
            problems.push(Problem::new(Kind::Unchecked, Subject::Node, text));
        }
    }

    fn sees_topics_of(&self, problem: &Problem) -> bool {
        let sees = self.may_describe_topic;
        match (&problem.subject, &problem.topics) {
            (Subject::Topic(name), _) => sees(name),
            (Subject::Partition(name), _) => sees(name.rsplit_once('-').map_or(name, |it| it.0)),
            (_, Some(topics)) => topics.iter().all(|it| sees(it)),
            (subject, None) => self.sees_all_topics || !subject.is_private(),
        }
    }
}

fn without_topics(problem: &Problem) -> Problem {
    let summary = problem.kind.summary();
    let hidden = if problem.subject.is_private() {
        let (subject_type, name) = problem.subject.parts();
        let text = format!("{summary}, such as {subject_type} {}", named(&name));
        Problem::new(problem.kind, problem.subject.clone(), text).with_detail(DETAILS_HIDDEN)
    } else {
        let text = format!("{summary} in a topic that this user may not describe");
        // No topic can have this name.
        Problem::new(
            problem.kind,
            Subject::Topic("a hidden topic".to_owned()),
            text,
        )
    };
    hidden
        .with_severity(problem.severity)
        .urgent(problem.is_urgent)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::declared::ottla_status::OffsetStatus;

    use super::*;
    use crate::problem::{Text, wire};

    #[test]
    fn a_name_is_hidden_in_problems_of_every_kind() {
        let audience = Audience {
            sees_applications: false,
            sees_principals: false,
            sees_all_topics: false,
            may_describe_topic: &|name| name == "orders",
        };
        for kind in Kind::ALL {
            let subjects = [
                Subject::Topic("secret".to_owned()),
                Subject::Partition("secret-0".to_owned()),
                Subject::Group("secret".to_owned()),
                Subject::Client("secret".to_owned()),
                Subject::Partition("orders-0".to_owned()),
            ];
            let mut problems = Vec::from_iter(subjects.map(|subject| {
                let text = subject.parts().1;
                Problem {
                    principal: Some("User:secret".to_owned()),
                    evidence: vec!["it affects client secret".to_owned()],
                    ..Problem::new(*kind, subject, text)
                }
            }));
            audience.filter(&mut problems);
            let kinds = Vec::from_iter(problems.iter().map(|it| it.kind));
            assert_eq!(kinds, [*kind, *kind, *kind, Kind::Unchecked]);
            assert_eq!(problems[2].text, "orders-0");
            problems.iter_mut().for_each(|it| it.advice.clear());
            assert!(!format!("{problems:?}").contains("secret"), "{problems:?}");
        }
    }

    #[test]
    fn groups_and_clients_name_only_the_topics_that_the_reader_may_describe() {
        let stuck = |topic| Problem {
            evidence: vec!["it has also read secret".to_owned()],
            offsets: Vec::from([topic, "secret"].map(|topic| OffsetStatus {
                topic: topic.to_owned(),
                ..OffsetStatus::default()
            })),
            ..Problem::for_group(Kind::GroupStuck, "g", "is stuck in " + Text::topic(topic))
                .with_detail("a transaction is open in secret")
                .with_advice(format!("Look at {topic}."))
        };
        // As a node of 0.4.0 sends it.
        let untyped = Problem::new(
            Kind::TopicMissing,
            Subject::Client("shop".to_owned()),
            "secret is missing",
        );
        let (listed, facts) = wire::encode(vec![stuck("orders"), stuck("secret"), untyped], 1);
        let all = wire::decode(listed, facts);
        let mut audience = Audience {
            sees_applications: true,
            sees_principals: true,
            sees_all_topics: true,
            may_describe_topic: &|_| true,
        };
        let mut problems = all.clone();
        audience.filter(&mut problems);
        assert_eq!(problems, all);

        let only_orders = |name: &str| name == "orders";
        audience.sees_all_topics = false;
        audience.may_describe_topic = &only_orders;
        audience.filter(&mut problems);
        assert!(!format!("{problems:?}").contains("secret"), "{problems:?}");
        assert_eq!(
            Vec::from_iter(problems.iter().map(|it| &*it.text)),
            [
                "group g is stuck in orders",
                "groups do not get past an offset, such as group g",
                "clients ask for topics that do not exist, such as client shop",
            ]
        );
        assert_eq!(problems[0].advice, "Look at orders.");
    }
}
