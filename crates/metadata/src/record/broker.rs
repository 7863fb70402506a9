//! Records for broker and controller registrations.

use ottla_protocol::ids::BrokerId;
use ottla_protocol::schema::messages;
use uuid::Uuid;

messages! {
    /// Registers a broker, or replaces its previous registration.
    RegisterBrokerRecord {
        /// Broker id.
        broker_id: BrokerId [0+],
        /// Whether it is a ZooKeeper-mode broker under migration. Always false since 4.0.
        is_migrating_zk_broker: bool [2+] = false,
        /// Random id of the process; it changes with every restart.
        incarnation_id: Uuid [0+],
        /// Epoch of this registration, assigned by the controller; fences requests of previous registrations.
        broker_epoch: i64 [0+],
        /// Advertised listeners.
        end_points: Vec<BrokerEndpoint> [0+],
        /// Supported feature levels.
        features: Vec<BrokerFeature> [0+],
        /// Rack of the broker, if configured.
        rack: Option<String> [0+],
        /// Whether the broker is fenced: it leads no partitions and is not returned to clients.
        fenced: bool [0+] = true,
        /// Whether the broker is in controlled shutdown and is moving its leaderships away.
        in_controlled_shutdown: bool [1+] = false,
        /// Ids of the online log directories, sorted (KIP-858).
        log_dirs: Vec<Uuid> [3+] tag 0,
        /// Ids of cordoned log directories, which get no new replicas (KIP-1066); null for none.
        cordoned_log_dirs: Option<Vec<Uuid>> [4+] tag 1 = None,
    }

    /// A listener of a broker.
    BrokerEndpoint {
        /// Listener name.
        name: String [0+],
        /// Advertised host name or address.
        host: String [0+],
        /// Advertised port.
        port: u16 [0+],
        /// `SecurityProtocol.id`: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16 [0+],
    }

    /// The range of levels of a feature that a broker supports.
    BrokerFeature {
        /// Feature name.
        name: String [0+],
        /// Lowest level.
        min_supported_version: i16 [0+],
        /// Highest level.
        max_supported_version: i16 [0+],
    }

    /// Removes a broker from the cluster.
    UnregisterBrokerRecord {
        /// Broker id.
        broker_id: BrokerId [0+],
        /// Epoch of the removed registration.
        broker_epoch: i64 [0+],
    }

    /// Fences a broker. Old form of [`BrokerRegistrationChangeRecord`]; read, never written.
    FenceBrokerRecord {
        /// Broker id.
        id: BrokerId [0+],
        /// Epoch of its registration.
        epoch: i64 [0+],
    }

    /// Unfences a broker. Old form of [`BrokerRegistrationChangeRecord`]; read, never written.
    UnfenceBrokerRecord {
        /// Broker id.
        id: BrokerId [0+],
        /// Epoch of its registration.
        epoch: i64 [0+],
    }

    /// Changes a part of a broker's registration.
    BrokerRegistrationChangeRecord {
        /// Broker id.
        broker_id: BrokerId [0+],
        /// Epoch of its registration.
        broker_epoch: i64 [0+],
        /// -1 to unfence the broker, 0 for no change, 1 to fence it.
        fenced: i8 [0+] tag 0,
        /// 0 for no change, 1 if the broker enters controlled shutdown.
        in_controlled_shutdown: i8 [1+] tag 1,
        /// Ids of all online log directories; empty for no change.
        log_dirs: Vec<Uuid> [2+] tag 2,
        /// Ids of all cordoned log directories; null for no change.
        cordoned_log_dirs: Option<Vec<Uuid>> [3+] tag 3 = None,
    }

    /// Registers a controller, or replaces its previous registration.
    RegisterControllerRecord {
        /// Controller id.
        controller_id: i32 [0+],
        /// Random id of the process.
        incarnation_id: Uuid [0+],
        /// Whether it could migrate a ZooKeeper cluster. Always false since 4.0.
        zk_migration_ready: bool [0+],
        /// Advertised listeners.
        end_points: Vec<ControllerEndpoint> [0+],
        /// Supported feature levels.
        features: Vec<ControllerFeature> [0+],
    }

    /// Removes a controller from the cluster.
    UnregisterControllerRecord {
        /// Controller id.
        controller_id: i32 [0+],
    }

    /// A listener of a controller.
    ControllerEndpoint {
        /// Listener name.
        name: String [0+],
        /// Host name or address.
        host: String [0+],
        /// Port.
        port: u16 [0+],
        /// `SecurityProtocol.id`, as in [`BrokerEndpoint`].
        security_protocol: i16 [0+],
    }

    /// The range of levels of a feature that a controller supports.
    ControllerFeature {
        /// Feature name.
        name: String [0+],
        /// Lowest level.
        min_supported_version: i16 [0+],
        /// Highest level.
        max_supported_version: i16 [0+],
    }
}
