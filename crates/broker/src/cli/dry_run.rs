//! The part of `ottla config check --migrate` that needs the code of the server.

use std::sync::Arc;
use std::thread;

use ottla_config::BrokerConfig;
use ottla_runtime::computation::spawn;

use crate::{preflight, server};

/// Returns what `ottla serve` would end with on this node.
pub(super) fn run(config: &BrokerConfig) -> Result<(), String> {
    let dirs = preflight::written_dirs(config);
    if let Some(advice) = dirs.iter().find_map(|dir| preflight::access_advice(dir)) {
        return Err(advice);
    }
    let config = Arc::new(config.clone());
    let start = move || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        spawn::block_on(runtime.handle(), server::dry_run(&config))
    };
    // The thread of the caller runs the runtime of its client.
    let thread = thread::Builder::new().spawn(start);
    match thread.map_err(|error| error.to_string())?.join() {
        Ok(outcome) => outcome.map_err(|error| error.to_string()),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}
