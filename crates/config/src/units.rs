//! Durations and sizes as people write them: `7d`, `1h30m`, `1.5 hours`, `1GiB`, `500 MB`, `10MB/s`.
//!
//! What can mean two things is refused: `1G` is 10^9 in Kubernetes and 2^30 in Java, `1Mb` may be bits, and `1M` a month.

use std::time::Duration;

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// Prefixes of sizes, the smallest first.
const PREFIXES: &str = "kmgtp";

const NO_DURATION: &str = "it must be a duration such as 500ms, 90s, 15m, 1h30m, 7d or 2w";
const NO_SIZE: &str = "it must be a size such as 4096, 500kB, 64MiB or 1.5GB";
const TOO_LARGE: &str = "it is too large";

/// Parses a duration of whole milliseconds, at most `i64::MAX` of them. Only `0` needs no unit.
///
/// # Errors
/// The reason says what is expected.
pub fn duration(text: &str) -> Result<Duration, String> {
    let mut rest = text.trim();
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    let (mut sum, mut larger) = (0_u64, u64::MAX);
    loop {
        let (number, unit, after) = term(rest);
        let unit = match unit.to_ascii_lowercase().as_str() {
            _ if unit == "M" => {
                return Err(
                    "M may be minutes or months: write m for minutes, or d for days".into(),
                );
            }
            "ms" | "msec" | "millis" | "millisecond" | "milliseconds" => 1,
            "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
            "m" | "min" | "mins" | "minute" | "minutes" => MINUTE,
            "h" | "hr" | "hrs" | "hour" | "hours" => HOUR,
            "d" | "day" | "days" => DAY,
            "w" | "week" | "weeks" => 7 * DAY,
            "mo" | "month" | "months" | "y" | "year" | "years" => {
                return Err("months and years differ in length: write days, such as 30d".into());
            }
            _ => return Err(NO_DURATION.into()),
        };
        if unit >= larger {
            return Err(NO_DURATION.into());
        }
        let (ms, is_exact) = scaled(number, unit, NO_DURATION)?;
        if !is_exact {
            return Err("it must be a whole number of milliseconds".into());
        }
        sum = within_range(u128::from(sum) + u128::from(ms))?;
        if after.is_empty() {
            return Ok(Duration::from_millis(sum));
        }
        (rest, larger) = (after, unit);
    }
}

/// Parses a number of bytes, at most `i64::MAX`. `kB` are 1000 bytes and `KiB` 1024; a part of a byte is dropped.
///
/// # Errors
/// The reason says what is expected.
pub fn size(text: &str) -> Result<u64, String> {
    let (number, written, "") = term(text.trim()) else {
        return Err(NO_SIZE.into());
    };
    let unit = written.to_ascii_lowercase();
    let factor = match unit.as_str() {
        "" | "b" | "byte" | "bytes" => 1,
        _ => {
            let (prefix, rest) = unit.split_at(1);
            let power = PREFIXES.find(prefix).ok_or(NO_SIZE)? as u32 + 1;
            let prefix = prefix.to_ascii_uppercase();
            match rest {
                "b" if written == format!("{prefix}b") => {
                    return Err(format!(
                        "{written} may be bits or bytes: write {prefix}B for bytes"
                    ));
                }
                "b" => 1000_u64.pow(power),
                "i" | "ib" => 1024_u64.pow(power),
                "" => {
                    return Err(format!(
                        "{written} is ambiguous: write {prefix}B for a power of 1000, or {prefix}iB for one of 1024"
                    ));
                }
                _ => return Err(NO_SIZE.into()),
            }
        }
    };
    match scaled(number, factor, NO_SIZE)? {
        (_, false) if factor == 1 => Err("it must be a whole number of bytes".into()),
        (bytes, _) => Ok(bytes),
    }
}

/// Parses bytes per second: a [`size`], with or without `/s`.
///
/// # Errors
/// The reason says what is expected.
pub fn rate(text: &str) -> Result<u64, String> {
    let text = text.trim();
    size(text.strip_suffix("/s").unwrap_or(text))
}

/// The value of the config or quota `key` as Kafka's APIs take it: `7d` becomes `604800000` for `retention.ms`, and `168`
/// for `log.retention.hours`. The unit follows from the name of the key. A value without a unit is left as it is, and so is
/// that of any other key.
///
/// # Errors
/// Fails when the unit is unknown or of another kind. The reason names neither key nor value.
pub fn plain(key: &str, text: &str) -> Result<String, String> {
    let (number, unit, _) = term(text.trim());
    // `1e6` and `1.0E7` are numbers.
    if number.is_empty() || unit.is_empty() || unit.eq_ignore_ascii_case("e") {
        return Ok(text.to_owned());
    }
    let ends = |ends: &[&str]| ends.iter().any(|end| key.ends_with(end));
    if ends(&[".bytes.per.second", ".throttled.rate", "_byte_rate"]) {
        return Ok(rate(text)?.to_string());
    }
    if ends(&[
        ".bytes",
        ".buffer.size",
        ".receive.size",
        ".bytes.between.snapshots",
    ]) {
        return Ok(size(text)?.to_string());
    }
    let (unit, name) = match key.rsplit('.').next() {
        Some("ms") => (1, "milliseconds"),
        Some("seconds" | "secs") => (SECOND, "seconds"),
        Some("minutes") => (MINUTE, "minutes"),
        Some("hours") => (HOUR, "hours"),
        _ => return Ok(text.to_owned()),
    };
    let ms = duration(text)?.as_millis();
    match ms.is_multiple_of(unit.into()) {
        true => Ok((ms / u128::from(unit)).to_string()),
        false => Err(format!("it must be a whole number of {name}")),
    }
}

/// The number at the beginning of `text`, the ASCII letters after it, and the rest.
fn term(text: &str) -> (&str, &str, &str) {
    let after_number = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let number = &text[..text.len() - after_number.len()];
    let letters = after_number.trim_start();
    let rest = letters.trim_start_matches(|c: char| c.is_ascii_alphabetic());
    let unit = &letters[..letters.len() - rest.len()];
    (number, unit, rest.trim_start())
}

/// A decimal `number` times `unit`, rounded down, and whether that is exact.
fn scaled(number: &str, unit: u64, expected: &str) -> Result<(u64, bool), String> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if whole.is_empty() || fraction.is_empty() || fraction.contains('.') || fraction.len() > 18 {
        return Err(expected.into());
    }
    let digits: Option<u128> = format!("{whole}{fraction}").parse().ok();
    let product = digits.and_then(|digits| digits.checked_mul(unit.into()));
    let product = product.ok_or(TOO_LARGE)?;
    let divisor = 10_u128.pow(fraction.len() as u32);
    Ok((
        within_range(product / divisor)?,
        product.is_multiple_of(divisor),
    ))
}

/// Kafka's numbers are signed.
fn within_range(number: u128) -> Result<u64, String> {
    let number = i64::try_from(number).map_err(|_| TOO_LARGE)?;
    Ok(number.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_are_read() {
        for (text, ms) in [
            ("0", 0),
            ("500ms", 500),
            (" 90 S ", 90_000),
            ("15min", 900_000),
            ("1h30m", 5_400_000),
            ("1.5 hours", 5_400_000),
            ("1 day 2 hours", 93_600_000),
            ("7d", 604_800_000),
            ("2w", 1_209_600_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for (text, words) in [
            ("", "such as"),
            ("7", "such as"),
            ("d", "such as"),
            ("-1d", "such as"),
            ("1,5h", "such as"),
            ("1h30", "such as"),
            ("30m1h", "such as"),
            ("1GB", "such as"),
            ("1M", "minutes or months"),
            ("1y", "write days"),
            ("0.5ms", "whole number"),
            ("99999999999999w", "too large"),
        ] {
            let error = duration(text).unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
    }

    #[test]
    fn sizes_are_read() {
        for (text, bytes) in [
            ("4096", 4096),
            ("12 B", 12),
            ("500kB", 500_000),
            ("1mb", 1_000_000),
            ("64MiB", 64 << 20),
            ("1Gi", 1 << 30),
            ("1.5 GB", 1_500_000_000),
            ("0.1KiB", 102),
            ("2TiB", 2 << 40),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
            assert_eq!(rate(&format!("{text}/s")), Ok(bytes), "{text}");
        }
        for (text, words) in [
            ("", "such as"),
            ("MB", "such as"),
            ("-1", "such as"),
            ("1,000", "such as"),
            ("1MB/s", "such as"),
            ("7d", "such as"),
            ("1Mbit", "such as"),
            ("1g", "GB for a power of 1000, or GiB"),
            ("100Mb", "bits or bytes"),
            ("1.5", "whole number"),
            ("9000PiB", "too large"),
        ] {
            let error = size(text).unwrap_err();
            assert!(error.contains(words), "{text}: {error}");
        }
    }

    #[test]
    fn the_name_of_a_key_gives_its_unit() {
        for (key, text, value) in [
            ("retention.ms", "7d", "604800000"),
            ("log.retention.hours", "7d", "168"),
            ("offsets.retention.minutes", "2h", "120"),
            ("segment.bytes", "1GiB", "1073741824"),
            ("log.cleaner.dedupe.buffer.size", "1MB", "1000000"),
            ("leader.replication.throttled.rate", "10MB/s", "10000000"),
            ("producer_byte_rate", "1KiB", "1024"),
            ("producer_byte_rate", "1.0E7", "1.0E7"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "1000", "1000"),
            ("retention.ms", "never", "never"),
            ("group.max.size", "1kB", "1kB"),
            ("broker.rack", "7d", "7d"),
        ] {
            assert_eq!(plain(key, text).as_deref(), Ok(value), "{key}={text}");
        }
        for (key, text, words) in [
            ("retention.ms", "1GB", "a duration"),
            ("retention.bytes", "7d", "a size"),
            ("log.retention.hours", "90m", "whole number of hours"),
        ] {
            let error = plain(key, text).unwrap_err();
            assert!(error.contains(words), "{key}={text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn parts_add_up(days in 0..100_000_u64, minutes in 0..5000_u64, ms in 0..5000_u64) {
            let sum = Duration::from_millis(days * DAY + minutes * MINUTE + ms);
            prop_assert_eq!(duration(&format!("{days}d{minutes}m {ms}ms")), Ok(sum));
        }

        #[test]
        fn a_changed_value_is_a_number(text in "[0-9.]{0,45} ?[dmMsKkiBbé]{0,3}[0-9s/]{0,2}") {
            for key in ["a.ms", "a.bytes", "a.hours", "a_byte_rate"] {
                if let Ok(value) = plain(key, &text) {
                    prop_assert!(value == text || value.parse::<i64>().is_ok());
                }
            }
        }
    }
}
