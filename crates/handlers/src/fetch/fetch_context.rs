//! What a request means for fetch sessions (`FetchManager`, `FetchContext`).

use std::sync::Arc;

use ottla_node::broker::Broker;
use ottla_partition::fetch_session::{
    Access, Answer, CachedPartitions, FINAL_EPOCH, FetchSession, INITIAL_EPOCH, KnownOffsets,
    NO_SESSION, TOPIC_IDS_FROM, can_keep,
};
use ottla_protocol::ResponseError;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::FetchPartition;

use super::Fetch;
use super::read::{AskedTopic, PartitionRead};

/// What a request is for its session.
pub(super) enum FetchContext {
    /// It lists all partitions, and may begin a session.
    Full(SessionUpdate),
    /// It continues a session. The next request has this epoch.
    Incremental(Arc<FetchSession>, i32),
}

impl FetchContext {
    /// Begin, continue or end the session that `request` names.
    ///
    /// # Errors
    /// FETCH_SESSION_ID_NOT_FOUND, and those of [`FetchSession::next`].
    pub(super) fn new(fetch: &Fetch<'_>, request: &FetchRequest) -> Result<Self, ResponseError> {
        let sessions = fetch.broker.fetch_sessions();
        if let INITIAL_EPOCH | FINAL_EPOCH = request.session_epoch {
            sessions.remove(request.session_id);
            return Ok(Self::Full(match request.session_epoch {
                INITIAL_EPOCH => SessionUpdate::begin(fetch, request),
                _ => SessionUpdate::None,
            }));
        }
        let session = sessions.get(request.session_id);
        let session = session.ok_or(ResponseError::FetchSessionIdNotFound)?;
        let acls = fetch.broker.authorizer.version(fetch.fetcher.needs());
        // The same user can have other groups after its next login, or log in with a delegation token.
        let principal = &fetch.context.connection.principal;
        let has_token = principal.is_token_authenticated();
        let lines = principal.group_lines().map(|lines| &**lines);
        let member = (has_token || lines.is_some()).then(|| {
            format!(
                "{}\n{has_token}\n{}",
                principal.name(),
                lines.unwrap_or_default()
            )
        });
        let access = acls.as_ref().map(|acls| Access {
            user: member.as_deref().unwrap_or(principal.name()),
            host: fetch.context.connection.peer_addr.ip(),
            acls,
        });
        let now = fetch.broker.clock().monotonic();
        let epoch = session.next(fetch.version, request, access, now);
        if epoch == Err(ResponseError::FetchSessionIdNotFound) {
            sessions.remove(session.id());
        }
        let epoch = epoch?;
        if session.size() == 0 {
            sessions.remove(session.id());
            return Ok(Self::Full(SessionUpdate::None));
        }
        Ok(Self::Incremental(session, epoch))
    }
}

/// What the response changes in a session. It only takes effect if the response is sent, not if the client is throttled.
#[derive(Debug, Default)]
pub(super) enum SessionUpdate {
    /// There is no session.
    #[default]
    None,
    /// A session begins with these partitions.
    Begin {
        partitions: Box<CachedPartitions>,
        is_privileged: bool,
    },
    /// The client learns about some partitions.
    Next {
        session: Arc<FetchSession>,
        epoch: i32,
        answers: Vec<Answer>,
    },
}

impl SessionUpdate {
    /// Begin a session, unless there is certainly no place for it.
    fn begin(fetch: &Fetch<'_>, request: &FetchRequest) -> Self {
        let sizes = request.topics.iter().map(|topic| topic.partitions.len());
        let is_privileged = fetch.fetcher.is_follower();
        let now = fetch.broker.clock().monotonic();
        let sessions = fetch.broker.fetch_sessions();
        if !can_keep(&request.topics) || sessions.is_full_for(sizes.sum(), is_privileged, now) {
            return Self::None;
        }
        Self::Begin {
            partitions: Box::new(CachedPartitions::new(fetch.version >= TOPIC_IDS_FROM)),
            is_privileged,
        }
    }

    pub(super) fn next(session: Arc<FetchSession>, epoch: i32) -> Self {
        Self::Next {
            session,
            epoch,
            answers: Vec::new(),
        }
    }

    /// Add the result of reading a partition. Returns whether the response must have it: always if the request lists all
    /// partitions, otherwise only if there are news.
    pub(super) fn add(
        &mut self,
        topic: &AskedTopic,
        wanted: &FetchPartition,
        read: &PartitionRead,
    ) -> bool {
        let offsets = KnownOffsets {
            high_watermark: read.status.high_watermark,
            log_start: read.status.log_start_offset,
        };
        match self {
            Self::None => true,
            Self::Begin { partitions, .. } => {
                let name = topic.name_by_id();
                partitions.put(&topic.wanted, name, wanted, Some(offsets));
                true
            }
            Self::Next { answers, .. } => {
                let Some(marked) = read.marked else {
                    return true;
                };
                let has_records = read.records.len > 0;
                answers.push(Answer {
                    marked,
                    offsets,
                    is_error: read.status.error_code != 0,
                    has_records,
                    idle: match read.is_idle {
                        true => topic.partition(wanted).cloned(),
                        false => None,
                    },
                });
                has_records || offsets != marked.known || read.status.is_urgent()
            }
        }
    }

    /// What remains of it if the client is throttled.
    pub(super) fn withheld(self) -> Self {
        match self {
            Self::Next { session, epoch, .. } => Self::next(session, epoch),
            Self::Begin { .. } | Self::None => Self::None,
        }
    }

    /// Apply the change. Returns the session id of the response.
    ///
    /// # Errors
    /// The session has continued with another request, which has this session id.
    pub(super) fn apply(self, broker: &Broker) -> Result<i32, (ResponseError, i32)> {
        match self {
            Self::None => Ok(NO_SESSION),
            Self::Begin {
                partitions,
                is_privileged,
            } => {
                let now = broker.clock().monotonic();
                Ok((broker.fetch_sessions()).begin(*partitions, is_privileged, now))
            }
            Self::Next {
                session,
                epoch,
                answers,
            } => {
                let answered = session.answer(epoch, answers);
                answered.map_or_else(|error| Err((error, session.id())), |()| Ok(session.id()))
            }
        }
    }
}
