//! Numbers as people read them.

use ottla_text::size;

/// No line break between a number and its unit.
const SPACE: char = '\u{a0}';

/// A whole number with a comma after each group of three digits.
pub(crate) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.char_indices() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// As [`count`], for offsets and lags.
pub(crate) fn signed(number: i64) -> String {
    let sign = if number < 0 { "-" } else { "" };
    format!("{sign}{}", count(number.unsigned_abs()))
}

/// A number with a noun in the singular or plural.
pub(crate) fn counted(number: u64, one: &str, many: &str) -> String {
    let noun = if number == 1 { one } else { many };
    format!("{}{SPACE}{noun}", count(number))
}

/// A number of bytes with two or three digits.
pub(crate) fn bytes(bytes: f64) -> String {
    size(bytes).replace(' ', &SPACE.to_string())
}

/// Events per second.
pub(crate) fn per_second(rate: f64) -> String {
    match rate {
        0.0 => "0/s".to_owned(),
        rate if rate < 0.1 => "<0.1/s".to_owned(),
        rate if rate < 9.95 => format!("{rate:.1}/s"),
        rate => format!("{}/s", count(rate.round() as u64)),
    }
}

/// Bytes per second.
pub(crate) fn bytes_per_second(rate: f64) -> String {
    match rate {
        rate if rate > 0.0 && rate < 1.0 => format!("<1{SPACE}B/s"),
        rate => format!("{}/s", bytes(rate)),
    }
}

/// A time in its largest unit, rounded down.
pub(crate) fn duration(ms: i64) -> String {
    const UNITS: [(i64, &str); 4] = [
        (172_800_000, "days"),
        (7_200_000, "h"),
        (120_000, "min"),
        (1000, "s"),
    ];
    let fits = |(least, _): &&(i64, &str)| ms >= *least;
    match UNITS.iter().find(fits) {
        Some((_, unit)) => format!("{}{SPACE}{unit}", count(ms.unsigned_abs() / ms_in(unit))),
        None => format!("<1{SPACE}s"),
    }
}

/// A configured time, in the largest unit without a remainder.
pub(crate) fn exact_duration(ms: u64) -> String {
    let units = ["days", "h", "min", "s"].into_iter();
    let mut fitting = units.filter(|unit| ms > 0 && ms.is_multiple_of(ms_in(unit)));
    match fitting.next() {
        Some("days") => counted(ms / ms_in("days"), "day", "days"),
        Some(unit) => format!("{}{SPACE}{unit}", count(ms / ms_in(unit))),
        None => format!("{}{SPACE}ms", count(ms)),
    }
}

fn ms_in(unit: &str) -> u64 {
    match unit {
        "days" => 86_400_000,
        "h" => 3_600_000,
        "min" => 60_000,
        _ => 1000,
    }
}

/// A number without its commas, and any other text as it is. The pages group the digits of offsets, and people copy them.
pub(crate) fn without_grouping(text: &str) -> String {
    let (digits, mut groups) = (text.replace(',', ""), text.split(',').skip(1));
    match digits.parse::<i64>().is_ok() && groups.all(|group| group.len() == 3) {
        true => digits,
        false => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(text: &str) -> String {
        text.replace(SPACE, " ")
    }

    #[test]
    fn digits_are_grouped() {
        for (number, text) in [
            (0, "0"),
            (999, "999"),
            (1000, "1,000"),
            (-1_234_567, "-1,234,567"),
        ] {
            assert_eq!(signed(number), text);
        }
        assert_eq!(plain(&counted(1, "topic", "topics")), "1 topic");
        assert_eq!(plain(&counted(1200, "topic", "topics")), "1,200 topics");
    }

    #[test]
    fn bytes_have_two_or_three_digits() {
        for (number, text) in [
            (0.0, "0 B"),
            (999.0, "999 B"),
            (999.6, "1.0 kB"),
            (1500.0, "1.5 kB"),
            (9960.0, "10 kB"),
            (999_600.0, "1.0 MB"),
            (123_456_789.0, "123 MB"),
            (2e18, "2000 PB"),
        ] {
            assert_eq!(plain(&bytes(number)), text);
        }
        assert_eq!(plain(&bytes_per_second(0.2)), "<1 B/s");
        assert_eq!(plain(&bytes_per_second(0.0)), "0 B/s");
    }

    #[test]
    fn rates_below_ten_have_a_decimal() {
        for (rate, text) in [
            (0.0, "0/s"),
            (0.01, "<0.1/s"),
            (2.34, "2.3/s"),
            (9.96, "10/s"),
            (12_345.6, "12,346/s"),
        ] {
            assert_eq!(per_second(rate), text);
        }
    }

    #[test]
    fn times_are_in_the_unit_people_use() {
        for (ms, text) in [
            (0, "<1 s"),
            (119_999, "119 s"),
            (120_000, "2 min"),
            (7_199_999, "119 min"),
            (7_200_000, "2 h"),
            (172_800_000, "2 days"),
        ] {
            assert_eq!(plain(&duration(ms)), text);
        }
        for (ms, text) in [
            (604_800_000, "7 days"),
            (86_400_000, "1 day"),
            (5_400_000, "90 min"),
            (1500, "1,500 ms"),
            (0, "0 ms"),
        ] {
            assert_eq!(plain(&exact_duration(ms)), text);
        }
    }
}
