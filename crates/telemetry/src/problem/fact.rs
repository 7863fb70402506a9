//! What a problem means for the connections between nodes. `cluster_health` finds common causes by these facts, and never
//! by the text of a problem.

/// What a problem says to a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    Refused(Refused),
    /// The certificate of a listener between nodes is not valid, so the other nodes reject it.
    InvalidCertificate,
}

/// A link on which one node refuses another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The ends whose ids are known. The first is the one that knows the reason best.
    pub nodes: Vec<i32>,
    /// Whether the link leads to a broker, and not to a controller.
    pub is_to_broker: bool,
    pub listener: String,
}
