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
            Self::Exchange => {
                "rolling replacement (swap one broker at a time while the cluster stays online)"
            }
            Self::OneStop => {
                "offline cutover (stop the cluster, then start Ottla on its data directories)"
            }
            Self::Mirror => "mirroring (copy the topics to a new Ottla cluster)",
        }
    }
}
