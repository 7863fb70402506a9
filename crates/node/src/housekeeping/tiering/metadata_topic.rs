//! Reads and writes `__remote_log_metadata` for the threads of the tier.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::time::Duration;

use ottla_client::Lane;
use ottla_coordinator::internal_topic;
use ottla_coordinator::topic_client::{TopicClient, committed, read_own};
use ottla_metadata::tier_metadata::creatable;
use ottla_protocol::ids::{Offset, TopicId};
use ottla_protocol::record::BatchBuilder;
use ottla_runtime::computation::spawn;
use ottla_tiering::MetadataTopic;
use ottla_tiering::host::Fetched;
use ottla_tiering::record::TOPIC;

use super::BrokerHost;

/// Limit for one read or write.
const TIMEOUT: Duration = Duration::from_secs(30);

impl MetadataTopic for BrokerHost {
    fn describe(&self) -> Option<(TopicId, usize)> {
        let topic = self.partitions.topic(TOPIC)?;
        Some((topic.id, topic.partition_count()))
    }

    fn create(&self) -> io::Result<()> {
        let remote = self.metadata.config.remote_storage();
        let settings = remote.ok_or(io::ErrorKind::Unsupported)?.metadata_topic;
        let topic = creatable(settings, self.brokers.is_some());
        let mut published = self.metadata.cache.subscribe();
        self.wait(pin!(async {
            let created = internal_topic::create(&self.metadata, self.clock.now(), topic).await;
            created.map_err(|_| io::Error::other(format!("cannot create {TOPIC}")))?;
            while self.describe().is_none() && published.changed().await.is_ok() {}
            Ok(())
        }))
    }

    fn leads(&self, partition: usize) -> bool {
        self.client().own(partition).is_some()
    }

    fn append(&self, partition: usize, values: &[Vec<u8>]) -> io::Result<()> {
        let (now, mut builder) = (self.clock.now(), BatchBuilder::new());
        for value in values {
            builder.append(now, None, Some(value));
        }
        let batch = builder.build().map_err(io::Error::other)?;
        let client = self.client();
        let Some(own) = client.own(partition) else {
            return self.wait(pin!(client.produce(partition as i32, &batch)));
        };
        let produced = own
            .append_remote_metadata(batch, now)
            .map_err(io::Error::other)?;
        self.wait(pin!(committed(&own, produced)))
    }

    fn read(&self, partition: usize, from: Offset) -> io::Result<Fetched> {
        let client = self.client();
        match client.own(partition) {
            Some(own) => read_own(&own, from),
            None => self.wait(pin!(client.fetch(partition as i32, from))),
        }
    }
}

impl BrokerHost {
    fn client(&self) -> TopicClient<'_> {
        TopicClient {
            topic: TOPIC,
            partitions: &self.partitions,
            metadata: &self.metadata,
            brokers: self.brokers.as_deref(),
            lane: Lane::for_partition,
        }
    }

    /// Wait on a thread of the tier, until the timeout or the shutdown.
    fn wait<T>(&self, work: Pin<&mut dyn Future<Output = io::Result<T>>>) -> io::Result<T> {
        spawn::block_on(&self.runtime, async {
            tokio::select! {
                biased;
                done = work => done,
                () = tokio::time::sleep(TIMEOUT) => Err(io::ErrorKind::TimedOut.into()),
                () = self.shutdown.requested() => Err(io::Error::other("the broker is stopping")),
            }
        })
    }
}
