//! What the steps of one pass over a source share.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_client::mirror::source_topic::name_of;
use ottla_client::{Client, ClientError};
use ottla_config::mirror_topic::Mirror;
use ottla_partition::topic::Topic;
use ottla_protocol::messages::MetadataResponse;
use uuid::Uuid;

use crate::mirror::dependencies::Dependencies;
use crate::mirror::source::Source;

pub(super) struct Pass<'a> {
    pub(super) broker: &'a Dependencies,
    pub(super) source: &'a Source,
    pub(super) client: Arc<Client>,
    /// The source's metadata, with the topics that this pass is about.
    pub(super) metadata: MetadataResponse,
    /// Whether these topics are about to be promoted.
    pub(super) is_last: bool,
    ids: HashMap<String, Uuid>,
}

impl<'a> Pass<'a> {
    pub(super) fn new(
        broker: &'a Dependencies,
        source: &'a Source,
        client: Arc<Client>,
        metadata: MetadataResponse,
        is_last: bool,
    ) -> Self {
        let existing = metadata.topics.iter().filter(|topic| topic.error_code == 0);
        let ids = existing
            .map(|topic| (name_of(topic).to_owned(), topic.topic_id))
            .collect();
        Self {
            broker,
            source,
            client,
            metadata,
            is_last,
            ids,
        }
    }

    /// The local topic, if at this moment it is the mirror of the source's topic with this name.
    pub(super) fn mirror(&self, name: &str) -> Option<(Arc<Topic>, Arc<Mirror>)> {
        let id = self.ids.get(name)?;
        let found = self.broker.mirror(&self.source.name, name);
        found.filter(|(_, it)| {
            it.origin.cluster_id == self.client.cluster_id() && it.origin.is_topic(*id)
        })
    }

    pub(super) fn failed(&self, error: &ClientError) -> String {
        self.source.failed(error, self.broker.clock.now())
    }
}
