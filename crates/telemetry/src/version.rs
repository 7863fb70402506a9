//! Version and build information, for `ottla --version`, `ottla version --json` and `/version`.

use serde_json::json;

/// The version of Ottla.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The newest Apache Kafka version whose protocol the message codec supports.
pub const PROTOCOL: &str = "4.3";

/// The commit of this build, if `OTTLA_GIT_REV` was set at build time.
pub(crate) const REVISION: Option<&str> = option_env!("OTTLA_GIT_REV");

/// All build information as JSON.
pub fn json() -> String {
    let value = json!({
        "name": "ottla",
        "version": VERSION,
        "revision": REVISION,
        "protocol": PROTOCOL,
        "os": std::env::consts::OS,
        "arch": std::env::consts::ARCH,
        "debug": cfg!(debug_assertions),
        "allocator": if cfg!(feature = "mimalloc") { "mimalloc" } else { "system" },
        "sendfile": true,
        "ktls": false,
    });
    format!("{value:#}\n")
}
