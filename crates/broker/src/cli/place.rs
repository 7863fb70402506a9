//! A place in every partition of a topic, as `ottla consume --from` and `ottla group reset-offsets --to` take it.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use time::UtcDateTime;
use time::format_description::well_known::Rfc3339;

use super::connect::CommandError;
use crate::client::{Client, OffsetSpec};
use crate::clock::{Clock, SystemClock};

/// Where to begin reading, or where to set the offsets of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// `beginning`
    Beginning,
    /// `end`
    End,
    /// `7`: this offset in every partition.
    Offset(Offset),
    /// `-7`: so many offsets before the end of every partition.
    Last(i64),
    /// `2026-01-31`, `2026-01-31T12:30:00Z` or `@1769862600000`
    At(Timestamp),
    /// `-90s`, `-5m`, `-2h` or `-7d`
    Ago(Duration),
}

impl Place {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let expected = || {
            "it must be beginning, end, an offset, -N for the last N, a time such as 2026-01-31T12:30:00Z (UTC) or \
             @MILLISECONDS, or a time ago such as -2h"
                .to_owned()
        };
        if text.eq_ignore_ascii_case("beginning") {
            return Ok(Self::Beginning);
        }
        if text.eq_ignore_ascii_case("end") {
            return Ok(Self::End);
        }
        let number = |text: &str| {
            let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            text.parse::<i64>().ok().filter(|_| is_number)
        };
        if let Some(offset) = number(text) {
            return Ok(Self::Offset(Offset(offset)));
        }
        if let Some(time) = text.strip_prefix('@') {
            return Ok(Self::At(Timestamp(number(time).ok_or_else(expected)?)));
        }
        if let Some(back) = text.strip_prefix('-') {
            if let Some(count) = number(back) {
                return Ok(Self::Last(count));
            }
            let unit = match back.bytes().last() {
                Some(b's') => 1,
                Some(b'm') => 60,
                Some(b'h') => 60 * 60,
                Some(b'd') => 24 * 60 * 60,
                _ => return Err(expected()),
            };
            let count = number(&back[..back.len() - 1]).and_then(|count| u64::try_from(count).ok());
            let seconds = count.and_then(|count| count.checked_mul(unit));
            return Ok(Self::Ago(Duration::from_secs(
                seconds.ok_or_else(expected)?,
            )));
        }
        date(text).map(Self::At).ok_or_else(expected)
    }
}

/// The log of a partition, and a place in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Located {
    /// The first offset.
    pub(super) start: Offset,
    /// The offset after the last record.
    pub(super) end: Offset,
    /// The offset of the place, from `start` to `end`.
    pub(super) offset: Offset,
}

impl Place {
    /// Find the place in all partitions of `topics`. `committed` is for readers that wait for the end of transactions.
    pub(super) async fn locate(
        self,
        client: &Client,
        topics: &[String],
        committed: bool,
    ) -> Result<BTreeMap<TopicPartition, Located>, CommandError> {
        let offsets = async |spec| client.offsets_of(topics, spec, committed).await;
        let starts = offsets(OffsetSpec::Earliest).await?;
        let ends = offsets(OffsetSpec::Latest).await?;
        let since = match self {
            Self::At(time) => Some(time),
            Self::Ago(time) => {
                let back = i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
                Some(Timestamp(SystemClock.now().0.saturating_sub(back).max(0)))
            }
            _ => None,
        };
        let since = match since {
            Some(time) => offsets(OffsetSpec::Since(time)).await?,
            None => BTreeMap::new(),
        };
        let located = starts.into_iter().map(|(partition, start)| {
            let start = start.unwrap_or_default();
            let end = ends.get(&partition).copied().flatten();
            let end = end.unwrap_or_default().max(start);
            let offset = match self {
                Self::Beginning => start,
                Self::End => end,
                Self::Offset(offset) => offset,
                Self::Last(count) => Offset(end.0.saturating_sub(count)),
                Self::At(_) | Self::Ago(_) => {
                    since.get(&partition).copied().flatten().unwrap_or(end)
                }
            };
            let offset = offset.clamp(start, end);
            (partition, Located { start, end, offset })
        });
        Ok(located.collect())
    }
}

/// Parse a date with or without a time of day, in UTC (RFC 3339).
fn date(text: &str) -> Option<Timestamp> {
    let text = text.strip_suffix(['Z', 'z']).unwrap_or(text);
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00"));
    let seconds = if time.len() == "00:00".len() {
        ":00"
    } else {
        ""
    };
    let time = UtcDateTime::parse(&format!("{date}T{time}{seconds}Z"), &Rfc3339).ok()?;
    let milliseconds = time.unix_timestamp_nanos().div_euclid(1_000_000);
    milliseconds.try_into().ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_and_times_are_read() {
        for (text, start) in [
            ("beginning", Place::Beginning),
            (" END", Place::End),
            ("0", Place::Offset(Offset(0))),
            ("-10", Place::Last(10)),
            ("@5", Place::At(Timestamp(5))),
            ("-2h", Place::Ago(Duration::from_secs(7200))),
            ("1970-01-01", Place::At(Timestamp(0))),
            (
                "2000-02-29T23:59:59.5Z",
                Place::At(Timestamp(951_868_799_500)),
            ),
            ("2026-12-22 23:00", Place::At(Timestamp(1_797_980_400_000))),
        ] {
            assert_eq!(Place::parse(text), Ok(start), "{text}");
        }
        for bad in [
            "",
            "-",
            "@",
            "+5",
            "-h",
            "1h",
            "latest",
            "2026-02-29",
            "2026-13-01",
            "2026-1-1",
            "2026-01-01T24:00",
            "2026-01-01T12",
            "2026-01-01T12:00:00.é",
            "99999999999999999999",
            "-9999999999999999999d",
        ] {
            assert!(Place::parse(bad).is_err(), "{bad}");
        }
    }
}
