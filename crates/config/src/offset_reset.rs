//! Where a share group starts to read a partition (`ShareGroupAutoOffsetResetStrategy`).

use std::time::Duration;

/// `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the first record.
    Earliest,
    /// After the last record.
    Latest,
    /// At the first record that is not older than this.
    ByDuration(Duration),
}

impl OffsetReset {
    /// Parse a value.
    ///
    /// # Errors
    /// The error message.
    pub fn parse(text: &str) -> Result<Self, String> {
        let by_duration = |text: &str| parse_duration(text.strip_prefix("by_duration:")?);
        match text {
            "earliest" => Ok(Self::Earliest),
            "latest" => Ok(Self::Latest),
            text => by_duration(text).map(Self::ByDuration).ok_or_else(|| {
                format!(
                    "Invalid value `{text}` for configuration share.auto.offset.reset. The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
                )
            }),
        }
    }
}

/// An ISO 8601 duration of days, hours, minutes and seconds, as `java.time.Duration` parses it; not negative.
fn parse_duration(text: &str) -> Option<Duration> {
    let rest = text.strip_prefix(['P', 'p'])?;
    let (days, time) = match rest.split_once(['T', 't']) {
        Some((_, "")) => return None,
        Some((days, time)) => (days, time),
        None => (rest, ""),
    };
    if days.is_empty() && time.is_empty() {
        return None;
    }
    let mut total = Duration::ZERO;
    if !days.is_empty() {
        total = seconds(days.strip_suffix(['D', 'd'])?, 86_400)?;
    }
    let mut time = time;
    for (unit, length) in [(['H', 'h'], 3600), (['M', 'm'], 60)] {
        if let Some((count, rest)) = time.split_once(unit) {
            total = total.checked_add(seconds(count, length)?)?;
            time = rest;
        }
    }
    if time.is_empty() {
        return Some(total);
    }
    let (whole, fraction) = match time.strip_suffix(['S', 's'])?.split_once(['.', ',']) {
        Some((whole, fraction)) => (whole, fraction),
        None => (time.strip_suffix(['S', 's'])?, ""),
    };
    let is_fraction = fraction.len() <= 9 && fraction.bytes().all(|byte| byte.is_ascii_digit());
    let nanos = format!("{fraction:0<9}")
        .parse()
        .ok()
        .filter(|_| is_fraction)?;
    total = total.checked_add(seconds(whole, 1)?)?;
    total.checked_add(Duration::from_nanos(nanos))
}

fn seconds(count: &str, length: u64) -> Option<Duration> {
    let digits = count.strip_prefix('+').unwrap_or(count);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let count: u64 = digits.parse().ok().filter(|_| is_number)?;
    // Java's Duration ends at i64::MAX seconds.
    let total = count.checked_mul(length)?;
    i64::try_from(total)
        .is_ok()
        .then(|| Duration::from_secs(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strategies_are_parsed_as_in_kafka() {
        let ms = |ms| Ok(OffsetReset::ByDuration(Duration::from_millis(ms)));
        assert_eq!(OffsetReset::parse("earliest"), Ok(OffsetReset::Earliest));
        assert_eq!(OffsetReset::parse("latest"), Ok(OffsetReset::Latest));
        assert_eq!(OffsetReset::parse("by_duration:PT1H"), ms(3_600_000));
        assert_eq!(
            OffsetReset::parse("by_duration:P1DT2H3M4.5S"),
            ms(93_784_500)
        );
        assert_eq!(OffsetReset::parse("by_duration:P2D"), ms(172_800_000));
        assert_eq!(OffsetReset::parse("by_duration:PT0S"), ms(0));
        for text in [
            "Latest",
            "none",
            "by_duration",
            "by_duration:",
            "by_duration:P",
            "by_duration:PT",
            "by_duration:PT-1H",
            "by_duration:1H",
            "by_duration:P1H",
            "by_duration:PT1",
            "by_duration:PT1.5H",
            "by_duration:PT99999999999999999999S",
            "by_duration:PT1M1H",
        ] {
            assert!(OffsetReset::parse(text).is_err(), "{text}");
        }
    }
}
