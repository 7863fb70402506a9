//! The migration paths from Apache Kafka.

/// How a cluster gets to Ottla.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Exchange,
    OneStop,
    Mirror,
}

impl Way {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Exchange => "exchange",
            Self::OneStop => "one-stop",
            Self::Mirror => "mirror",
        }
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Exchange => "exchange the brokers one at a time, while the cluster runs",
            Self::OneStop => "stop the cluster once, and start Ottla on its directories",
            Self::Mirror => "copy the topics to a new cluster with mirrors",
        }
    }
}
