//! Sends requests to the share coordinators on other brokers (`PersisterStateManager`): those that lead partitions of
//! `__share_group_state`.
//!
//! The requests of one group for one coordinator are combined. Those that one task makes together go out together, and so
//! do those that have waited for an earlier call. Groups do not wait for each other.

mod queue;
mod wire;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use ottla_client::Brokers;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use self::queue::{Asked, Queue};
use super::message::{SharePartitionKey, ShareRequest, ShareResponse};

/// A coordinator and a group.
type Destination = (BrokerId, Arc<str>);

pub(super) struct OtherBrokers {
    brokers: Arc<Brokers>,
    runtime: Handle,
    /// Only those with requests.
    queues: Mutex<HashMap<Destination, Queue>>,
}

/// Starts the calls when it is dropped, so that a caller that gives up leaves no request behind.
struct Gathering<'a>(&'a Arc<OtherBrokers>, Destination);

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        self.0.start_calls(&self.1);
    }
}

impl OtherBrokers {
    /// Must be called within an async runtime.
    pub(super) fn new(brokers: Arc<Brokers>) -> Arc<Self> {
        Arc::new(Self {
            brokers,
            runtime: Handle::current(),
            queues: Mutex::default(),
        })
    }

    /// Have `coordinator` handle a request for a partition.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE if the broker does not answer, so that the caller tries again.
    pub(super) async fn ask(
        self: &Arc<Self>,
        coordinator: BrokerId,
        key: &SharePartitionKey,
        request: ShareRequest,
    ) -> Result<ShareResponse, ResponseError> {
        let (reply, response) = oneshot::channel();
        let asked = Asked {
            partition: (key.topic_id, key.partition),
            request,
            reply,
        };
        let to = (coordinator, Arc::clone(&key.group));
        lock(&self.queues)
            .entry(to.clone())
            .or_default()
            .push(asked);
        let gathering = Gathering(self, to);
        tokio::task::yield_now().await;
        drop(gathering);
        let unanswered = Err(ResponseError::CoordinatorNotAvailable);
        response.await.unwrap_or(unanswered)
    }

    fn start_calls(self: &Arc<Self>, to: &Destination) {
        let mut queues = lock(&self.queues);
        let Some(queue) = queues.get_mut(to) else {
            return;
        };
        let calls = Vec::from_iter(std::iter::from_fn(|| queue.next_call()));
        if queue.is_idle() {
            queues.remove(to);
        }
        drop(queues);
        for call in calls {
            spawn::task_on(&self.runtime, Arc::clone(self).call(to.clone(), call));
        }
    }

    async fn call(self: Arc<Self>, to: Destination, call: Vec<Asked>) {
        let requests = Vec::from_iter(call.iter().map(|asked| &asked.request));
        let mut responses = wire::call(&self.brokers, to.0, &to.1, &requests).await;
        if let Some(queue) = lock(&self.queues).get_mut(&to) {
            queue.answered(&call);
        }
        for asked in call {
            // A coordinator leaves out a partition only if it cannot read the request.
            let missing = ResponseError::UnknownServerError;
            let response = match &mut responses {
                Ok(responses) => responses.remove(&asked.partition).ok_or(missing),
                Err(error) => Err(*error),
            };
            // The caller may have given up.
            let _ = asked.reply.send(response);
        }
        self.start_calls(&to);
    }
}
