//! Who may see the names in a problem. That depends on its subject, and never on its kind.

use super::fact::Diagnosed;
use super::{Kind, Problem, Subject};

/// The reader of a list of problems.
pub struct Audience<'a> {
    /// Whether it may see groups and clients.
    pub sees_applications: bool,
    pub sees_principals: bool,
    pub may_describe_topic: &'a dyn Fn(&str) -> bool,
}

impl Audience<'_> {
    /// Take out what it may not see. It still learns that something is wrong with a hidden topic, and how bad that is.
    pub fn filter(&self, problems: &mut Vec<Diagnosed>) {
        let all = problems.len();
        problems.retain(|it| self.sees_applications || !it.problem.subject.is_private());
        for Diagnosed { problem, .. } in problems.iter_mut() {
            problem.principal.take_if(|_| !self.sees_principals);
            let topic = match &problem.subject {
                Subject::Topic(name) => name,
                Subject::Partition(name) => {
                    name.rsplit_once('-').map_or(&**name, |(topic, _)| topic)
                }
                _ => continue,
            };
            if !(self.may_describe_topic)(topic) {
                *problem = of_hidden_topic(problem);
            } else if !self.sees_applications {
                // It names the clients.
                problem.evidence.clear();
            }
        }
        if problems.len() < all {
            let text =
                "not shown: warnings about groups or clients, which need Alter on the cluster";
            problems.push(Problem::new(Kind::Unchecked, Subject::Node, text).into());
        }
    }
}

fn of_hidden_topic(problem: &Problem) -> Problem {
    let text = format!(
        "{} in a topic that this user may not describe",
        problem.kind.summary()
    );
    // No topic can have this name.
    let subject = Subject::Topic("a hidden topic".to_owned());
    let hidden = Problem::new(problem.kind, subject, text);
    hidden
        .with_severity(problem.severity)
        .urgent(problem.is_urgent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_hidden_in_problems_of_every_kind() {
        let audience = Audience {
            sees_applications: false,
            sees_principals: false,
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
                Diagnosed::from(Problem {
                    principal: Some("User:secret".to_owned()),
                    evidence: vec!["it affects client secret".to_owned()],
                    ..Problem::new(*kind, subject, text)
                })
            }));
            audience.filter(&mut problems);
            let kinds = Vec::from_iter(problems.iter().map(|it| it.problem.kind));
            assert_eq!(kinds, [*kind, *kind, *kind, Kind::Unchecked]);
            assert_eq!(problems[2].problem.text, "orders-0");
            problems.iter_mut().for_each(|it| it.problem.advice.clear());
            assert!(!format!("{problems:?}").contains("secret"), "{problems:?}");
        }
    }
}
