//! Problems and their facts in OttlaHealth. Version 2 has fields for the facts.

use ottla_protocol::declared::ottla_diagnosis::{
    INVALID_CERTIFICATE, OttlaDiagnosisResponse, ProblemFact, REFUSED_LINK,
};
use ottla_protocol::declared::ottla_problems::ListedProblem;

use super::fact::{Diagnosed, Fact, Refused};
use super::{Problem, outsider};

/// The first version with facts.
pub const WITH_FACTS: i16 = 2;

/// The fields `problems` and `facts` of a response in this version.
pub fn encode(all: Vec<Diagnosed>, version: i16) -> (Vec<ListedProblem>, Option<Vec<ProblemFact>>) {
    let mut problems = Vec::new();
    let mut facts = Vec::new();
    for (index, diagnosed) in (0..).zip(all) {
        problems.push(diagnosed.problem.into());
        facts.extend(diagnosed.fact.map(|fact| encode_fact(index, fact)));
    }
    (problems, (version >= WITH_FACTS).then_some(facts))
}

/// The problems in these fields of a response of any version.
pub fn decode(problems: Vec<ListedProblem>, facts: Option<Vec<ProblemFact>>) -> Vec<Diagnosed> {
    let problems = problems.into_iter().map(Problem::from);
    let mut all = Vec::from_iter(problems.map(Diagnosed::from));
    for sent in facts.into_iter().flatten() {
        let index = usize::try_from(sent.problem).ok();
        if let Some(diagnosed) = index.and_then(|index| all.get_mut(index))
            && let Some(fact) = decode_fact(sent)
        {
            diagnosed.fact = Some(fact);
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
) -> Vec<Diagnosed> {
    if answer.node_id != id {
        return Vec::new();
    }
    match outsider::of_other_cluster(&answer, cluster_id, running) {
        Some(note) => vec![note.into()],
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
    use crate::telemetry::problem::{Kind, Subject};

    fn refused(text: &str, nodes: &[i32], is_to_broker: bool) -> Diagnosed {
        Diagnosed {
            problem: Problem::new(Kind::ConnectionsRefused, Subject::Broker(3), text),
            fact: Some(Fact::Refused(Refused {
                nodes: nodes.to_vec(),
                is_to_broker,
                listener: "INNER".to_owned(),
            })),
        }
    }

    fn invalid(advice: &str) -> Diagnosed {
        let subject = Subject::Listener("INNER".to_owned());
        Diagnosed {
            problem: Problem::new(Kind::CertificateInvalid, subject, "it has expired")
                .with_advice(advice),
            fact: Some(Fact::InvalidCertificate),
        }
    }

    fn sent(all: &[Diagnosed], version: i16) -> Vec<Diagnosed> {
        let (problems, facts) = encode(all.to_vec(), version);
        assert_eq!(facts.is_some(), version >= WITH_FACTS);
        decode(problems, facts)
    }

    #[test]
    fn facts_do_not_depend_on_the_wording() {
        let all = [
            Problem::new(Kind::DiskFull, Subject::Node, "the disk is full").into(),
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
