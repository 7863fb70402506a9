//! The faults that remove a client. They send the coordinators what an administrator or a successor would send.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse, Origin};
use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::LeaveGroupRequest;
use ottla_protocol::messages::leave_group_request::MemberIdentity;

use crate::broker::Broker;

/// The version of LeaveGroup that has a reason.
const LEAVE_VERSION: i16 = 5;
/// The member epoch with which a member leaves a streams group.
const LEAVE_EPOCH: i32 = -1;
/// How often the successor of a producer asks while the open transaction is being aborted, and the pause in between.
const FENCE_ATTEMPTS: usize = 1000;
const FENCE_PAUSE: Duration = Duration::from_millis(5);

/// Remove a member from its group, and return whether it was in it.
pub(super) async fn evict(broker: &Broker, group: &str, member: &str) -> bool {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let origin = |version| Origin {
        version,
        client_id: "ottla-faults".into(),
        client_host: "/127.0.0.1".into(),
    };
    let identity = MemberIdentity::default()
        .with_member_id(text(member))
        .with_reason(Some(text("evicted by a fault")));
    let leave = LeaveGroupRequest::default()
        .with_group_id(text(group).into())
        .with_members(vec![identity]);
    let leave = GroupRequest::LeaveGroup(origin(LEAVE_VERSION), leave);
    if let Ok(GroupResponse::LeaveGroup(left)) = broker.groups().ask(group, leave).await
        && left.members.iter().any(|it| it.error_code == 0)
    {
        return true;
    }
    // Streams groups do not know LeaveGroup.
    let leave = StreamsGroupHeartbeatRequest {
        group_id: group.to_owned(),
        member_id: member.to_owned(),
        member_epoch: LEAVE_EPOCH,
        ..Default::default()
    };
    let leave = GroupRequest::StreamsGroupHeartbeat(origin(0), leave);
    let left = broker.groups().ask(group, leave).await;
    matches!(left, Ok(GroupResponse::StreamsGroupHeartbeat(it)) if it.response.error_code == 0)
}

/// Start another producer with this transactional id, and return whether that has fenced the present one.
pub(super) async fn fence(broker: &Broker, id: Arc<str>, timeout_ms: i32) -> bool {
    for attempt in 0..FENCE_ATTEMPTS {
        let started = (broker.transactions()).initialize(Arc::clone(&id), timeout_ms, None);
        match started.await {
            Ok(_) => break,
            Err(ResponseError::ConcurrentTransactions) => tokio::time::sleep(FENCE_PAUSE).await,
            Err(_) => return attempt > 0,
        }
    }
    true
}
