//! A Produce request with acks=all: its batches are appended, and its response waits until they are committed.
//! [`DelayedProduce`] holds the response; the connection waits and sends it (`Connection::answer_parked`).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_node::broker::reply_handles::ReplyHandles;
use ottla_node::client_usage::note::Note;
use ottla_node::client_usage::refusal::Cause;
use ottla_node::request::ConnectionContext;
use ottla_node::request::response::{DeferredReply, RequestError};
use ottla_partition::flushed_offset::CommitWait;
use ottla_partition::pending_commits::PendingCommits;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::ProduceResponse;
use ottla_protocol::{ResponseError, produce_response};

use super::{API, list_errors, name_leaders, refuse};
use crate::current_leader::CurrentLeaders;
use crate::outcomes::{About, Outcomes, Recipient};

/// A request with a shorter timeout may time out in a healthy cluster.
const FAIR_TIMEOUT: Duration = Duration::from_secs(1);

/// Uncommitted batches, by the index of their topic and partition in the response.
pub(super) type ProduceCommits = PendingCommits<(usize, usize)>;

/// The response in case every batch is committed. [`DelayedProduce::finish`] replaces the entries of the others.
pub(super) struct DelayedProduce {
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(super) response: ProduceResponse,
    pub(super) commits: ProduceCommits,
    pub(super) handles: Arc<ReplyHandles>,
    pub(super) timeout: Duration,
    /// As in [`Recipient`].
    pub(super) client_id: Option<Arc<str>>,
    pub(super) transactional_id: Option<StrBytes>,
    /// Why other batches of the request have failed.
    pub(super) notes: Vec<Note>,
}

impl fmt::Debug for DelayedProduce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DelayedProduce")
            .field("response", &self.response)
            .field("commits", &self.commits)
            .finish_non_exhaustive()
    }
}

impl DeferredReply for DelayedProduce {
    fn wait(&self) -> CommitWait {
        self.commits.wait().clone()
    }

    /// A batch that could not be committed is in the log, and may or may not be on disk: its producer receives an error,
    /// and consumers have seen it only if a later record committed it.
    fn finish(self: Box<Self>, connection: &ConnectionContext) -> Result<Bytes, RequestError> {
        let Self {
            version,
            correlation_id,
            mut response,
            commits,
            handles,
            timeout,
            client_id,
            transactional_id,
            mut notes,
        } = *self;
        for ((topic, partition), outcome) in commits.into_results() {
            if let Err(error) = outcome {
                let partition_response =
                    &mut response.responses[topic].partition_responses[partition];
                *partition_response = refuse(partition_response.index, error, None);
                if error == ResponseError::RequestTimedOut && timeout < FAIR_TIMEOUT {
                    let ms = timeout.as_millis();
                    let note =
                        Note::new(error, format_args!("its request.timeout.ms is only {ms}"));
                    notes.push(note.caused_by(Some(Cause::Request)));
                }
            }
        }
        let leaders = CurrentLeaders::new(&handles.metadata, connection);
        name_leaders(leaders, version, &mut response);
        let to = Recipient {
            usage: &handles.usage,
            metadata: &handles.metadata,
            broker: None,
            connection,
            client_id: client_id.as_deref(),
            api: API.name,
        };
        let about = About {
            transactional_id,
            ..About::default()
        };
        let tally = handles.telemetry.requests.errors(API.key, API.name);
        let mut errors = Outcomes::new(tally, to, about, notes);
        errors.timeout = timeout;
        list_errors(&response, &mut errors);
        Ok(produce_response::encode(
            correlation_id,
            version,
            &response,
        )?)
    }
}
