//! The rules of the layout that Cargo does not enforce.

#[path = "layers/imports.rs"]
mod imports;
#[path = "layers/siblings.rs"]
mod siblings;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The crates on the path of Produce and Fetch.
const DATA_PATH: [&str; 6] = [
    "protocol",
    "storage",
    "partition",
    "node",
    "handlers",
    "network",
];

/// The web pages, the commands and the diagnosis.
const FOR_OPERATORS: [&str; 4] = ["web", "cli", "health", "diagnosis"];

/// The modules of `ottla-storage` by layer, the lowest first. Modules of the same layer do not import each other.
const STORAGE_LAYERS: [&[&str]; 9] = [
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

/// The siblings that still import each other: their folder below `crates`, and their names. Add none.
const KNOWN_CYCLES: [(&str, &str); 11] = [
    ("broker/src/server", "acl_authorizer data_dirs start_error"),
    ("client/src", "config connection node_links own_failures"),
    (
        "coordinator/src/group",
        "kind memory offset_expiration offsets shard_state",
    ),
    ("coordinator/src/group/lag", "leaders missed_offsets"),
    ("health/src", "causes refusals replication"),
    ("network/src/connection", "authentication closed"),
    (
        "security/src/sasl",
        "authenticator error login_error oauthbearer plain scram verifiers",
    ),
    ("security/src/sasl/oauthbearer", "jwk_set refreshing_jwks"),
    (
        "storage/src/backup",
        "finished incarnation manifest restored",
    ),
    ("storage/src/log_dir/log_manager", "journal writeback"),
    ("telemetry/src", "limit page"),
];

fn crates_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The names of the folders of all crates.
fn crate_names() -> Vec<String> {
    let entries = fs::read_dir(crates_dir()).expect("a readable directory");
    entries
        .map(|entry| entry.expect("a readable entry"))
        .filter(|entry| entry.path().join("Cargo.toml").is_file())
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect()
}

fn source_dir(name: &str) -> PathBuf {
    crates_dir().join(name).join("src")
}

/// The source files of a crate, each with its path below `src` and its text.
fn source_files(name: &str) -> Vec<(PathBuf, String)> {
    let root = source_dir(name);
    let files = imports::sources(&root).into_iter().map(|path| {
        let text = fs::read_to_string(&path).expect("a readable source file");
        let inside = path.strip_prefix(&root).expect("a path below the root");
        (inside.to_owned(), text)
    });
    files.collect()
}

/// Those of our crates that a crate needs, directly or indirectly. Dependencies of tests do not count.
fn dependencies(name: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut open = vec![name.to_owned()];
    while let Some(next) = open.pop() {
        let manifest = crates_dir().join(next).join("Cargo.toml");
        let manifest = fs::read_to_string(manifest).expect("a readable manifest");
        let mut in_dependencies = false;
        for line in manifest.lines() {
            if line.starts_with('[') {
                in_dependencies = line == "[dependencies]" || line.ends_with(".dependencies]");
            } else if in_dependencies && let Some(rest) = line.strip_prefix("ottla-") {
                let dependency = rest.split(['.', ' ', '=']).next().unwrap_or(rest);
                if found.insert(dependency.to_owned()) {
                    open.push(dependency.to_owned());
                }
            }
        }
    }
    found
}

#[test]
fn the_data_path_needs_neither_pages_nor_commands_nor_diagnosis() {
    let of_binary = dependencies("broker");
    for name in DATA_PATH.into_iter().chain(FOR_OPERATORS) {
        assert!(of_binary.contains(name), "the binary lacks {name}");
    }
    for name in DATA_PATH {
        let needed = dependencies(name);
        for other in FOR_OPERATORS {
            assert!(!needed.contains(other), "{name} depends on {other}");
        }
    }
}

/// A single file may have the name of its crate, if it defines the type of that name.
#[test]
fn no_crate_has_a_folder_of_its_own_name() {
    for name in crate_names() {
        let doubled = source_dir(&name).join(&name);
        assert!(!doubled.exists(), "{}", doubled.display());
    }
}

#[test]
fn no_module_of_storage_imports_from_its_own_layer_or_one_above() {
    let wrong = imports::upward_imports(&source_dir("storage"), &STORAGE_LAYERS);
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// If this fails, move what the files share into a new file that both import.
#[test]
fn no_sibling_files_import_each_other() {
    let mut cycles = Vec::new();
    for name in crate_names() {
        let root = Path::new(&name).join("src");
        for cycle in siblings::cycles(source_files(&name)) {
            let files: Vec<PathBuf> = cycle.iter().map(|file| root.join(file)).collect();
            if !is_known(&files) {
                cycles.push(files);
            }
        }
    }
    assert!(
        cycles.is_empty(),
        "these files import each other: {cycles:#?}"
    );
}

fn is_known(cycle: &[PathBuf]) -> bool {
    KNOWN_CYCLES.iter().any(|(folder, names)| {
        let path = |name: &str| Path::new(folder).join(name).with_extension("rs");
        let known: BTreeSet<PathBuf> = names.split(' ').map(path).collect();
        cycle.iter().all(|file| known.contains(file))
    })
}

/// The macros of `tracing` would name the target after the crate, so that `ottla_broker::...` in a filter misses it.
#[test]
fn the_parts_log_under_the_name_of_the_broker() {
    let under_own_name = ["bench", "broker", "quorum", "storage", "tiering"];
    for name in crate_names() {
        if under_own_name.contains(&name.as_str()) {
            continue;
        }
        for (path, text) in source_files(&name) {
            for level in ["error", "warn", "info", "debug", "trace"] {
                let call = format!("tracing::{level}!(");
                let mut calls = text.split(call.as_str()).skip(1);
                assert!(
                    calls.all(|arguments| arguments.trim_start().starts_with("target:")),
                    "{} in {name} has to call ottla_runtime::{level}!",
                    path.display()
                );
            }
        }
    }
}

/// With these functions of maud, text would become markup without being escaped.
#[test]
fn no_page_has_unescaped_text() {
    for (path, text) in source_files("web") {
        assert!(!text.contains("already_escaped"), "{}", path.display());
    }
}
