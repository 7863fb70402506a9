//! Exit codes as in sysexits.h, so that a supervisor can tell whether a restart may help.

use std::process::ExitCode;

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success, including a controlled shutdown.
    Success,
    /// A failure at run time; a restart may help.
    Failure,
    /// The data directory cannot be read or written.
    Io,
    /// Another process holds the lock of the data directory.
    Locked,
    /// The configuration is invalid; a restart will not help.
    Config,
    /// Terminated by a second signal; holds the exit code, 130 or 143.
    Signal(u8),
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(match exit {
            Exit::Success => 0,
            Exit::Failure => 1,
            Exit::Io => 74,
            Exit::Locked => 75,
            Exit::Config => 78,
            Exit::Signal(code) => code,
        })
    }
}

/// Prints the reason to standard error and returns `exit`. For failures before logging has started.
pub fn fail(exit: Exit, reason: &str) -> Exit {
    for line in reason.lines() {
        eprintln!("ottla: {line}");
    }
    exit
}

#[cfg(test)]
mod tests {
    use super::*;

    /// systemd must retry failures that a restart can fix, and give up on those it cannot.
    #[test]
    fn systemd_unit_restarts_only_after_failures_that_a_restart_can_fix() {
        let unit = include_str!("../../../deploy/systemd/ottla.service");
        let setting = |name: &str| {
            let value = unit.lines().find_map(|line| line.strip_prefix(name));
            value.unwrap_or_else(|| panic!("{name} is missing"))
        };
        let prevented: Vec<&str> = setting("RestartPreventExitStatus=").split(' ').collect();
        for (exit, code, is_final) in [
            (Exit::Config, "78", true),
            (Exit::Io, "74", true),
            (Exit::Locked, "75", false),
            (Exit::Failure, "1", false),
        ] {
            assert_eq!(
                ExitCode::from(exit),
                ExitCode::from(code.parse::<u8>().unwrap())
            );
            assert_eq!(prevented.contains(&code), is_final, "{code}");
        }
        // Starts that fail at once must reach the burst limit within the interval.
        let number = |name: &str| setting(name).parse::<u32>().unwrap();
        let needed = number("StartLimitBurst=") * number("RestartSec=");
        assert!(number("StartLimitIntervalSec=") > 2 * needed);
    }
}
