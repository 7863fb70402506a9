//! DeleteGroups, versions 0-3: deletes empty groups and their offsets (KIP-229). Version 3 adds error messages.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_coordinator::share_progress;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use ottla_security::{Operation, Resource};
use ottla_telemetry::events::words::quoted;
use ottla_telemetry::events::{Action, NewEvent};

use super::group_request::{ask, by_shard};
use super::outcomes::copy;
use super::share_group_offsets::forget;
use super::{Errors, Handler, ThrottleTime};

/// The DeleteGroups API.
#[derive(Debug)]
pub(super) struct DeleteGroups;

impl Handler for DeleteGroups {
    type Request = DeleteGroupsRequest;
    const NAME: &'static str = "DeleteGroups";
    const VERSIONS: RangeInclusive<i16> = 0..=3;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.results {
            errors.group(&it.group_id, it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: DeleteGroupsRequest,
    ) -> DeleteGroupsResponse {
        let mut ids: Vec<Arc<str>> = request
            .groups_names
            .iter()
            .map(|id| id.as_str().into())
            .collect();
        ids.sort();
        ids.dedup();
        let (ids, denied): (Vec<_>, Vec<_>) = ids
            .into_iter()
            .partition(|id| broker.authorize(context, Operation::Delete, Resource::Group(id)));
        let denied = denied.iter();
        let mut results: Vec<_> = denied
            .map(|id| refused(id, ResponseError::GroupAuthorizationFailed))
            .collect();
        let Some(shards) = by_shard(broker, &ids) else {
            let refused = |id: &Arc<str>| refused(id, ResponseError::NotCoordinator);
            results.extend(ids.iter().map(refused));
            return respond(results);
        };
        for (shard, ids) in shards {
            let mut deletable = Vec::new();
            for id in ids {
                match delete_progress(broker, &id).await {
                    Ok(()) => deletable.push(id),
                    Err(error) => results.push(refused(&id, error)),
                }
            }
            let ids = deletable;
            let request = GroupRequest::DeleteGroups(ids.clone());
            match broker.groups().ask_shard(shard, request).await {
                Ok(GroupResponse::DeleteGroups(response)) => results.extend(response.results),
                Ok(_) => {}
                Err(error) => results.extend(ids.iter().map(|id| refused(id, error))),
            }
        }
        for deleted in results.iter().filter(|it| it.error_code == 0) {
            let text = format!(
                "deleted group {} with its offsets",
                quoted(&deleted.group_id)
            );
            broker.record(
                context,
                NewEvent::new(Action::GroupDeleted, &text).group(&deleted.group_id),
            );
        }
        respond(results)
    }
}

/// If this is a share group, delete its progress, which the share coordinator stores.
async fn delete_progress(broker: &Broker, group: &Arc<str>) -> Result<(), ResponseError> {
    let request = GroupRequest::DeleteShareGroupOffsets(Arc::clone(group), None);
    let deleted = ask(broker, group, request, |response| match response {
        GroupResponse::DeleteShareGroupOffsets(deleted) => Some(deleted),
        _ => None,
    });
    let deleted = match deleted.await? {
        // Also for groups of other types.
        Err(ResponseError::GroupIdNotFound) => return Ok(()),
        deleted => deleted?,
    };
    let errors = share_progress::delete(broker.groups(), broker.shares(), group, &deleted).await;
    forget(broker, &deleted);
    errors
        .into_values()
        .next()
        .map_or(Ok(()), |error| Err(error.code()))
}

fn respond(results: Vec<DeletableGroupResult>) -> DeleteGroupsResponse {
    DeleteGroupsResponse::default().with_results(results)
}

fn refused(id: &str, error: ResponseError) -> DeletableGroupResult {
    DeletableGroupResult::default()
        .with_group_id(copy(id).into())
        .with_error_code(error.code())
}
