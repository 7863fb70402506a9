//! Listeners, sockets, connection limits and request limits.

use super::key::config_keys;

config_keys! {
    /// Listeners, sockets, connection limits and request limits.
    pub struct NetworkSettings, keys KEYS {
        /// Comma-separated addresses to listen on, as `NAME://host:port`. Port 0 picks a free port. If the node has a
        /// properties file that does not set listeners, the default is `PLAINTEXT://:9092`, as in Apache Kafka.
        listeners: Vec<String>, "listeners" = "PLAINTEXT://127.0.0.1:9092", PerBroker, Any, Applied;
        /// Addresses advertised to clients. If unset, each listener advertises its host name from `listeners`. A
        /// listener without one advertises the address that each client connected to, except that a TLS listener with
        /// an empty host advertises the machine's host name.
        advertised_listeners: Option<Vec<String>>, "advertised.listeners" = null, ReadOnly, Any, Applied;
        /// Security protocol of each listener, as a comma-separated list of `NAME:PROTOCOL`.
        listener_security_protocol_map: String, "listener.security.protocol.map" = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", PerBroker, Any, Applied;
        /// Listener that brokers use to connect to each other. This listener accepts connections even when
        /// max.connections is reached.
        inter_broker_listener_name: Option<String>, "inter.broker.listener.name" = null, ReadOnly, Any, Applied;
        /// Size of the send buffer (SO_SNDBUF) of client connections, in bytes. If the value is below 128 KiB, the
        /// operating system chooses the size.
        socket_send_buffer_bytes: i32, "socket.send.buffer.bytes" = 102400, ReadOnly, Any, Applied;
        /// Size of the receive buffer (SO_RCVBUF) of client connections, in bytes. If the value is below 128 KiB, the
        /// operating system chooses the size.
        socket_receive_buffer_bytes: i32, "socket.receive.buffer.bytes" = 102400, ReadOnly, Any, Applied;
        /// Maximum size of a request, in bytes.
        socket_request_max_bytes: i32, "socket.request.max.bytes" = 104857600, ReadOnly, AtLeast(1), Applied;
        /// Maximum number of pending connections per listener. Apache Kafka's default is 50. The operating system may
        /// allow fewer: on Linux, net.core.somaxconn.
        socket_listen_backlog_size: i32, "socket.listen.backlog.size" = 4096, ReadOnly, AtLeast(1), Applied;
        /// Idle time after which a connection is closed, in ms.
        connections_max_idle_ms: i64, "connections.max.idle.ms" = 600000, ReadOnly, Any, Applied;
        /// Maximum number of open connections. At this limit, new connections wait until others are closed. With the
        /// prefix `listener.name.NAME.` the key applies to one listener.
        max_connections: i32, "max.connections" = 2147483647, ClusterWide, AtLeast(0), Applied;
        /// Maximum number of open connections from one IP address. At this limit, the broker closes new connections
        /// from that address.
        max_connections_per_ip: i32, "max.connections.per.ip" = 2147483647, ClusterWide, AtLeast(0), Applied;
        /// Limits that replace max.connections.per.ip for certain addresses, as a comma-separated list of
        /// `address:count`.
        max_connections_per_ip_overrides: String, "max.connections.per.ip.overrides" = "", ClusterWide, Any, Applied;
        /// Maximum number of new connections per second. Connections above this rate wait. With the prefix
        /// `listener.name.NAME.` the key applies to one listener.
        max_connection_creation_rate: i32, "max.connection.creation.rate" = 2147483647, ClusterWide, AtLeast(0), Applied;
        /// Maximum memory for requests, in bytes. If the value is above 0 and lower than ottla.receive.memory.bytes,
        /// the broker uses it in place of that key.
        queued_max_request_bytes: i64, "queued.max.request.bytes" = "-1", ReadOnly, Any, Applied;
        /// How long a broker waits for a response from another broker, in ms.
        request_timeout_ms: i32, "request.timeout.ms" = 30000, ReadOnly, Any, Applied;
        /// Maximum size of a Fetch response, in bytes. The first batch is returned even if it is larger.
        fetch_max_bytes: i32, "fetch.max.bytes" = 57671680, ReadOnly, AtLeast(1_024), Applied;
        /// Maximum number of incremental fetch sessions (KIP-227). A consumer or follower without a session lists all its
        /// partitions in each request.
        max_incremental_fetch_session_cache_slots: i32, "max.incremental.fetch.session.cache.slots" = 1000, ReadOnly, AtLeast(0), Applied;
        /// Maximum number of partitions in a DescribeTopicPartitions response.
        max_request_partition_size_limit: i32, "max.request.partition.size.limit" = 2000, ReadOnly, AtLeast(1), Applied;
        /// How much of each produced batch is validated. `records` checks every record. `header` checks only the batch
        /// header and CRC, which avoids decompression but can let unreadable records into the log. Can be set per
        /// listener with the prefix `listener.name.NAME.`.
        ottla_produce_validation: String, "ottla.produce.validation" = "records", ReadOnly, OneOf(&["records", "header"]), Applied;
    }
    without_field {
        /// Listeners that open before recovery has finished. Ottla opens all listeners at the same time.
        List "early.start.listeners" = null, ReadOnly, Any, NoEffect;
        /// Maximum number of queued requests. Ottla has no such queue: a request waits in the socket of its connection.
        Int "queued.max.requests" = 500, ReadOnly, AtLeast(1), NoEffect;
        /// Timeout for connecting to another broker, in ms.
        Long "socket.connection.setup.timeout.ms" = 10000, ReadOnly, Any, NoEffect;
        /// Maximum timeout for connecting to another broker after repeated failures, in ms.
        Long "socket.connection.setup.timeout.max.ms" = 30000, ReadOnly, Any, NoEffect;
        /// Number of requests between two purges of completed Fetch requests from the purgatory. Ottla removes a
        /// completed request at once.
        Int "fetch.purgatory.purge.interval.requests" = 1000, ReadOnly, Any, NoEffect;
        /// Number of requests between two purges of completed Produce requests from the purgatory. Ottla removes a
        /// completed request at once.
        Int "producer.purgatory.purge.interval.requests" = 1000, ReadOnly, Any, NoEffect;
        /// Number of requests between two purges of completed DeleteRecords requests from the purgatory. Ottla removes
        /// a completed request at once.
        Int "delete.records.purgatory.purge.interval.requests" = 1, ReadOnly, Any, NoEffect;
        /// Number of requests between two purges of completed ShareFetch requests from the purgatory. Ottla removes a
        /// completed request at once.
        Int "share.fetch.purgatory.purge.interval.requests" = 1000, ReadOnly, Any, NoEffect;
    }
}
