//! Decimal numbers without rounding, and their conversion to and from binary floating point.

use std::cmp::Ordering;
use std::fmt::{Debug, LowerExp};
use std::str::FromStr;

use crate::comparison::{Fault, require};
use crate::json::Json;

/// `digits` times ten to the power of `exponent`. Equal numbers have equal fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Number {
    is_negative: bool,
    /// Without zeros at either end, so zero has none.
    digits: String,
    exponent: i64,
}

impl Number {
    /// A number as JSON writes it.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::with_scale(text).map(|(number, _)| number)
    }

    /// The number, and how many digits it is written with after the point. That is 2 for 1.50, and -3 for 1e3.
    pub(crate) fn with_scale(text: &str) -> Option<(Self, i64)> {
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = format!("{whole}{fraction}");
        if all.is_empty() || !all.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let scale = fraction.len() as i64 - i64::from(power.parse::<i32>().ok()?);
        let zeros = all.len() - all.trim_end_matches('0').len();
        let number = match all.trim_matches('0') {
            "" => Self::default(),
            digits => Self {
                is_negative: mantissa.starts_with('-'),
                digits: digits.to_owned(),
                exponent: zeros as i64 - scale,
            },
        };
        Some((number, scale))
    }

    pub(crate) fn from_json(json: &Json) -> Option<Self> {
        match json {
            Json::Number(text) => Self::parse(text),
            _ => None,
        }
    }

    pub(crate) fn is_negative(&self) -> bool {
        self.is_negative
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.exponent >= 0
    }

    /// The digits after the point has moved `scale` places to the right, if they are a whole number of up to `max` digits.
    pub(crate) fn unscaled(&self, scale: i64, max: usize) -> Option<String> {
        if self.digits.is_empty() {
            return Some("0".to_owned());
        }
        let zeros = usize::try_from(self.exponent + scale).ok()?;
        (self.digits.len() + zeros <= max).then(|| self.digits.clone() + &"0".repeat(zeros))
    }

    pub(crate) fn integer(&self) -> Option<i128> {
        let magnitude: i128 = self.unscaled(0, 38)?.parse().ok()?;
        Some(if self.is_negative {
            -magnitude
        } else {
            magnitude
        })
    }

    pub(crate) fn negated(self) -> Self {
        Self {
            is_negative: !self.is_negative && !self.digits.is_empty(),
            ..self
        }
    }

    /// The greatest whole number that is not greater, if it has at most 38 digits.
    pub(crate) fn floor(&self) -> Option<i128> {
        let cut = usize::try_from(-self.exponent).unwrap_or(0);
        let whole = Self {
            digits: self.digits[..self.digits.len().saturating_sub(cut)].to_owned(),
            exponent: self.exponent.max(0),
            is_negative: self.is_negative,
        };
        Some(whole.integer()? - i128::from(self.is_negative && cut > 0))
    }

    /// False if a number has too many digits to tell.
    pub(crate) fn is_multiple_of(&self, factor: &Self) -> bool {
        let scale = -self.exponent.min(factor.exponent);
        let [own, other] = [self, factor].map(|it| it.unscaled(scale, 38)?.parse::<u128>().ok());
        self == factor
            || own
                .zip(other)
                .is_some_and(|(own, other)| own.checked_rem(other) == Some(0))
    }
}

impl From<i128> for Number {
    fn from(number: i128) -> Self {
        Self::parse(&number.to_string()).unwrap_or_default()
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        let size = |it: &Self| (!it.digits.is_empty(), it.digits.len() as i64 + it.exponent);
        let by_size = (size(self), &self.digits).cmp(&(size(other), &other.digits));
        match (self.is_negative, other.is_negative) {
            (false, false) => by_size,
            (true, true) => by_size.reverse(),
            (own, other) => other.cmp(&own),
        }
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// `f32` or `f64`.
pub(crate) trait Float: Copy + Debug + FromStr + Into<f64> + LowerExp {
    const NAME: &'static str;
    /// Every decimal number of up to this many digits comes back unchanged.
    const EXACT_DIGITS: usize;
}

impl Float for f32 {
    const NAME: &'static str = "float";
    const EXACT_DIGITS: usize = Self::DIGITS as usize;
}

impl Float for f64 {
    const NAME: &'static str = "double";
    const EXACT_DIGITS: usize = Self::DIGITS as usize;
}

/// The words for what JSON has no number for.
pub(crate) const NOT_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// The float that `text` is a print of, with any number of digits. So a `float` takes 0.1 and 0.10000000149011612, but
/// not 16777217, which would come back as 16777216.
pub(crate) fn float<T: Float>(text: &str) -> Result<T, Fault> {
    let no_number = || format!("expected {}, found \"{text}\"", T::NAME);
    let nearest: T = text.parse().map_err(|_| no_number())?;
    // Without an exponent, a short number can neither overflow nor be subnormal.
    let is_short = text
        .bytes()
        .all(|it| matches!(it, b'0'..=b'9' | b'.' | b'-'))
        && text.bytes().filter(u8::is_ascii_digit).count() <= T::EXACT_DIGITS;
    if is_short || NOT_FINITE.contains(&text) {
        return Ok(nearest);
    }
    let (given, wide) = (Number::parse(text).ok_or_else(no_number)?, nearest.into());
    let is_given = |print: String| Number::parse(&print).as_ref() == Some(&given);
    // No float has more significant digits than this.
    let places = given.digits.len().clamp(1, 800) - 1;
    require!(
        is_given(format!("{nearest:e}"))
            || is_given(format!("{wide:e}"))
            || is_given(format!("{wide:.places$e}"))
            || is_halfway(wide, places, &given),
        "a {} cannot hold {text}, which would become {}",
        T::NAME,
        float_json(nearest)
    );
    Ok(nearest)
}

/// Whether `exact` ends in a 5 right after the digits of `given`. Languages round that in different directions.
fn is_halfway(exact: f64, places: usize, given: &Number) -> bool {
    let exact = Number::parse(&format!("{exact:.800e}")).unwrap_or_default();
    let [own, other] = [&exact, given].map(|it| it.unscaled(-exact.exponent, 38)?.parse().ok());
    exact.digits.len() == places + 2
        && given.digits.len() > 6
        && own
            .zip(other)
            .is_some_and(|(own, other): (u128, u128)| own.abs_diff(other) == 5)
        && exact.exponent < 0
}

/// The shortest JSON that gives this float again.
pub(crate) fn float_json<T: Float>(number: T) -> String {
    match format!("{number:?}") {
        digits if number.into().is_finite() => digits,
        word => format!("\"{}\"", word.replace("inf", "Infinity")),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn an_exponent_of_zero_changes_no_verdict() {
        for seed in seeds(2000) {
            let mut random = Random(seed);
            let len = 2 + random.index(17);
            let mut text: String = (0..len)
                .map(|_| char::from(b'0' + random.index(10) as u8))
                .collect();
            text.insert(1 + random.index(len - 1), '.');
            let long = format!("{text}e0");
            assert_eq!(float::<f32>(&text).ok(), float::<f32>(&long).ok(), "{text}");
            assert_eq!(float::<f64>(&text).ok(), float::<f64>(&long).ok(), "{text}");
        }
    }
}
