//! The macros with which the broker's crates write to the log.
//!
//! `tracing` names the target of a line after the crate that writes it. Operators name targets in their filters, such as
//! `ottla_broker::metadata=debug`, and should not have to know which crate has a module. These macros work like those
//! of `tracing`, but each target begins with `ottla_broker`.

pub use tracing;

const ROOT: &str = "ottla_broker";

/// The beginning of a module's path, and what its target has in that place after [`ROOT`]. The first match counts.
const LOGGERS: [(&str, &str); 10] = [
    ("ottla_broker", ""),
    ("ottla_controller", "::metadata"),
    ("ottla_coordinator::share_partition", "::share"),
    ("ottla_node", ""),
    ("ottla_partition::quota", "::quota"),
    ("ottla_replication", ""),
    ("ottla_runtime", ""),
    ("ottla_web::listener", "::telemetry::http"),
    ("ottla_web", ""),
    ("ottla_", "::"),
];

/// Logs at the level ERROR.
#[macro_export]
macro_rules! error {
    ($($line:tt)+) => { $crate::log_at!(ERROR, $($line)+) };
}

/// Logs at the level WARN.
#[macro_export]
macro_rules! warn {
    ($($line:tt)+) => { $crate::log_at!(WARN, $($line)+) };
}

/// Logs at the level INFO.
#[macro_export]
macro_rules! info {
    ($($line:tt)+) => { $crate::log_at!(INFO, $($line)+) };
}

/// Logs at the level DEBUG.
#[macro_export]
macro_rules! debug {
    ($($line:tt)+) => { $crate::log_at!(DEBUG, $($line)+) };
}

#[macro_export]
macro_rules! log_at {
    ($level:ident, $($line:tt)+) => {
        $crate::logging::tracing::event!(
            target: $crate::log_target!(),
            $crate::logging::tracing::Level::$level,
            $($line)+
        )
    };
}

/// The target of the current module. `tracing` needs it as a constant.
#[macro_export]
macro_rules! log_target {
    () => {{
        const BYTES: [u8; $crate::logging::target_len(module_path!())] =
            $crate::logging::target_bytes(module_path!());
        const TARGET: &str = $crate::logging::as_text(&BYTES);
        TARGET
    }};
}

/// The two parts of the target of `module` that follow [`ROOT`].
const fn parts(module: &str) -> [&[u8]; 2] {
    let mut loggers = LOGGERS.as_slice();
    while let [(prefix, logger), others @ ..] = loggers {
        if let Some(rest) = strip_prefix(module.as_bytes(), prefix.as_bytes()) {
            return [logger.as_bytes(), rest];
        }
        loggers = others;
    }
    [b"::", module.as_bytes()]
}

/// The method of slices with this name is not `const`.
const fn strip_prefix<'a>(text: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    match (text, prefix) {
        (_, []) => Some(text),
        ([first, text @ ..], [wanted, prefix @ ..]) if *first == *wanted => {
            strip_prefix(text, prefix)
        }
        _ => None,
    }
}

pub const fn target_len(module: &str) -> usize {
    let [logger, rest] = parts(module);
    ROOT.len() + logger.len() + rest.len()
}

pub const fn target_bytes<const LEN: usize>(module: &str) -> [u8; LEN] {
    let [logger, rest] = parts(module);
    let mut target = [0; LEN];
    let (root, inner) = target.split_at_mut(ROOT.len());
    let (middle, end) = inner.split_at_mut(logger.len());
    root.copy_from_slice(ROOT.as_bytes());
    middle.copy_from_slice(logger);
    end.copy_from_slice(rest);
    target
}

pub const fn as_text(target: &[u8]) -> &str {
    match str::from_utf8(target) {
        Ok(text) => text,
        Err(_) => ROOT,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_target_has_the_name_of_the_broker_in_place_of_the_crate() {
        assert_eq!(module_path!(), "ottla_runtime::logging::tests");
        assert_eq!(crate::log_target!(), "ottla_broker::logging::tests");
    }

    #[test]
    fn modules_log_under_the_loggers_that_operators_know() {
        for (module, target) in [
            ("ottla_network::connection", "::network::connection"),
            ("ottla_partition", "::partition"),
            ("ottla_partition::quota::rate", "::quota::rate"),
            ("ottla_controller::voter", "::metadata::voter"),
            ("ottla_replication::replica", "::replica"),
        ] {
            assert_eq!(super::parts(module).concat(), target.as_bytes());
        }
    }
}
