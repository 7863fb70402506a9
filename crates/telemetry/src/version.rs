//! Version and build information, for `ottla --version`, `ottla version --json` and `/version`.

use std::sync::OnceLock;

use serde_json::json;

/// The version of Ottla.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The newest Apache Kafka version whose protocol the message codec supports.
pub const PROTOCOL: &str = "4.3";

static REVISION: OnceLock<&str> = OnceLock::new();

/// Notes the commit of this build. `ottla-broker` tells it, so that a new commit does not compile the other crates again.
pub fn set_revision(revision: Option<&'static str>) {
    if let Some(revision) = revision {
        REVISION.get_or_init(|| revision);
    }
}

/// The version, followed by the commit in brackets if that is known.
pub fn with_revision() -> &'static str {
    static TEXT: OnceLock<String> = OnceLock::new();
    match REVISION.get() {
        Some(revision) => TEXT.get_or_init(|| format!("{VERSION} ({revision})")),
        None => VERSION,
    }
}

/// All build information as JSON.
pub fn json() -> String {
    let value = json!({
        "name": "ottla",
        "version": VERSION,
        "revision": REVISION.get(),
        "protocol": PROTOCOL,
        "os": std::env::consts::OS,
        "arch": std::env::consts::ARCH,
        "debug": cfg!(debug_assertions),
        "allocator": if cfg!(feature = "mimalloc") { "mimalloc" } else { "system" },
        "sendfile": true,
        // Whether this build can use it. The kernel and the settings decide whether a connection does.
        "ktls": cfg!(target_os = "linux"),
    });
    format!("{value:#}\n")
}
