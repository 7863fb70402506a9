//! Which offset commits are accepted (`OffsetMetadataManager.validateOffsetCommit`): the group checks the generation or
//! member epoch, and the offsets must fit into a batch and into memory.

use ottla_protocol::ResponseError;
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest};
use ottla_telemetry::events::Action;
use ottla_telemetry::events::words::quoted;

use super::kind::Group;
use super::message::{AfterAppend, Origin};
use super::offsets::{NewOffset, is_too_long};
use super::records::GroupRecord;
use super::{GroupShard, offsets};
use crate::shard::{ReplyTo, TransactionalProducer};

/// The record of a committed offset takes at least this, without its names and metadata, bytes.
const OFFSET_RECORD: usize = 32;
/// First version of OffsetCommit whose clients know member epochs.
const MEMBER_EPOCHS_FROM: i16 = 9;
/// The error for offsets that the broker has no memory for. Clients report it to the application.
const NO_ROOM: ResponseError = ResponseError::InvalidCommitOffsetSize;

/// The offsets of an OffsetCommit or TxnOffsetCommit request whose metadata is not longer than `max`.
macro_rules! storable_offsets {
    ($request:ident, $max:expr) => {{
        let max = $max;
        let offsets = $request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| NewOffset {
                topic: &topic.name,
                partition: partition.partition_index,
                metadata: partition.committed_metadata.as_deref().unwrap_or_default(),
            })
        });
        offsets.filter(move |offset| !is_too_long(offset.metadata, max))
    }};
}

impl GroupShard {
    pub(super) fn commit(
        &mut self,
        origin: &Origin,
        request: &OffsetCommitRequest,
        reply_to: ReplyTo,
    ) {
        if let Err(error) = self.check_commit(origin, request) {
            if error == ResponseError::UnknownMemberId && request.member_id.is_empty() {
                let reason =
                    "it commits offsets without being a member, while the group has members";
                let advice = "If it has subscribed, it was removed from the group before its commit: raise \
                    session.timeout.ms or max.poll.interval.ms, or process records faster. If it assigns partitions \
                    itself, it needs its own group.id. To reset offsets, stop the consumers first.";
                let reason = (reason.to_owned(), Some(advice));
                (self.shard.reasons).note_with_advice(&request.group_id, error, reason);
            }
            if error == ResponseError::IllegalGeneration {
                let now = self.shard.now.monotonic;
                (self.shard.rebalances).note_outdated_commit(&request.member_id, now);
            }
            let response = offsets::commit_error_response(request, error);
            self.shard.reply(reply_to, response);
            return;
        }
        if let Some((group, shard)) = self.classic(&request.group_id) {
            group.reschedule_heartbeat_on_commit(&request.member_id, shard);
        }
        let (records, response) = self.admitted_commit(request);
        self.report_rewind(origin, request, &records);
        self.report_unsubscribed(origin, request);
        let then = AfterAppend::Reply(reply_to, Box::new(response.into()));
        self.shard.append(records, then);
    }

    /// Report the first of `records` that moves an offset backwards. A tool that resets offsets does that on purpose, and
    /// has neither a member id nor a leader epoch.
    fn report_rewind(
        &mut self,
        origin: &Origin,
        request: &OffsetCommitRequest,
        records: &[GroupRecord],
    ) {
        let group: &str = &request.group_id;
        let rewind = records.iter().find_map(|record| {
            let GroupRecord::OffsetCommit(key, Some(new)) = record else {
                return None;
            };
            let old = self.offsets.get(group, &key.topic, key.partition)?;
            let is_of_consumer = !request.member_id.is_empty() || new.leader_epoch >= 0;
            (is_of_consumer && new.offset < old.offset.0).then_some((key, old.offset.0, new.offset))
        });
        let Some((key, from, to)) = rewind else {
            return;
        };
        let text = format_args!(
            "client {} at {} has moved group {} back from offset {from} to {to} of {}-{}",
            quoted(&origin.client_id),
            quoted(origin.client_host.trim_start_matches('/')),
            quoted(group),
            key.topic,
            key.partition
        );
        let now = self.shard.now.monotonic;
        (self.shard.rebalances).report_commit(Action::OffsetsRewound, group, now, text);
    }

    /// Report a member that commits only topics to which its group does not subscribe.
    fn report_unsubscribed(&mut self, origin: &Origin, request: &OffsetCommitRequest) {
        let id: &str = &request.group_id;
        let (Some(group), Some(first)) = (self.groups.get(id), request.topics.first()) else {
            return;
        };
        let has_subscription = !matches!(group, Group::Classic(it) if !it.is_consumer_group());
        if request.member_id.is_empty()
            || !has_subscription
            || request
                .topics
                .iter()
                .any(|it| group.is_subscribed(&it.name))
        {
            return;
        }
        let text = format_args!(
            "client {} at {} has committed offsets of topic {}, to which group {} does not subscribe",
            quoted(&origin.client_id),
            quoted(origin.client_host.trim_start_matches('/')),
            &**first.name,
            quoted(id)
        );
        let now = self.shard.now.monotonic;
        (self.shard.rebalances).report_commit(Action::OffsetsUnsubscribed, id, now, text);
    }

    /// Validate an offset commit. A commit without a generation is valid for a group that does not exist: it creates a
    /// group that only stores offsets.
    fn check_commit(
        &self,
        origin: &Origin,
        request: &OffsetCommitRequest,
    ) -> Result<(), ResponseError> {
        let generation = request.generation_id_or_member_epoch;
        match self.groups.get(&**request.group_id) {
            Some(Group::Classic(group)) => {
                let instance_id = request.group_instance_id.as_deref();
                group.check_offset_commit(&request.member_id, instance_id, generation, false)
            }
            Some(Group::Consumer(group)) => group.check_offset_commit(
                &request.member_id,
                generation,
                origin.version,
                offsets::partitions(request),
                &*self.shard.topics,
            ),
            Some(Group::Streams(group)) => {
                let partitions = offsets::partitions(request);
                group.check_offset_commit(&request.member_id, generation, partitions)?;
                match generation >= 0 && origin.version < MEMBER_EPOCHS_FROM {
                    true => Err(ResponseError::UnsupportedVersion),
                    false => Ok(()),
                }
            }
            Some(Group::Share(_)) => Err(ResponseError::GroupIdNotFound),
            None if generation < 0 => Ok(()),
            None if origin.version >= 9 => Err(ResponseError::GroupIdNotFound),
            None => Err(ResponseError::IllegalGeneration),
        }
    }

    /// The records and the response of a valid OffsetCommit. If memory is short, only offsets that need none are stored.
    fn admitted_commit(
        &mut self,
        request: &OffsetCommitRequest,
    ) -> (Vec<GroupRecord>, OffsetCommitResponse) {
        let id: &str = &request.group_id;
        let wanted = storable_offsets!(request, self.shard.config.offset_metadata_max);
        if let Err(error) = self.check_commit_size(id, wanted.clone()) {
            return (Vec::new(), offsets::commit_error_response(request, error));
        }
        let more = self.offsets.growth(id, wanted);
        let is_admitted = self.shard.memory.admit_offsets(id, more).is_ok();
        let (mut records, mut response) =
            offsets::commit(&self.shard.config, self.shard.now.wall, request);
        if !is_admitted {
            // There is one record for each partition without an error.
            let topics = response.topics.iter_mut();
            let results = topics.flat_map(|topic| &mut topic.partitions);
            let mut results = results.filter(|result| result.error_code == 0);
            records.retain(|record| {
                let fits = self.offsets.growth(id, NewOffset::from_record(record)) == 0;
                if let Some(result) = results.next().filter(|_| !fits) {
                    result.error_code = NO_ROOM.code();
                }
                fits
            });
        }
        (records, response)
    }

    /// Reserve the memory of a TxnOffsetCommit. If it is short, one transaction at a time may still replace each offset.
    pub(super) fn admit_transactional(
        &mut self,
        producer: TransactionalProducer,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(), ResponseError> {
        let id: &str = &request.group_id;
        let wanted = storable_offsets!(request, self.shard.config.offset_metadata_max);
        self.check_commit_size(id, wanted.clone())?;
        let more = self.offsets.pending_growth(producer.id, id, wanted.clone());
        let is_alone = |offset: NewOffset<'_>| {
            let mut producers = self.offsets.pending_of(id, offset.topic, offset.partition);
            producers.all(|other| other == producer.id)
        };
        if !self.shard.memory.has_room_for_offsets(id, more)
            && self.offsets.growth(id, wanted.clone()) == 0
            && wanted.clone().all(is_alone)
        {
            return Ok(());
        }
        let admitted = self.shard.memory.admit_offsets(id, more);
        admitted.map_err(|_| NO_ROOM)
    }

    /// Each record has a copy of the group id, so a small request can ask for gigabytes.
    fn check_commit_size<'a>(
        &self,
        id: &str,
        offsets: impl Iterator<Item = NewOffset<'a>>,
    ) -> Result<(), ResponseError> {
        let sizes = offsets.map(|of| OFFSET_RECORD + id.len() + of.topic.len() + of.metadata.len());
        let checked = self.shard.check_batch(id, sizes.sum());
        checked.map_err(|error| error.0)
    }
}
