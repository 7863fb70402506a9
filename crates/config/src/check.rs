//! Validators for config values, as in `ConfigDef` and with its messages.

use std::fmt;

use super::offset_reset::OffsetReset;
use super::value::Value;

/// A validator of a config key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Check {
    /// Accepts every value of the right type.
    Any,
    /// A number that is at least this.
    AtLeast(i64),
    /// A number in this range, inclusive.
    Between(i64, i64),
    /// A fraction in this range, inclusive.
    Fraction(f64, f64),
    /// A non-empty string.
    NonEmpty,
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// One of these strings, ignoring case.
    OneOfIgnoreCase(&'static [&'static str]),
    /// A list whose items are all among these strings.
    EachOf(&'static [&'static str]),
    /// 1 to 9, or -1 for the default of the compression library.
    GzipLevel,
    /// `*`, `none`, or `partition:broker` pairs.
    ThrottledReplicas,
    /// Principals as `type:name`, separated by semicolons.
    Principals,
    /// `earliest`, `latest`, or `by_duration:` with an ISO 8601 duration.
    OffsetReset,
}

impl Check {
    /// Returns an error if `value` is invalid, with Kafka's message where it has one.
    pub fn verify(&self, value: &Value) -> Result<(), String> {
        match (self, value) {
            (Self::Fraction(low, high), Value::Double(number)) => within(*number, *low, *high),
            (Self::NonEmpty, Value::String(text)) if text.trim().is_empty() => {
                Err("String must be non-empty".into())
            }
            (Self::OneOf(allowed), Value::String(text)) => one_of(text, allowed, |a, b| a == b),
            (Self::OneOfIgnoreCase(allowed), Value::String(text)) => {
                one_of(text, allowed, str::eq_ignore_ascii_case)
            }
            (Self::EachOf(allowed), Value::List(items)) => items
                .iter()
                .try_for_each(|i| one_of(i, allowed, |a, b| a == b)),
            (Self::ThrottledReplicas, Value::List(items)) => throttled_replicas(items),
            (Self::Principals, Value::String(text)) => text.split(';').try_for_each(principal),
            (Self::OffsetReset, Value::String(text)) => OffsetReset::parse(text).map(|_| ()),
            (_, value) => value
                .as_i64()
                .map_or(Ok(()), |number| self.verify_number(number)),
        }
    }

    fn verify_number(&self, number: i64) -> Result<(), String> {
        match self {
            Self::AtLeast(low) if number < *low => Err(format!("Value must be at least {low}")),
            Self::Between(low, _) if number < *low => Err(format!("Value must be at least {low}")),
            Self::Between(_, high) if number > *high => {
                Err(format!("Value must be no more than {high}"))
            }
            Self::GzipLevel if number != -1 && !(1..=9).contains(&number) => {
                Err("Value must be between 1 and 9 or equal to -1".into())
            }
            _ => Ok(()),
        }
    }
}

/// The valid values, as the documentation shows them; empty if it describes them in words.
impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any | Self::Principals => Ok(()),
            Self::AtLeast(low) => write!(f, "[{low},...]"),
            Self::Between(low, high) => write!(f, "[{low},...,{high}]"),
            Self::Fraction(low, high) => write!(f, "[{low},...,{high}]"),
            Self::NonEmpty => f.write_str("non-empty string"),
            Self::OneOf(allowed) | Self::EachOf(allowed) => write!(f, "[{}]", allowed.join(", ")),
            Self::OneOfIgnoreCase(allowed) => {
                write!(f, "(case insensitive) [{}]", allowed.join(", "))
            }
            Self::GzipLevel => f.write_str("[1,...,9] or -1"),
            Self::OffsetReset => f.write_str("[latest, earliest, by_duration:PnDTnHnMn.nS]"),
            Self::ThrottledReplicas => {
                f.write_str("[partitionId]:[brokerId],[partitionId]:[brokerId],...")
            }
        }
    }
}

fn within(number: f64, low: f64, high: f64) -> Result<(), String> {
    if number < low || number.is_nan() {
        Err(format!("Value must be at least {low}"))
    } else if number > high {
        Err(format!("Value must be no more than {high}"))
    } else {
        Ok(())
    }
}

fn one_of(text: &str, allowed: &[&str], same: impl Fn(&str, &str) -> bool) -> Result<(), String> {
    if allowed.iter().any(|candidate| same(candidate, text)) {
        Ok(())
    } else {
        Err(format!("String must be one of: {}", allowed.join(", ")))
    }
}

/// `ThrottledReplicaListValidator`: a single `*` or `none`, or a list of `partition:broker` pairs.
fn throttled_replicas(items: &[String]) -> Result<(), String> {
    let is_pair = |item: &String| {
        item.split_once(':').is_some_and(|(partition, broker)| {
            [partition, broker]
                .iter()
                .all(|n| n.parse::<i32>().is_ok_and(|n| n >= 0))
        })
    };
    let lone_word = matches!(items, [word] if word == "*" || word.eq_ignore_ascii_case("none"));
    if lone_word || items.iter().all(is_pair) {
        Ok(())
    } else {
        Err(
            "Must be the literal '*' or a list of replicas in the following format: \
             [partitionId]:[brokerId],[partitionId]:[brokerId],..."
                .into(),
        )
    }
}

/// `SecurityUtils.parseKafkaPrincipal`, for an item that may be empty.
fn principal(text: &str) -> Result<(), String> {
    let text = text.trim();
    if text.is_empty() || text.contains(':') {
        return Ok(());
    }
    Err(format!(
        "expected a string in format principalType:principalName but got {text}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validators_accept_and_reject_boundary_values() {
        let table = [
            (Check::AtLeast(1), Value::Int(0), false),
            (Check::AtLeast(1), Value::Int(1), true),
            (Check::Between(1, 17), Value::Int(18), false),
            (Check::Between(1, 17), Value::Int(17), true),
            (Check::Fraction(0.0, 1.0), Value::Double(1.01), false),
            (Check::Fraction(0.0, 1.0), Value::Double(f64::NAN), false),
            (Check::Fraction(0.0, 1.0), Value::Double(1.0), true),
            (Check::GzipLevel, Value::Int(-1), true),
            (Check::GzipLevel, Value::Int(0), false),
            (Check::OneOf(&["a"]), Value::String("A".into()), false),
            (
                Check::OneOfIgnoreCase(&["a"]),
                Value::String("A".into()),
                true,
            ),
            (
                Check::EachOf(&["a", "b"]),
                Value::List(vec!["a".into(), "c".into()]),
                false,
            ),
            (Check::EachOf(&["a", "b"]), Value::List(vec![]), true),
            (
                Check::ThrottledReplicas,
                Value::List(vec!["*".into()]),
                true,
            ),
            (
                Check::ThrottledReplicas,
                Value::List(vec!["0:1".into(), "1:2".into()]),
                true,
            ),
            (
                Check::ThrottledReplicas,
                Value::List(vec!["0:1".into(), "*".into()]),
                false,
            ),
        ];
        for (check, value, ok) in table {
            assert_eq!(check.verify(&value).is_ok(), ok, "{check:?} {value:?}");
        }
    }
}
