//! Roles and id of this node, defaults for new topics, and threads.

use super::key::config_keys;

config_keys! {
    /// Roles and id of this node, defaults for new topics, and threads.
    pub struct NodeSettings, keys KEYS {
        /// Roles of this node: `broker,controller` for a cluster of its own, `broker` to join the cluster of other controllers,
        /// `controller` for a voter that serves no clients.
        process_roles: Vec<String>, "process.roles" = "broker,controller", ReadOnly, EachOf(&["broker", "controller"]), Applied;
        /// Id of this node, unique within the cluster.
        node_id: i32, "node.id" = 1, ReadOnly, AtLeast(0), Applied;
        /// Rack or availability zone of this broker, reported to clients and used for spreading replicas.
        broker_rack: Option<String>, "broker.rack" = null, ReadOnly, Any, Applied;
        /// Whether a topic is created when a client requests its metadata or produces to it.
        auto_create_topics_enable: bool, "auto.create.topics.enable" = true, ReadOnly, Any, Applied;
        /// Whether topics can be deleted.
        delete_topic_enable: bool, "delete.topic.enable" = true, ReadOnly, Any, Applied;
        /// Default number of partitions for new topics.
        num_partitions: i32, "num.partitions" = 1, ReadOnly, AtLeast(1), Applied;
        /// Default replication factor for new topics.
        default_replication_factor: i32, "default.replication.factor" = 1, ReadOnly, Any, Applied;
        /// Data directories that receive no new partitions as long as there are others; `*` for all.
        cordoned_log_dirs: Vec<String>, "cordoned.log.dirs" = "", PerBroker, Any, Applied;
    }
    without_field {
        /// Former name of node.id.
        Int "broker.id" = "-1", ReadOnly, Any, Applied;
        /// Java class that validates CreateTopics requests; in a cluster the controllers run it.
        Class "create.topic.policy.class.name" = null, ReadOnly, Any, Unsafe("topic policies are Java classes; use ACLs or the limits in this table");
        /// Java class that validates AlterConfigs requests; in a cluster the controllers run it.
        Class "alter.config.policy.class.name" = null, ReadOnly, Any, Unsafe("config policies are Java classes; there is no replacement");
        /// Background threads; not needed, as the runtime has one thread per core.
        Int "background.threads" = 10, ClusterWide, AtLeast(1), NoEffect;
        /// Request handler threads; not needed, as the runtime has one thread per core.
        Int "num.io.threads" = 8, ClusterWide, AtLeast(1), NoEffect;
        /// Network threads per listener; not needed, as the runtime has one thread per core.
        Int "num.network.threads" = 3, ClusterWide, AtLeast(1), NoEffect;
        /// Whether the broker moves its leaders away before it shuts down; always done.
        Boolean "controlled.shutdown.enable" = true, ReadOnly, Any, NoEffect;
        /// How long a broker waits for its registration with the controller, ms; it never gives up.
        Int "initial.broker.registration.timeout.ms" = 60000, ReadOnly, Any, NoEffect;
        /// Whether to advertise API versions that are not stable in Apache Kafka; never done.
        Boolean "unstable.api.versions.enable" = false, ReadOnly, Any, NoEffect;
        /// Whether to allow feature versions that are not stable in Apache Kafka; never done.
        Boolean "unstable.feature.versions.enable" = false, ReadOnly, Any, NoEffect;
        /// Names of config providers. Values can refer to `file`, `env`, `dir` and each name with a `config.providers.NAME.class`,
        /// listed or not.
        List "config.providers" = "", ClusterWide, Any, NoEffect;
    }
}
