//! Marks a request that a broker has passed on in an envelope, for as long as its handler runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

tokio::task_local! {
    static IS_UNANSWERED: Arc<AtomicBool>;
    static IS_FROM_OTTLA: bool;
}

/// Run the handler of a forwarded request. `None` if the controller has left one of its calls unanswered.
pub async fn handle<T>(is_from_ottla: bool, handler: impl Future<Output = T>) -> Option<T> {
    let is_unanswered = Arc::new(AtomicBool::new(false));
    let reply = IS_UNANSWERED.scope(Arc::clone(&is_unanswered), handler);
    let reply = IS_FROM_OTTLA.scope(is_from_ottla, reply).await;
    (!is_unanswered.load(Ordering::Relaxed)).then_some(reply)
}

/// Whether one of Ottla's brokers has forwarded the current request. It records the errors of its client itself.
pub fn is_from_ottla() -> bool {
    IS_FROM_OTTLA.try_with(|it| *it).unwrap_or(false)
}

/// If the current request is a forwarded one, the flag to set when the controller does not answer.
pub fn current() -> Option<Arc<AtomicBool>> {
    IS_UNANSWERED.try_with(Arc::clone).ok()
}
