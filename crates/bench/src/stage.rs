//! A run has up to three stages, each with brokers of its own, so that none is disturbed by the idle JVMs of another.

use crate::affinity::Pinning;
use crate::case::Path;

/// A stage, in the order of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// One broker beside one of Apache Kafka, or of another kind.
    Single,
    /// Three brokers of each kind, and other brokers with settings of their own.
    Cluster,
    /// One broker beside raw loops.
    Raw,
}

impl Stage {
    pub(crate) const ALL: [Self; 3] = [Self::Single, Self::Cluster, Self::Raw];

    /// The stage of a group of cases.
    pub(crate) fn of(path: Path) -> Self {
        match path {
            Path::VersusTools
            | Path::Floor
            | Path::BusyDisk
            | Path::Journal
            | Path::ManyConsumers
            | Path::Versus
            | Path::VersusGroups
            | Path::VersusStart => Self::Single,
            Path::VersusReplicas
            | Path::VersusFailOver
            | Path::VersusControllers
            | Path::Tiering
            | Path::Mirroring => Self::Cluster,
            _ => Self::Raw,
        }
    }

    /// What it measures.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Single => "the loads on single brokers",
            Self::Cluster => "the loads with three replicas",
            Self::Raw => "the raw loops",
        }
    }

    /// Where its processes run without `--pin`. A JVM needs a second CPU for its compiler and its collector.
    pub(crate) fn pinning(self) -> Pinning {
        match self {
            Self::Single | Self::Cluster => Pinning::None,
            Self::Raw => Pinning::One,
        }
    }
}
