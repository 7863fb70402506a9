//! What requests access.

/// The type of a resource. The discriminants are Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i8)]
pub enum ResourceType {
    /// A topic.
    Topic = 2,
    /// A group of any protocol.
    Group = 3,
    /// The cluster.
    Cluster = 4,
    /// A transactional id.
    TransactionalId = 5,
    /// A delegation token.
    DelegationToken = 6,
    /// A user.
    User = 7,
}

/// What a request wants to access (`ResourceType` and name).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Resource<'a> {
    /// A topic.
    Topic(&'a str),
    /// A group of any protocol.
    Group(&'a str),
    /// The cluster (`kafka-cluster`).
    Cluster,
    /// A transactional id.
    TransactionalId(&'a str),
    /// A delegation token, by id.
    DelegationToken(&'a str),
    /// A user, as `User:name`.
    User(&'a str),
}

/// `Resource.CLUSTER_NAME`.
pub(super) const CLUSTER_NAME: &str = "kafka-cluster";

impl<'a> Resource<'a> {
    /// The resource `name` of this type. There is only one cluster, whatever its name.
    pub(super) const fn new(resource_type: ResourceType, name: &'a str) -> Self {
        match resource_type {
            ResourceType::Topic => Self::Topic(name),
            ResourceType::Group => Self::Group(name),
            ResourceType::Cluster => Self::Cluster,
            ResourceType::TransactionalId => Self::TransactionalId(name),
            ResourceType::DelegationToken => Self::DelegationToken(name),
            ResourceType::User => Self::User(name),
        }
    }

    /// Its type.
    pub const fn resource_type(self) -> ResourceType {
        match self {
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::Cluster => ResourceType::Cluster,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
            Self::DelegationToken(_) => ResourceType::DelegationToken,
            Self::User(_) => ResourceType::User,
        }
    }

    /// Its name in ACLs.
    pub const fn name(self) -> &'a str {
        match self {
            Self::Cluster => CLUSTER_NAME,
            Self::Topic(name)
            | Self::Group(name)
            | Self::TransactionalId(name)
            | Self::DelegationToken(name)
            | Self::User(name) => name,
        }
    }
}
