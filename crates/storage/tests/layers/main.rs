//! The modules of the crate form layers: a module imports only from layers below its own.

mod imports;

use std::path::Path;

/// The modules of the crate by layer, the lowest first. Modules of the same layer do not import each other.
const LAYERS: [&[&str]; 9] = [
    &["error", "lock", "own_files", "platform"],
    &["fs"],
    &["checkpoint", "kafka_barrier", "segment"],
    &["log"],
    &["journal"],
    &["log_dir"],
    &["cleaner"],
    &["inspect", "scrub"],
    &["backup"],
];

#[test]
fn no_module_imports_from_its_own_layer_or_one_above() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let wrong = imports::upward_imports(&root, &LAYERS);
    assert!(wrong.is_empty(), "{wrong:#?}");
}
