//! Marks a request that a broker has passed on in an envelope, for as long as its handler runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

tokio::task_local! {
    static IS_UNANSWERED: Arc<AtomicBool>;
}

/// Run the handler of a forwarded request. `None` if the controller has left one of its calls unanswered.
pub(crate) async fn handle<T>(handler: impl Future<Output = T>) -> Option<T> {
    let is_unanswered = Arc::new(AtomicBool::new(false));
    let reply = IS_UNANSWERED.scope(Arc::clone(&is_unanswered), handler);
    let reply = reply.await;
    (!is_unanswered.load(Ordering::Relaxed)).then_some(reply)
}

/// If the current request is a forwarded one, the flag to set when the controller does not answer.
pub(crate) fn current() -> Option<Arc<AtomicBool>> {
    IS_UNANSWERED.try_with(Arc::clone).ok()
}
