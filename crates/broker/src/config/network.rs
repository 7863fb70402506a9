//! Listeners, sockets, connection limits and request limits.

use super::key::config_keys;

config_keys! {
    /// Listeners, sockets, connection limits and request limits.
    pub struct NetworkSettings, keys KEYS {
        /// Comma-separated `NAME://host:port`; port 0 picks a free port. If a properties file sets no listeners, the
        /// default is `PLAINTEXT://:9092`, as in Apache Kafka.
        listeners: Vec<String>, "listeners" = "PLAINTEXT://127.0.0.1:9092", PerBroker, Any, Applied;
        /// Addresses that clients connect to. If not set, each client gets the address that it connected to.
        /// With TLS it gets the host in `listeners`, or the name of the machine if that is empty.
        advertised_listeners: Option<Vec<String>>, "advertised.listeners" = null, ReadOnly, Any, Applied;
        /// Comma-separated `NAME:PROTOCOL`, which maps listener names to security protocols.
        listener_security_protocol_map: String, "listener.security.protocol.map" = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", PerBroker, Any, Applied;
        /// Listener for communication between brokers. It accepts connections beyond max.connections.
        inter_broker_listener_name: Option<String>, "inter.broker.listener.name" = null, ReadOnly, Any, Applied;
        /// SO_SNDBUF of client connections, bytes. Below 128 KiB the operating system chooses.
        socket_send_buffer_bytes: i32, "socket.send.buffer.bytes" = 102400, ReadOnly, Any, Applied;
        /// SO_RCVBUF of client connections, bytes. Below 128 KiB the operating system chooses.
        socket_receive_buffer_bytes: i32, "socket.receive.buffer.bytes" = 102400, ReadOnly, Any, Applied;
        /// Maximum size of a request, bytes.
        socket_request_max_bytes: i32, "socket.request.max.bytes" = 104857600, ReadOnly, AtLeast(1), Applied;
        /// Maximum number of pending connections per listener.
        socket_listen_backlog_size: i32, "socket.listen.backlog.size" = 50, ReadOnly, AtLeast(1), Applied;
        /// Idle time after which a connection is closed, ms.
        connections_max_idle_ms: i64, "connections.max.idle.ms" = 600000, ReadOnly, Any, Applied;
        /// Maximum number of open connections; new ones wait until others are closed. With the prefix
        /// `listener.name.NAME.` it applies to one listener.
        max_connections: i32, "max.connections" = 2147483647, ClusterWide, AtLeast(0), Applied;
        /// Maximum number of open connections per IP address; further ones are closed.
        max_connections_per_ip: i32, "max.connections.per.ip" = 2147483647, ClusterWide, AtLeast(0), Applied;
        /// Comma-separated `address:count`, which overrides max.connections.per.ip.
        max_connections_per_ip_overrides: String, "max.connections.per.ip.overrides" = "", ClusterWide, Any, Applied;
        /// Maximum number of new connections per second; further ones wait. With the prefix `listener.name.NAME.` it
        /// applies to one listener.
        max_connection_creation_rate: i32, "max.connection.creation.rate" = 2147483647, ClusterWide, AtLeast(0), Applied;
        /// If above 0, an upper bound for ottla.receive.memory.bytes.
        queued_max_request_bytes: i64, "queued.max.request.bytes" = "-1", ReadOnly, Any, Applied;
        /// How long a broker waits for a response from another broker, ms.
        request_timeout_ms: i32, "request.timeout.ms" = 30000, ReadOnly, Any, Applied;
        /// Maximum size of a Fetch response, bytes. The first batch is returned even if it is larger.
        fetch_max_bytes: i32, "fetch.max.bytes" = 57671680, ReadOnly, AtLeast(1_024), Applied;
        /// Maximum number of incremental fetch sessions (KIP-227). A consumer or follower without a session lists all its
        /// partitions in each request.
        max_incremental_fetch_session_cache_slots: i32, "max.incremental.fetch.session.cache.slots" = 1000, ReadOnly, AtLeast(0), Applied;
        /// Maximum number of partitions in a DescribeTopicPartitions response.
        max_request_partition_size_limit: i32, "max.request.partition.size.limit" = 2000, ReadOnly, AtLeast(1), Applied;
        /// What is checked of a producer's batch: all `records`, or only `header` and CRC, which saves decompressing
        /// it but lets records that cannot be read into the log. With the prefix `listener.name.NAME.` it applies to one
        /// listener.
        ottla_produce_validation: String, "ottla.produce.validation" = "records", ReadOnly, OneOf(&["records", "header"]), Applied;
    }
    without_field {
        /// Listeners that open before recovery has finished; all open at the same time.
        List "early.start.listeners" = null, ReadOnly, Any, NoEffect;
        /// Maximum number of queued requests; not needed, as requests wait in the socket of their connection.
        Int "queued.max.requests" = 500, ReadOnly, AtLeast(1), NoEffect;
        /// Timeout for connecting to another broker, ms.
        Long "socket.connection.setup.timeout.ms" = 10000, ReadOnly, Any, NoEffect;
        /// Maximum timeout for connecting to another broker after repeated failures, ms.
        Long "socket.connection.setup.timeout.max.ms" = 30000, ReadOnly, Any, NoEffect;
        /// Purge interval for completed delayed fetches; not needed, as they are removed at once.
        Int "fetch.purgatory.purge.interval.requests" = 1000, ReadOnly, Any, NoEffect;
        /// Purge interval for completed delayed produces; not needed, as they are removed at once.
        Int "producer.purgatory.purge.interval.requests" = 1000, ReadOnly, Any, NoEffect;
        /// Purge interval for completed delayed DeleteRecords; not needed, as they are removed at once.
        Int "delete.records.purgatory.purge.interval.requests" = 1, ReadOnly, Any, NoEffect;
        /// Purge interval for completed delayed share fetches; not needed, as they are removed at once.
        Int "share.fetch.purgatory.purge.interval.requests" = 1000, ReadOnly, Any, NoEffect;
    }
}
