//! Cluster-wide records: configs, features, quotas, producer ids and metadata transactions.

use ottla_protocol::ids::{BrokerId, ProducerId};
use ottla_protocol::schema::messages;

messages! {
    /// Sets or deletes a dynamic config.
    ConfigRecord {
        /// `ConfigResource.Type.id`: 2 topic, 4 broker, 16 client metrics, 32 group.
        resource_type: i8 [0+],
        /// Topic name, broker id, group id or subscription name; empty for the default of all brokers.
        resource_name: String [0+],
        /// Config name.
        name: String [0+],
        /// Config value; null to delete the config.
        value: Option<String> [0+],
    }

    /// Finalizes a feature at a level.
    FeatureLevelRecord {
        /// Feature name.
        name: String [0+],
        /// Feature level; 0 to remove the feature.
        feature_level: i16 [0+],
    }

    /// Sets or removes a client quota.
    ClientQuotaRecord {
        /// The entity that the quota applies to: a user, client id, IP address, or a combination.
        entity: Vec<EntityData> [0+],
        /// Quota name.
        key: String [0+],
        /// Quota value.
        value: f64 [0+],
        /// Whether the quota is removed.
        remove: bool [0+],
    }

    /// A part of a quota entity.
    EntityData {
        /// `user`, `client-id` or `ip`.
        entity_type: String [0+],
        /// Name of the entity; null for the default entity of that type.
        entity_name: Option<String> [0+],
    }

    /// Allocates a block of producer ids.
    ProducerIdsRecord {
        /// The broker that received the block.
        broker_id: BrokerId [0+],
        /// Broker epoch.
        broker_epoch: i64 [0+] = -1,
        /// The first producer id that is not allocated yet.
        next_producer_id: ProducerId [0+],
    }

    /// Has no effect, except for advancing the offset.
    NoOpRecord {}

    /// State of the migration from ZooKeeper.
    ZkMigrationStateRecord {
        /// `ZkMigrationState`: 0 none, 1 migration, 2 pre-migration, 3 post-migration.
        zk_migration_state: i8 [0+],
    }

    /// Starts a metadata transaction, whose records must not be published before its end (KIP-868).
    BeginTransactionRecord {
        /// Description of the transaction.
        name: Option<String> [0+] tag 0 = None,
    }

    /// Commits the metadata transaction.
    EndTransactionRecord {}

    /// Aborts the metadata transaction, which discards its records.
    AbortTransactionRecord {
        /// Reason for the abort.
        reason: Option<String> [0+] tag 0 = None,
    }
}
