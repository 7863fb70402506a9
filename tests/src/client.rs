//! A small client with one connection, for typed requests and raw bytes.

use std::net::SocketAddr;

use bytes::{Buf, Bytes, BytesMut};
use ottla_protocol::api as wire;
use ottla_protocol::ids::TopicId;
use ottla_protocol::kafka_protocol::protocol::{Request, StrBytes};
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_protocol::messages::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Maximum size of a response.
const MAX_RESPONSE: usize = 256 << 20;

/// A connection to a broker.
#[derive(Debug)]
pub struct Client {
    stream: TcpStream,
    next_id: i32,
    client_id: String,
}

impl Client {
    /// Connect to the broker.
    pub async fn connect(addr: SocketAddr) -> Self {
        let stream = TcpStream::connect(addr)
            .await
            .expect("the broker accepts connections");
        stream.set_nodelay(true).expect("a live socket");
        Self::on(stream)
    }

    /// Connect, or return `None` if the port is closed.
    pub async fn try_connect(addr: SocketAddr) -> Option<Self> {
        let stream = TcpStream::connect(addr).await.ok()?;
        stream.set_nodelay(true).ok()?;
        Some(Self::on(stream))
    }

    fn on(stream: TcpStream) -> Self {
        Self {
            stream,
            next_id: 1,
            client_id: "ottla-test".to_owned(),
        }
    }

    /// Send further requests with this client id.
    pub fn named(self, client_id: &str) -> Self {
        let client_id = client_id.to_owned();
        Self { client_id, ..self }
    }

    /// Send a request and read its response.
    pub async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let id = self.send(version, request).await;
        self.receive::<R>(version, id).await
    }

    /// Send a request and read its response. `None` if the connection is closed.
    pub async fn try_call<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        let id = self.next_id;
        self.next_id += 1;
        let frame =
            wire::encode_request(version, id, &self.client_id, request).expect("a valid request");
        self.stream.write_all(&frame).await.ok()?;
        let mut frame = self.receive_raw().await?;
        let (got, response) =
            wire::decode_response::<R>(&mut frame, version).expect("a valid response");
        assert_eq!(got, id, "responses come in the order of the requests");
        Some(response)
    }

    /// Send a request without waiting for its response. Returns the correlation id.
    pub async fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        let id = self.next_id;
        self.next_id += 1;
        let frame =
            wire::encode_request(version, id, &self.client_id, request).expect("a valid request");
        self.send_raw(&frame).await;
        id
    }

    /// Read the next response, which must have this correlation id.
    pub async fn receive<R: Request>(&mut self, version: i16, id: i32) -> R::Response {
        let mut frame = self
            .receive_raw()
            .await
            .expect("a response, not a closed connection");
        let (got, response) =
            wire::decode_response::<R>(&mut frame, version).expect("a valid response");
        assert_eq!(got, id, "responses come in the order of the requests");
        assert!(!frame.has_remaining(), "{} extra bytes", frame.remaining());
        response
    }

    /// Send raw bytes.
    pub async fn send_raw(&mut self, bytes: &[u8]) {
        self.stream
            .write_all(bytes)
            .await
            .expect("the connection is open");
    }

    /// Close the sending half of the connection.
    pub async fn end_sending(&mut self) {
        self.stream.shutdown().await.expect("a live socket");
    }

    /// The next response without its length, or `None` if the broker closed the connection.
    pub async fn receive_raw(&mut self) -> Option<Bytes> {
        let length = self.stream.read_u32().await.ok()? as usize;
        assert!(length <= MAX_RESPONSE, "a response of {length} bytes");
        let mut frame = BytesMut::zeroed(length);
        self.stream.read_exact(&mut frame).await.ok()?;
        Some(frame.freeze())
    }

    /// Create a topic and return its id.
    pub async fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> TopicId {
        let configs = configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_string((*key).to_owned()))
                .with_value(Some(StrBytes::from_string((*value).to_owned())))
        });
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(10_000);
        let response = self.call(7, &request).await;
        let created = &response.topics[0];
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        TopicId(created.topic_id)
    }

    /// Delete a topic.
    pub async fn delete_topic(&mut self, name: &str) {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(name)])
            .with_timeout_ms(10_000);
        let response = self.call(5, &request).await;
        assert_eq!(response.responses[0].error_code, 0);
    }

    /// Set configs of a topic.
    pub async fn alter_topic(&mut self, name: &str, configs: &[(&str, &str)]) {
        self.alter_configs(2, name, configs).await;
    }

    /// Set dynamic configs of all brokers.
    pub async fn alter_brokers(&mut self, configs: &[(&str, &str)]) {
        self.alter_configs(4, "", configs).await;
    }

    async fn alter_configs(&mut self, kind: i8, name: &str, configs: &[(&str, &str)]) {
        let configs = configs.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(StrBytes::from_string((*key).to_owned()))
                .with_config_operation(0)
                .with_value(Some(StrBytes::from_string((*value).to_owned())))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(StrBytes::from_string(name.to_owned()))
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.call(1, &request).await;
        let altered = &response.responses[0];
        assert_eq!(altered.error_code, 0, "{:?}", altered.error_message);
    }

    /// Produce to one partition with acks=all.
    pub async fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        records: Bytes,
    ) -> PartitionProduceResponse {
        let request = produce_request(topic, partition, records, -1);
        let mut response = self.call(9, &request).await;
        response.responses.remove(0).partition_responses.remove(0)
    }

    /// Fetch one partition without waiting.
    pub async fn fetch(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        max_bytes: i32,
    ) -> PartitionData {
        let mut response = self
            .call(12, &fetch_request(topic, &[(partition, offset)], max_bytes))
            .await;
        assert_eq!(response.error_code, 0);
        response.responses.remove(0).partitions.remove(0)
    }

    /// Send a ListOffsets request for one partition.
    pub async fn list_offset(
        &mut self,
        topic: &str,
        partition: i32,
        timestamp: i64,
    ) -> ListOffsetsPartitionResponse {
        let query = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![query]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let mut response = self.call(9, &request).await;
        response.topics.remove(0).partitions.remove(0)
    }

    /// Send an OffsetForLeaderEpoch request for `epoch`, with `current` as the current leader epoch. Returns error
    /// code, epoch and end offset.
    pub async fn epoch_end(
        &mut self,
        topic: &str,
        partition: i32,
        current: i32,
        epoch: i32,
    ) -> (i16, i32, i64) {
        let query = OffsetForLeaderPartition::default()
            .with_partition(partition)
            .with_current_leader_epoch(current)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(topic_name(topic))
            .with_partitions(vec![query]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let response = self.call(4, &request).await;
        let found = &response.topics[0].partitions[0];
        (found.error_code, found.leader_epoch, found.end_offset)
    }
}

/// Convert a topic name to the type in requests.
pub fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// A Produce request for one partition.
pub fn produce_request(topic: &str, partition: i32, records: Bytes, acks: i16) -> ProduceRequest {
    let data = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(records));
    let topic = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(vec![data]);
    ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(10_000)
        .with_topic_data(vec![topic])
}

/// A Fetch request for several partitions with their offsets, which does not wait.
pub fn fetch_request(topic: &str, partitions: &[(i32, i64)], max_bytes: i32) -> FetchRequest {
    let partitions = partitions.iter().map(|(index, offset)| {
        FetchPartition::default()
            .with_partition(*index)
            .with_fetch_offset(*offset)
            .with_partition_max_bytes(max_bytes)
    });
    let topic = FetchTopic::default()
        .with_topic(topic_name(topic))
        .with_partitions(partitions.collect());
    FetchRequest::default()
        .with_replica_id((-1).into())
        .with_max_wait_ms(0)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_session_id(0)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}
