//! The log levels of this process as Apache Kafka's *loggers* (`LoggingController`), which clients read and change with the
//! resource type `broker-loggers` (KIP-412).
//!
//! A logger is a target of the log's filter. Its name has `.` in place of `::`, because `kafka-configs` refuses colons.
//! One without a level of its own has that of the longest target that its own begins with, in the end that of `root`.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};

use ottla_storage::lock::lock;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

use crate::events::{CHANGES, CLUSTER, REBALANCES};

/// Replaces the filter of the running log.
pub(super) type SetFilter = Box<dyn Fn(EnvFilter) -> Result<(), String> + Send + Sync>;

const ROOT: &str = "root";

/// The levels that clients may set. No message is more severe than an error, so `FATAL` silences a logger.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::OFF),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// The targets that are loggers even if the configuration does not name them. The empty one is `root`.
const TARGETS: [&str; 26] = [
    "",
    "kafka.authorizer.logger",
    CHANGES,
    CLUSTER,
    REBALANCES,
    "ottla_broker",
    "ottla_broker::client",
    "ottla_broker::cluster",
    "ottla_broker::coordinator",
    "ottla_broker::coordinator::group",
    "ottla_broker::coordinator::transaction",
    "ottla_broker::handlers",
    "ottla_broker::housekeeping",
    "ottla_broker::metadata",
    "ottla_broker::network",
    "ottla_broker::partition",
    "ottla_broker::quota",
    "ottla_broker::replica",
    "ottla_broker::request",
    "ottla_broker::security",
    "ottla_broker::server",
    "ottla_broker::share",
    "ottla_broker::telemetry",
    "ottla_storage",
    "ottla_storage::cleaner",
    "ottla_storage::log",
];

/// Unset if the broker runs within a program that has a log of its own.
static RUNNING: OnceLock<(Mutex<Loggers>, SetFilter)> = OnceLock::new();

/// Why log levels cannot be changed. The messages are Apache Kafka's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoggerError {
    #[error("Logger {0} does not exist!")]
    Unknown(String),
    #[error(
        "Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid log levels are {}",
        LEVELS.map(|(name, _)| name).join(", ")
    )]
    Level { logger: String, level: String },
    #[error("Removing the log level of the root logger is not allowed")]
    RootRemoved,
    #[error("The log levels cannot be changed: {0}")]
    NotChanged(String),
}

/// Take over the log that was started with `directives`.
pub(super) fn start(directives: &str, set_filter: SetFilter) {
    RUNNING.get_or_init(|| (Mutex::new(Loggers::parse(directives)), set_filter));
}

/// Replace all levels.
pub(super) fn replace(directives: &str) -> Result<(), String> {
    let Some((loggers, set_filter)) = RUNNING.get() else {
        return Err(NOT_STARTED.to_owned());
    };
    let mut loggers = lock(loggers);
    set_filter(super::filter(directives))?;
    *loggers = Loggers::parse(directives);
    Ok(())
}

const NOT_STARTED: &str = "the log belongs to the program that the broker is part of";

/// All loggers with their effective levels, by name.
pub fn levels() -> BTreeMap<String, &'static str> {
    let running = RUNNING.get();
    running.map_or_else(BTreeMap::new, |(loggers, _)| lock(loggers).levels())
}

/// Set the levels of loggers, or with `None` have them inherit it again. All changes are made, or none.
pub fn alter(changes: &[(&str, Option<&str>)], validate_only: bool) -> Result<(), LoggerError> {
    let Some((loggers, set_filter)) = RUNNING.get() else {
        Loggers::parse("").altered(changes)?;
        return Err(LoggerError::NotChanged(NOT_STARTED.to_owned()));
    };
    let mut loggers = lock(loggers);
    let altered = loggers.altered(changes)?;
    if !validate_only {
        let levels = altered.directives();
        // Before the change, which may silence this line.
        ottla_runtime::warn!(%levels, "a client changes the log levels");
        set_filter(super::filter(&levels)).map_err(LoggerError::NotChanged)?;
        *loggers = altered;
    }
    Ok(())
}

/// The directives of a filter.
#[derive(Clone, Debug)]
struct Loggers {
    /// The level of each target, if it has one of its own.
    targets: BTreeMap<String, Option<LevelFilter>>,
    /// Directives for spans and fields, which stay as they are.
    others: Vec<String>,
}

impl Loggers {
    fn parse(directives: &str) -> Self {
        let mut targets = (TARGETS.into_iter().map(|target| (target.to_owned(), None)))
            .collect::<BTreeMap<_, _>>();
        let mut others = Vec::new();
        for directive in directives
            .split(',')
            .map(str::trim)
            .filter(|text| !text.is_empty())
        {
            if directive.contains(['[', ']']) {
                others.push(directive.to_owned());
                continue;
            }
            let (target, level) =
                match (directive.parse::<LevelFilter>(), directive.split_once('=')) {
                    (Ok(level), _) => ("", Some(level)),
                    (_, Some((target, ""))) => (target, Some(LevelFilter::TRACE)),
                    (_, Some((target, level))) => (target, level.parse().ok()),
                    (_, None) => (directive, Some(LevelFilter::TRACE)),
                };
            if level.is_some() {
                targets.insert(target.to_owned(), level);
            }
        }
        Self { targets, others }
    }

    fn directives(&self) -> String {
        let own = self.targets.iter().filter_map(|(target, level)| {
            let level = level.as_ref()?;
            Some(match target.as_str() {
                "" => level.to_string(),
                target => format!("{target}={level}"),
            })
        });
        let all: Vec<_> = own.chain(self.others.iter().cloned()).collect();
        all.join(",")
    }

    fn levels(&self) -> BTreeMap<String, &'static str> {
        let effective = |target: &String| {
            // Longer prefixes sort later.
            let parents = self.targets.iter().rev();
            let mut parents = parents.filter(|(parent, _)| target.starts_with(parent.as_str()));
            let level = parents.find_map(|(_, level)| *level);
            let named = LEVELS.iter().find(|(_, known)| Some(*known) == level);
            (name(target), named.map_or("FATAL", |(name, _)| name))
        };
        self.targets
            .keys()
            .map(effective)
            .collect::<BTreeMap<_, _>>()
    }

    fn altered(&self, changes: &[(&str, Option<&str>)]) -> Result<Self, LoggerError> {
        let mut altered = self.clone();
        for &(logger, level) in changes {
            let mut targets = altered.targets.iter_mut();
            let found = targets.find(|(target, _)| name(target) == logger);
            let (_, own) = found.ok_or_else(|| LoggerError::Unknown(logger.to_owned()))?;
            *own = match level {
                None if logger == ROOT => return Err(LoggerError::RootRemoved),
                None => None,
                Some(level) => {
                    let known = LEVELS.iter().find(|(name, _)| *name == level);
                    let (_, known) = known.ok_or_else(|| LoggerError::Level {
                        logger: logger.to_owned(),
                        level: level.to_owned(),
                    })?;
                    Some(*known)
                }
            };
        }
        Ok(altered)
    }
}

/// The name of a target's logger.
fn name(target: &str) -> String {
    match target {
        "" => ROOT.to_owned(),
        target => target.replace("::", "."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_without_a_level_has_that_of_its_parent() {
        let loggers =
            Loggers::parse("info, ottla_broker::coordinator=debug,hyper,x=loud,a[b]=warn");
        let level = |loggers: &Loggers, name: &str| loggers.levels().get(name).copied();
        assert_eq!(
            level(&loggers, "ottla_broker.coordinator.group"),
            Some("DEBUG")
        );
        assert_eq!(level(&loggers, "ottla_storage"), Some("INFO"));
        assert_eq!(level(&loggers, "hyper"), Some("TRACE"));
        assert_eq!(level(&loggers, "x"), None);

        let changes = [
            ("root", Some("WARN")),
            ("ottla_broker.coordinator", None),
            ("hyper", Some("FATAL")),
        ];
        let altered = loggers.altered(&changes).unwrap();
        assert_eq!(
            level(&altered, "ottla_broker.coordinator.group"),
            Some("WARN")
        );
        assert_eq!(altered.directives(), "warn,hyper=off,a[b]=warn");
        assert_eq!(
            Loggers::parse(&altered.directives()).levels(),
            altered.levels()
        );
    }
}
