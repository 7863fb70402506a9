//! The modules of the broker form layers: a module imports only from layers below its own.

#[path = "../../../storage/tests/layers/imports.rs"]
mod imports;

use std::path::Path;

/// The modules of the crate by layer, the lowest first. Modules of the same layer do not import each other.
const LAYERS: [&[&str]; 20] = [
    &["lock"],
    &["clock", "computation", "platform"],
    &[
        "config",
        "error_code",
        "expression",
        "response_budget",
        "shutdown",
        "supervisor",
        "version",
    ],
    &["banner", "preflight", "telemetry"],
    &["memory_limit"],
    &["metadata"],
    &["cluster_health", "quota"],
    &["partition", "security"],
    &["client", "request"],
    &["replica"],
    &["cluster", "coordinator"],
    &["share"],
    &["mirror"],
    &["broker"],
    &["handlers", "housekeeping"],
    &["network"],
    &["schema_registry", "status_page"],
    &["server"],
    &["cli"],
    &["main"],
];

#[test]
fn no_module_imports_from_its_own_layer_or_one_above() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let wrong = imports::upward_imports(&root, &LAYERS);
    assert!(wrong.is_empty(), "{wrong:#?}");
}
