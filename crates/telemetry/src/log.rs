//! Logging to standard error, as `2026-11-21T02:13:39.123Z INFO network: message key=value` or as one JSON object per
//! line.

use std::fmt;
use std::io::IsTerminal;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use ottla_protocol::ids::Timestamp;
use ottla_runtime::clock::{Clock, SystemClock};
use time::UtcDateTime;
use tracing::{Event, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::fmt::{FmtContext, FormattedFields};
use tracing_subscriber::registry::LookupSpan;

use loggers::SetFilter;

pub mod loggers;

/// The log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// JSON, for log collectors.
    Json,
}

/// The filter for these levels. openraft logs every message that fails, and the quorum what an operator needs, so openraft is
/// silent unless the levels name it.
fn filter(levels: &str) -> EnvFilter {
    let filter = EnvFilter::builder().parse_lossy(levels);
    match "openraft=off".parse() {
        Ok(silent) if !levels.contains("openraft") => filter.add_directive(silent),
        _ => filter,
    }
}

/// The log of this process.
pub struct Log(());

impl Log {
    /// Starts logging with these levels, unless `RUST_LOG` is set. Only the first call in a process has an effect.
    pub fn start(format: LogFormat, levels: &str) -> Self {
        let levels = from_environment().unwrap_or_else(|| levels.to_owned());
        let builder = tracing_subscriber::fmt()
            .with_env_filter(filter(&levels))
            .with_writer(std::io::stderr)
            .with_ansi(std::io::stderr().is_terminal());
        let (started, set_filter): (_, SetFilter) = match format {
            LogFormat::Text => {
                let builder = builder.event_format(Line).with_filter_reloading();
                let handle = builder.reload_handle();
                let set = move |filter| handle.reload(filter).map_err(|error| error.to_string());
                (builder.try_init(), Box::new(set))
            }
            LogFormat::Json => {
                let builder = builder
                    .json()
                    .flatten_event(true)
                    .with_timer(Millis)
                    .with_filter_reloading();
                let handle = builder.reload_handle();
                let set = move |filter| handle.reload(filter).map_err(|error| error.to_string());
                (builder.try_init(), Box::new(set))
            }
        };
        // Only tests start a second log.
        if started.is_ok() {
            loggers::start(&levels, set_filter);
        }
        Self(())
    }

    /// Changes the levels of the running log. They replace those that clients have set.
    ///
    /// # Errors
    /// If `levels` is invalid, or `RUST_LOG` is set.
    pub fn set_levels(&self, levels: &str) -> Result<(), String> {
        if from_environment().is_some() {
            return Err("RUST_LOG is set and takes precedence".to_owned());
        }
        let checked = EnvFilter::builder().parse(levels);
        checked.map_err(|error| error.to_string())?;
        loggers::replace(levels)
    }
}

fn from_environment() -> Option<String> {
    std::env::var("RUST_LOG")
        .ok()
        .filter(|text| !text.is_empty())
}

/// Formats one event per line.
struct Line;

impl<S, N> FormatEvent<S, N> for Line
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut line: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        Millis.format_time(&mut line)?;
        write!(
            line,
            " {} {}: ",
            metadata.level(),
            short_target(metadata.target())
        )?;
        context.field_format().format_fields(line.by_ref(), event)?;
        for span in context.event_scope().into_iter().flatten() {
            if let Some(fields) = span
                .extensions()
                .get::<FormattedFields<N>>()
                .filter(|fields| !fields.is_empty())
            {
                write!(line, " {fields}")?;
            }
        }
        writeln!(line)
    }
}

/// Shortens `ottla_broker::network::connection` to `network`.
fn short_target(target: &str) -> &str {
    let inner = ["ottla_broker::", "ottla_storage::", "ottla_"]
        .iter()
        .find_map(|prefix| target.strip_prefix(prefix));
    inner.unwrap_or(target).split("::").next().unwrap_or(target)
}

/// `2026-11-21T02:13:39.123Z`.
struct Millis;

impl FormatTime for Millis {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        writer.write_str(&rfc3339(SystemClock.now()))
    }
}

/// Formats a time in UTC. One beyond the year 9999 is shown as the last that can be written.
pub fn rfc3339(time: Timestamp) -> String {
    let time = UtcDateTime::UNIX_EPOCH.saturating_add(time::Duration::milliseconds(time.0));
    let (hour, minute, second, ms) = time.as_hms_milli();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z", time.date())
}

/// Limits how often a log line is written, and counts the suppressed ones.
#[derive(Debug)]
pub struct Repeats {
    every_ms: i64,
    next: AtomicI64,
    suppressed: AtomicU64,
}

impl Repeats {
    /// Allows one line per `every_ms` milliseconds.
    pub const fn new(every_ms: i64) -> Self {
        Self {
            every_ms,
            next: AtomicI64::new(i64::MIN),
            suppressed: AtomicU64::new(0),
        }
    }

    /// Returns the number of lines suppressed since the last one, or `None` if this line is to be suppressed as well.
    pub fn pass(&self, now: Timestamp) -> Option<u64> {
        let next = self.next.load(Ordering::Relaxed);
        let later = now.0.saturating_add(self.every_ms);
        // Further ahead than the time of another thread can explain.
        let was_clock_set_back = next > later.saturating_add(self.every_ms);
        if (now.0 >= next || was_clock_set_back)
            && self
                .next
                .compare_exchange(next, later, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
        {
            return Some(self.suppressed.swap(0, Ordering::Relaxed));
        }
        self.suppressed.fetch_add(1, Ordering::Relaxed);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_as_rfc3339() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_399_999, "2000-02-28T23:59:59.999Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (951_868_800_000, "2000-03-01T00:00:00.000Z"),
            (1_795_227_219_123, "2026-11-21T02:13:39.123Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(rfc3339(Timestamp(ms)), text);
        }
    }

    #[test]
    fn targets_are_shortened_to_the_module() {
        for (target, short) in [
            ("ottla_broker::network::connection", "network"),
            ("ottla_storage::log", "log"),
            ("ottla", "ottla"),
            ("hyper::proto", "hyper"),
        ] {
            assert_eq!(short_target(target), short);
        }
    }

    #[test]
    fn a_clock_that_is_set_back_does_not_silence_the_log() {
        let repeats = Repeats::new(1000);
        let passed = [60_000, 59_999, 5, 6].map(|ms| repeats.pass(Timestamp(ms)));
        assert_eq!(passed, [Some(0), None, Some(1), None]);
    }

    #[test]
    fn repeated_lines_are_suppressed_and_counted() {
        let repeats = Repeats::new(1000);
        let pass = |ms| repeats.pass(Timestamp(ms));
        assert_eq!([pass(0), pass(1), pass(999)], [Some(0), None, None]);
        assert_eq!(
            [pass(1000), pass(1001), pass(5000)],
            [Some(2), None, Some(1)]
        );
    }
}
