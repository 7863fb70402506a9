//! Problems and their facts in OttlaHealth. Version 2 has fields for the facts.

use ottla_protocol::declared::ottla_diagnosis::{
    INVALID_CERTIFICATE, OttlaDiagnosisResponse, ProblemFact, REFUSED_LINK,
};
use ottla_protocol::declared::ottla_problems::ListedProblem;

use super::fact::{Fact, Refused};
use super::{Problem, outsider};

/// The first version with facts.
pub const WITH_FACTS: i16 = 2;

/// The fields `problems` and `facts` of a response in this version.
pub fn encode(all: Vec<Problem>, version: i16) -> (Vec<ListedProblem>, Option<Vec<ProblemFact>>) {
    let facts = (0..)
        .zip(&all)
        .filter_map(|(index, it)| Some(encode_fact(index, it.fact.clone()?)));
    let facts = (version >= WITH_FACTS).then(|| facts.collect());
    (all.into_iter().map(ListedProblem::from).collect(), facts)
}

/// The problems in these fields of a response of any version.
pub fn decode(problems: Vec<ListedProblem>, facts: Option<Vec<ProblemFact>>) -> Vec<Problem> {
    let mut all = Vec::from_iter(problems.into_iter().map(Problem::from));
    for sent in facts.into_iter().flatten() {
        let index = usize::try_from(sent.problem).ok();
        if let Some(problem) = index.and_then(|index| all.get_mut(index)) {
            problem.fact = decode_fact(sent);
        }
    }
    all
}

/// The problems in the `answer` from the address of the fenced broker `id`, which another one may have taken. The reader
/// is in the cluster `cluster_id`, whose other brokers are `running`.
pub fn decode_of_fenced(
    answer: OttlaDiagnosisResponse,
    id: i32,
    cluster_id: &str,
    running: &[i32],
) -> Vec<Problem> {
    if answer.node_id != id {
        return Vec::new();
    }
    match outsider::other_cluster_problem(&answer, cluster_id, running) {
        Some(note) => vec![note],
        None => decode(answer.problems, answer.facts),
    }
}

fn encode_fact(problem: i32, fact: Fact) -> ProblemFact {
    match fact {
        Fact::Refused(link) => ProblemFact {
            problem,
            fact_type: REFUSED_LINK,
            nodes: link.nodes,
            is_to_broker: link.is_to_broker,
            listener: link.listener,
        },
        Fact::InvalidCertificate => ProblemFact {
            problem,
            fact_type: INVALID_CERTIFICATE,
            ..ProblemFact::default()
        },
    }
}

fn decode_fact(sent: ProblemFact) -> Option<Fact> {
    match sent.fact_type {
        REFUSED_LINK => Some(Fact::Refused(Refused {
            nodes: sent.nodes,
            is_to_broker: sent.is_to_broker,
            listener: sent.listener,
        })),
        INVALID_CERTIFICATE => Some(Fact::InvalidCertificate),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::{Kind, Subject};

    fn refused(text: &str, nodes: &[i32], is_to_broker: bool) -> Problem {
        Problem {
            fact: Some(Fact::Refused(Refused {
                nodes: nodes.to_vec(),
                is_to_broker,
                listener: "INNER".to_owned(),
            })),
            ..Problem::new(Kind::ConnectionsRefused, Subject::Broker(3), text)
        }
    }

    fn invalid(advice: &str) -> Problem {
        let subject = Subject::Listener("INNER".to_owned());
        Problem {
            fact: Some(Fact::InvalidCertificate),
            ..Problem::new(Kind::CertificateInvalid, subject, "it has expired").with_advice(advice)
        }
    }

    fn sent(all: &[Problem], version: i16) -> Vec<Problem> {
        let (problems, facts) = encode(all.to_vec(), version);
        assert_eq!(facts.is_some(), version >= WITH_FACTS);
        decode(problems, facts)
    }

    #[test]
    fn facts_do_not_depend_on_the_wording() {
        let all = [
            Problem::new(Kind::DiskFull, Subject::Node, "the disk is full"),
            refused("authentication has failed 7 times", &[3, 1], true),
            refused("the broker 3 on listener INNER is rejected", &[1, 3], false),
            invalid("Renew it."),
        ];
        assert_eq!(sent(&all, WITH_FACTS), all);
    }

    #[test]
    fn facts_that_cannot_be_placed_are_ignored() {
        let (problems, _) = encode(vec![invalid("Renew it.")], WITH_FACTS);
        let facts = [(0, 99), (-1, REFUSED_LINK), (1, REFUSED_LINK)].map(|(problem, fact_type)| {
            ProblemFact {
                problem,
                fact_type,
                ..ProblemFact::default()
            }
        });
        assert_eq!(decode(problems, Some(facts.into()))[0].fact, None);
    }
}
