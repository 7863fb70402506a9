//! The macros with which the broker's crates write to the log.
//!
//! `tracing` names the target of a line after the crate that writes it. Operators name targets in their filters, such as
//! `ottla_broker::metadata=debug`, and should not have to know which crate has a module. These macros work like those
//! of `tracing`, but each target begins with `ottla_broker`.

pub use tracing;

const ROOT: &str = "ottla_broker";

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

#[doc(hidden)]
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
#[doc(hidden)]
#[macro_export]
macro_rules! log_target {
    () => {{
        const BYTES: [u8; $crate::logging::target_len(module_path!())] =
            $crate::logging::target_bytes(module_path!());
        const TARGET: &str = $crate::logging::as_text(&BYTES);
        TARGET
    }};
}

/// The path of a module without the name of its crate, such as `::metadata::image`.
const fn inside_crate(module: &str) -> &[u8] {
    let mut rest = module.as_bytes();
    while let [first, others @ ..] = rest
        && *first != b':'
    {
        rest = others;
    }
    rest
}

pub const fn target_len(module: &str) -> usize {
    ROOT.len() + inside_crate(module).len()
}

pub const fn target_bytes<const LEN: usize>(module: &str) -> [u8; LEN] {
    let mut target = [0; LEN];
    let (root, rest) = target.split_at_mut(ROOT.len());
    root.copy_from_slice(ROOT.as_bytes());
    rest.copy_from_slice(inside_crate(module));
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
}
