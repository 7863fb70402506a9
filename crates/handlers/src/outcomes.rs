//! The one place that every error code passes before it leaves the node.
//!
//! Each API lists the entries of its response ([`super::Handler::ERRORS`]). They are counted in the request metrics. An
//! error is also recorded in `ClientUsage` with its client, its resource and its reason, which comes from a [`Note`] of the
//! handler, from a coordinator, or from the response. A success ends the retries of its client.
//!
//! What other Ottla nodes get is left out, because they report it themselves. A login that fails and a connection that the
//! node closes have no response, so `network/connection/closed.rs` records those.

use std::ops::Deref;
use std::time::Duration;

use ottla_config::topic_name;
use ottla_metadata::api_error::error_text;
use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::service::MetadataService;
use ottla_node::broker::Broker;
use ottla_node::client_usage::error_class::{Work, classify, is_denial, is_fencing, is_redirect};
use ottla_node::client_usage::note::{MAX_PER_REQUEST, Note};
use ottla_node::client_usage::refusal::{Cause, Refusal};
use ottla_node::client_usage::responsible::leads;
use ottla_node::client_usage::streaks::Retry;
use ottla_node::client_usage::{Client, ClientUsage, handles, is_of_ottla, stable_words};
use ottla_node::request::{ConnectionContext, RequestContext, forwarded};
use ottla_protocol::ResponseError as E;
use ottla_protocol::ids::TopicId;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_security::{Operation, ResourceType};
use ottla_telemetry::ErrorTally;
use ottla_telemetry::problem::streak::Pattern;
use ottla_telemetry::problem::{PROBING_CLIENT_ID, named};
use uuid::Uuid;

/// What a request is about, if its response does not say so.
#[derive(Debug, Default)]
pub(super) struct About {
    pub(super) group: Option<StrBytes>,
    pub(super) instance_id: Option<StrBytes>,
    pub(super) transactional_id: Option<StrBytes>,
    /// The epoch that a transactional producer has sent.
    pub(super) producer_epoch: Option<i16>,
    /// It asks for all topics, so the client does not depend on any of them.
    pub(super) is_listing: bool,
}

impl About {
    pub(super) fn member(group: &StrBytes, instance_id: Option<&StrBytes>) -> Self {
        Self {
            group: Some(group.clone()),
            instance_id: instance_id.cloned(),
            ..Self::default()
        }
    }

    pub(super) fn group(group: &str) -> Self {
        Self {
            group: Some(copy(group)),
            ..Self::default()
        }
    }

    pub(super) fn transaction(id: Option<&StrBytes>) -> Self {
        Self {
            transactional_id: id.cloned(),
            ..Self::default()
        }
    }

    pub(super) fn producer(id: &StrBytes, epoch: i16) -> Self {
        Self {
            producer_epoch: Some(epoch),
            ..Self::transaction(Some(id))
        }
    }
}

pub(super) fn copy(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// A topic as a response names it: by name, or else by id.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct TopicRef<'a>(&'a str, Uuid);

pub(super) const fn by_name(name: &str) -> TopicRef<'_> {
    TopicRef(name, Uuid::nil())
}

pub(super) const fn by_id(id: Uuid) -> TopicRef<'static> {
    TopicRef("", id)
}

/// The name and the id do not both stay the same if the topic is missing for a while, so only one is kept.
pub(super) const fn either(name: &str, id: Uuid) -> TopicRef<'_> {
    if name.is_empty() {
        by_id(id)
    } else {
        by_name(name)
    }
}

/// A topic, or one of its partitions.
type Place<'a> = (TopicRef<'a>, Option<i32>);

/// Whether the error is about the producer id or the epoch of a transactional id.
fn is_of_producer(error: E) -> bool {
    is_fencing(error) || error == E::InvalidProducerIdMapping
}

/// The error message of an entry that has none.
pub(super) const NO_MESSAGE: &Option<String> = &None;

/// Who gets a response, and what is needed to record its errors.
pub(super) struct Recipient<'a> {
    pub(super) usage: &'a ClientUsage,
    pub(super) metadata: &'a MetadataService,
    /// `None` if the handler has returned long ago.
    pub(super) broker: Option<&'a Broker>,
    pub(super) connection: &'a ConnectionContext,
    /// `None` if it is another node.
    pub(super) client_id: Option<&'a str>,
    pub(super) api: &'static str,
}

/// The id of the client of a request; `None` if its errors are recorded elsewhere.
#[inline]
pub(super) fn client_id_of<'a>(
    broker: &Broker,
    context: &'a RequestContext<'_>,
) -> Option<&'a str> {
    let is_of_node = context.throttle.is_of_node() || context.throttle.is_of_denied_node();
    let is_passed_on = broker.controller_server().is_some() && forwarded::is_from_ottla();
    (!is_of_node && !is_passed_on).then(|| context.client_id.as_deref().unwrap_or_default())
}

/// The entries of one response. It is complete when it is dropped.
pub(super) struct Outcomes<'a> {
    tally: ErrorTally<'a>,
    /// Whether entries count in the request metrics, which leave out the same ones as Apache Kafka's.
    is_counted: bool,
    to: Recipient<'a>,
    about: About,
    notes: Vec<Note>,
    /// The client has a streak that a success may end.
    is_watched: bool,
    /// The last error for the group, the transactional id or the request as a whole.
    error_of_whole: Option<E>,
    recorded: usize,
    /// How long a request has waited that fails with REQUEST_TIMED_OUT.
    pub(super) timeout: Duration,
    /// The number of error codes that it was given.
    #[cfg(test)]
    pub(super) errors_seen: usize,
}

impl<'a> Outcomes<'a> {
    /// For the response to the request that the current connection has just handled.
    #[inline]
    pub(super) fn for_request(
        broker: &'a Broker,
        context: &'a RequestContext<'_>,
        (key, api): (i16, &'static str),
        about: About,
    ) -> Self {
        let to = Recipient {
            usage: &broker.usage,
            metadata: broker.metadata(),
            broker: Some(broker),
            connection: context.connection,
            client_id: client_id_of(broker, context),
            api,
        };
        let tally = broker.telemetry().requests.errors(key, api);
        Self::new(tally, to, about, handles::take_notes())
    }

    #[inline]
    pub(super) fn new(
        tally: ErrorTally<'a>,
        to: Recipient<'a>,
        about: About,
        notes: Vec<Note>,
    ) -> Self {
        let address = to.connection.peer_addr.ip();
        Self {
            tally,
            is_counted: true,
            is_watched: (to.client_id).is_some_and(|id| to.usage.is_watched(id, address)),
            to,
            about,
            notes,
            error_of_whole: None,
            recorded: 0,
            timeout: Duration::ZERO,
            #[cfg(test)]
            errors_seen: 0,
        }
    }

    /// An entry for the request as a whole, or for something that has no name here.
    #[inline]
    pub(super) fn add(&mut self, code: i16) {
        self.entry(None, code, None);
    }

    pub(super) fn add_all(&mut self, codes: impl IntoIterator<Item = i16>) {
        codes.into_iter().for_each(|code| self.add(code));
    }

    /// As [`Self::add`], with the message of the entry.
    pub(super) fn add_with(&mut self, code: i16, message: &Option<impl Deref<Target = str>>) {
        self.entry(None, code, message.as_deref());
    }

    pub(super) fn topic(
        &mut self,
        topic: TopicRef<'_>,
        code: i16,
        message: &Option<impl Deref<Target = str>>,
    ) {
        self.entry(Some((topic, None)), code, message.as_deref());
    }

    #[inline]
    pub(super) fn partition(
        &mut self,
        topic: TopicRef<'_>,
        index: i32,
        code: i16,
        message: &Option<impl Deref<Target = str>>,
    ) {
        self.entry(Some((topic, Some(index))), code, message.as_deref());
    }

    /// An entry for a group. The entries that follow belong to that group too.
    pub(super) fn group(
        &mut self,
        id: &str,
        code: i16,
        message: &Option<impl Deref<Target = str>>,
    ) {
        self.turn_to(About::group(id));
        self.add_with(code, message);
    }

    /// The entries that follow are about something else.
    pub(super) fn turn_to(&mut self, about: About) {
        self.end_whole();
        self.about = about;
    }

    /// An entry for another group or transactional id, whichever the request is about.
    pub(super) fn sibling(&mut self, id: &StrBytes, code: i16) {
        self.turn_to(About {
            group: self.about.group.as_ref().map(|_| id.clone()),
            transactional_id: self.about.transactional_id.as_ref().map(|_| id.clone()),
            ..About::default()
        });
        self.add(code);
    }

    /// An entry for the configs of a resource.
    pub(super) fn config(
        &mut self,
        (resource_type, name): (i8, &str),
        code: i16,
        message: &Option<StrBytes>,
    ) {
        match ConfigResourceType(resource_type) {
            ConfigResourceType::TOPIC => self.topic(by_name(name), code, message),
            _ => self.add_with(code, message),
        }
    }

    /// The response has no error code, but tells a member that its Streams topology cannot run.
    pub(super) fn topology_status(&self, detail: &str) {
        if let (Some(client_id), Some(group)) = (self.to.client_id, &self.about.group) {
            let refusal = Refusal::for_topology(group, detail);
            (self.to.usage).add_to_streak(&self.client(client_id), &refusal);
        }
    }

    /// Add entries that the request metrics do not count.
    pub(super) fn uncounted(&mut self, add: impl FnOnce(&mut Self)) {
        self.is_counted = false;
        add(self);
        self.is_counted = true;
    }

    #[inline]
    fn entry(&mut self, place: Option<Place<'_>>, code: i16, message: Option<&str>) {
        if self.is_counted {
            self.tally.add(code);
        }
        if code != 0 {
            self.failed(place, code, message);
        } else if self.is_watched && place.is_some() {
            self.succeeded(place);
        }
    }

    #[cold]
    fn succeeded(&self, place: Option<Place<'_>>) {
        let port = self.to.connection.peer_addr.port();
        self.to.usage.succeeded(self.key_of(place), port);
    }

    /// What a retry has in common with the request that has failed.
    fn key_of(&self, place: Option<Place<'_>>) -> u64 {
        let Recipient {
            connection, api, ..
        } = self.to;
        let client = (
            connection.user(),
            Vec::from_iter(stable_words(self.to.client_id.unwrap_or_default())),
            connection.peer_addr.ip(),
        );
        let activity = (Work::from_api(api) != Work::ClassicMembership).then_some(api);
        let whole = (&self.about.group, &self.about.transactional_id);
        let whole = place.is_none().then_some(whole);
        self.to.usage.hash((client, activity, place, whole))
    }

    /// A member that has joined has achieved nothing until SyncGroup succeeds.
    #[inline]
    fn end_whole(&mut self) {
        if self.error_of_whole.take().is_none() && self.is_watched && self.to.api != "JoinGroup" {
            self.succeeded(None);
        }
    }

    #[cold]
    fn failed(&mut self, place: Option<Place<'_>>, code: i16, message: Option<&str>) {
        #[cfg(test)]
        {
            self.errors_seen += 1;
        }
        let (Some(client_id), Some(sent)) = (self.to.client_id, E::try_from_code(code)) else {
            return;
        };
        let api = self.to.api;
        let work = Work::from_api(self.to.api);
        let is_of_whole = place.is_none() || self.concerns_whole(work, sent);
        if is_of_whole && self.error_of_whole.replace(sent) == Some(sent) {
            return;
        }
        let is_noted_denial = is_denial(sent) && self.notes.iter().any(|it| it.error.is_none());
        if is_noted_denial || self.about.is_listing || self.recorded >= MAX_PER_REQUEST {
            return;
        }
        let topic = place
            .map(|(topic, _)| self.name_of(topic))
            .unwrap_or_default();
        let partition = place.and_then(|(_, partition)| partition);
        let note = (self.notes.iter()).find(|it| it.explains(sent, &topic, partition));
        let error = note.and_then(|it| it.error).unwrap_or(sent);
        let Some((cause, pattern)) = classify(api, error) else {
            return;
        };
        self.recorded += 1;
        let (resource_type, subject) = self.resource(is_of_whole, error, &topic);
        // Some responses only repeat the name of their error, or its default message.
        let message = message.filter(|it| **it != sent.to_string() && **it != error_text(sent));
        let reason = note.map(|it| &*it.reason).or(message).unwrap_or_default();
        let mut refusal = Refusal {
            resource_type,
            partition: partition.filter(|_| !is_of_whole),
            pattern,
            answer: Some((api, error)),
            advice: note.and_then(|it| it.advice),
            ..Refusal::new(cause, subject, reason.trim_end_matches('.').to_owned())
        };
        refusal.was_leader = is_redirect(error) && leads(self.to.metadata, &refusal);
        match note.and_then(|it| it.cause) {
            Some(Cause::Routine) => return,
            Some(cause) => refusal.blame(cause),
            None if note.is_none() && self.lacks_topic(error, &topic) => {
                refusal.blame(Cause::MissingTopic);
                "the topic does not exist".clone_into(&mut refusal.reason);
            }
            None if error == E::UnknownTopicId
                && topic.is_empty()
                && let Some((TopicRef(_, id), _)) = place =>
            {
                refusal.reason = if id.is_nil() {
                    "it sends no topic id, only zeros".to_owned()
                } else {
                    format!("no topic has the id {} that it sends", TopicId(id))
                };
            }
            None => self.ask_coordinator(error, &mut refusal),
        }
        if work == Work::Change && resource_type == ResourceType::Cluster && api != "UpdateFeatures"
        {
            // It may name a user, or quote the config of a broker.
            refusal.private_reason = std::mem::take(&mut refusal.reason);
        }
        if self.is_own_tool(work)
            && (refusal.pattern.ends_with_success() || client_id == PROBING_CLIENT_ID)
        {
            return;
        }
        let retry = Retry {
            key: self.key_of(place.filter(|_| !is_of_whole)),
            port: self.to.connection.peer_addr.port(),
            waited: if error == E::RequestTimedOut {
                self.timeout
            } else {
                Duration::ZERO
            },
        };
        (self.to.usage).failed(self.client(client_id), &refusal, &retry);
    }

    fn client(&self, id: &str) -> Client {
        let connection = self.to.connection;
        Client::new(connection.user(), id, connection.peer_addr.ip())
    }

    /// Whether the error of a partition is really that of the group or of the transaction.
    fn concerns_whole(&self, work: Work, error: E) -> bool {
        let has_transaction = self.about.transactional_id.is_some();
        match error {
            _ if is_of_producer(error) => has_transaction,
            _ if matches!(work, Work::Write | Work::Read) => false,
            E::UnknownTopicOrPartition | E::UnknownTopicId | E::OperationNotAttempted => false,
            _ => has_transaction || self.about.group.is_some(),
        }
    }

    fn resource<'b>(
        &'b self,
        is_of_whole: bool,
        error: E,
        topic: &'b str,
    ) -> (ResourceType, &'b str) {
        match (&self.about.group, &self.about.transactional_id) {
            _ if !is_of_whole => (ResourceType::Topic, topic),
            (group, Some(id)) if group.is_none() || is_of_producer(error) => {
                (ResourceType::TransactionalId, id)
            }
            (Some(group), _) => (ResourceType::Group, group),
            _ => (ResourceType::Cluster, ""),
        }
    }

    /// Empty if there is no topic with its id.
    fn name_of(&self, TopicRef(name, id): TopicRef<'_>) -> String {
        if !name.is_empty() {
            return name.to_owned();
        }
        let image = self.to.metadata.image();
        let topic = image.topics.get(TopicId(id));
        topic.map(|it| it.name().to_string()).unwrap_or_default()
    }

    /// Whether the client needs a topic that does not exist. Internal topics are created when they are needed.
    fn lacks_topic(&self, error: E, topic: &str) -> bool {
        error == E::UnknownTopicOrPartition
            && matches!(
                self.to.api,
                "Produce" | "Fetch" | "Metadata" | "OffsetCommit" | "TxnOffsetCommit"
            )
            && !topic.is_empty()
            && !topic_name::is_internal(topic)
            && self.to.metadata.image().topics.by_name(topic).is_none()
    }

    /// Whether it is a command such as `ottla cluster status`, which looks at a cluster that has a fault.
    fn is_own_tool(&self, work: Work) -> bool {
        matches!(work, Work::Discovery | Work::Inquiry) && is_of_ottla(self.to.connection)
    }

    /// Add what the coordinator of the group or of the transactional id knows.
    fn ask_coordinator(&self, error: E, refusal: &mut Refusal<'_>) {
        let Some(broker) = self.to.broker.filter(|it| it.controller_server().is_none()) else {
            return;
        };
        let found = match (refusal.resource_type, &self.about.instance_id) {
            (_, Some(id)) if error == E::FencedInstanceId => {
                let id = named(id);
                Some((
                    format!(
                        "a later JoinGroup with the same group.instance.id {id} has replaced it"
                    ),
                    None,
                ))
            }
            (ResourceType::Group, _) => broker.groups().take_reason(refusal.subject, error),
            (ResourceType::TransactionalId, _) if is_fencing(error) => {
                broker.why_fenced(refusal.subject, self.about.producer_epoch)
            }
            _ => None,
        };
        if let Some((reason, advice)) = found {
            refusal.reason = reason;
            refusal.advice = advice;
            // The coordinator knows why it refuses, so no broker is faulty, whatever the code says.
            refusal.blame(Cause::Request);
        }
    }

    /// A denial is recorded as the authorizer has decided it: the code tells neither the operation nor the resource.
    #[cold]
    fn record_denials(&self, client_id: &str) {
        if client_id == PROBING_CLIENT_ID && self.is_own_tool(Work::from_api(self.to.api)) {
            return;
        }
        for note in &self.notes {
            let Some(
                cause @ Cause::Denied {
                    operation,
                    resource_type,
                    ..
                },
            ) = note.cause
            else {
                continue;
            };
            // Our commands do without the configs that they are denied.
            let is_harmless =
                operation == Operation::DescribeConfigs && self.is_own_tool(Work::Inquiry);
            let cause = if is_harmless { Cause::Routine } else { cause };
            let refusal = Refusal {
                resource_type,
                pattern: Pattern::Refused,
                ..Refusal::new(cause, &note.subject, note.reason.to_string())
            };
            (self.to.usage).refused_client(self.client(client_id), &refusal);
        }
    }
}

impl Drop for Outcomes<'_> {
    #[inline]
    fn drop(&mut self) {
        self.end_whole();
        if let Some(client_id) = self.to.client_id.filter(|_| !self.notes.is_empty()) {
            self.record_denials(client_id);
        }
    }
}
