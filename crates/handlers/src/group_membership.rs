//! Follows how connections join and leave groups, which a coordinator's shard does not know.

use ottla_coordinator::group::message::GroupRequest;
use ottla_node::broker::Broker;
use ottla_node::client_usage::Client;
use ottla_node::client_usage::refusal::span_of;
use ottla_node::request::RequestContext;
use ottla_telemetry::events::words::quoted;
use ottla_telemetry::events::{Action, NewEvent};
use ottla_telemetry::problem::{Kind, Problem, Severity, Subject, Text};

/// Marks the entry of a connection whose member has said that it polled too late.
const LATE_POLL: &str = "late poll";

/// Record a consumer that leaves its group and joins it again on the same connection. It was not restarted, then.
pub(super) fn note_membership(
    broker: &Broker,
    context: &RequestContext<'_>,
    group: &str,
    request: &GroupRequest,
) {
    let joins = match request {
        GroupRequest::LeaveGroup(..) => false,
        GroupRequest::JoinGroup(..) => true,
        GroupRequest::ConsumerGroupHeartbeat(_, it) if it.member_epoch <= 0 => it.member_epoch == 0,
        GroupRequest::StreamsGroupHeartbeat(_, it) if it.member_epoch <= 0 => it.member_epoch == 0,
        _ => return,
    };
    let left = &broker.parts().left_groups;
    let peer = context.connection.peer_addr;
    let now = broker.clock().monotonic();
    if !joins {
        left.insert(peer, group, now);
        if reports_late_poll(request) {
            left.insert((peer, LATE_POLL), group, now);
        }
        return;
    }
    let Some(ago) = left.remove(peer, group, now) else {
        return;
    };
    let (action, cause) = match left.remove((peer, LATE_POLL), group, now) {
        Some(_) => (
            Action::ConsumerReturned,
            "It has said that it exceeded its max.poll.interval.ms",
        ),
        None => (
            Action::ConsumerRejoined,
            "Consumers do that when they exceed their max.poll.interval.ms, or subscribe again",
        ),
    };
    let text = format!(
        "{} at {} left group {} and came back {} later, without a restart. {cause}",
        quoted(context.client()),
        peer.ip().to_canonical(),
        quoted(group),
        span_of(ago),
    );
    (broker.telemetry().events).record(NewEvent::new(action, &text).group(group));
}

/// Whether a member gives Java's "consumer poll timeout has expired" as its reason for leaving (KIP-800).
fn reports_late_poll(request: &GroupRequest) -> bool {
    let GroupRequest::LeaveGroup(_, request) = request else {
        return false;
    };
    let mut reasons = request.members.iter().filter_map(|it| it.reason.as_deref());
    reasons.any(|it| it.contains("poll"))
}

/// A member of a streams group has asked all instances of its application to stop.
pub(super) fn note_shutdown(broker: &Broker, context: &RequestContext<'_>, group: &str) {
    let client = Client::from_context(context);
    let text = "client "
        + Text::name(&client.id)
        + " has shut down all instances of the Streams application "
        + Text::name(group);
    let problem = Problem::from_text(Kind::GroupDeserted, Subject::Group(group.to_owned()), text)
        .with_detail(format!("it is at {}", client.address))
        .with_advice("Its log has the fatal error. Correct that, and start all instances again.")
        .with_severity(Severity::Note);
    (broker.usage).notice(problem.kind, group, move |_| Some(problem.clone()));
}
