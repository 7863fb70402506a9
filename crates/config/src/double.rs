//! Parses and formats floating-point numbers like Java (`Double.parseDouble`, `Double.toString`).

/// Parses like `Double.parseDouble`: `0.5`, `.5e3`, `0.5d`, `1F`, `0x1.8p1`, `NaN`, `-Infinity`.
pub(super) fn parse(text: &str) -> Option<f64> {
    let (sign, number) = match text.as_bytes().first()? {
        b'-' => (-1.0, &text[1..]),
        b'+' => (1.0, &text[1..]),
        _ => (1.0, text),
    };
    let value = match number {
        "NaN" => f64::NAN,
        "Infinity" => f64::INFINITY,
        _ => {
            let digits = number.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(number);
            match digits.strip_prefix("0x").or(digits.strip_prefix("0X")) {
                Some(hexadecimal) => parse_hexadecimal(hexadecimal)?,
                // Rust would also accept a second sign and other spellings of infinity.
                None if !digits.starts_with(|c: char| c == '.' || c.is_ascii_digit()) => {
                    return None;
                }
                None => digits.parse().ok()?,
            }
        }
    };
    Some(sign * value)
}

/// Parses hexadecimal digits with a binary exponent: `1.8p1` is 1.5 times 2. Exact if the value fits into a double.
fn parse_hexadecimal(text: &str) -> Option<f64> {
    let (mantissa, exponent) = text.split_once(['p', 'P'])?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let digits = whole.chars().chain(fraction.chars());
    let mantissa = digits
        .map(|c| c.to_digit(16))
        .try_fold(0.0, |sum, digit| Some(sum * 16.0 + f64::from(digit?)))?;
    let shift = i32::try_from(fraction.len()).ok()?.checked_mul(4)?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(shift)?;
    Some(mantissa * 2f64.powi(exponent))
}

/// Formats like `Double.toString`: `0.5`, `1.0E7`.
pub(super) fn format(value: f64) -> String {
    let size = value.abs();
    if size.is_infinite() {
        return if value > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    if size == 0.0 || (1e-3..1e7).contains(&size) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((mantissa, exponent)) if !mantissa.contains('.') => format!("{mantissa}.0E{exponent}"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are from Java 17.
    #[test]
    fn numbers_are_parsed_and_formatted_like_in_java() {
        for (text, written) in [
            ("0.5", Some("0.5")),
            ("0.5d", Some("0.5")),
            ("0.5D", Some("0.5")),
            ("0.5f", Some("0.5")),
            ("1F", Some("1.0")),
            (".5", Some("0.5")),
            ("5.", Some("5.0")),
            ("+.5e1", Some("5.0")),
            ("0x1p-1", Some("0.5")),
            ("0x1.8p1d", Some("3.0")),
            ("0X.8P0", Some("0.5")),
            ("NaN", Some("NaN")),
            ("-Infinity", Some("-Infinity")),
            ("1e400", Some("Infinity")),
            ("-0.0", Some("-0.0")),
            ("0.001", Some("0.001")),
            ("0.00099", Some("9.9E-4")),
            ("1e-5", Some("1.0E-5")),
            ("9999999", Some("9999999.0")),
            ("10485760", Some("1.048576E7")),
            ("1.0E16", Some("1.0E16")),
            ("", None),
            ("-", None),
            ("+-1", None),
            ("1e", None),
            ("1_0", None),
            ("0.5dd", None),
            ("d", None),
            ("0x1", None),
            ("0xp1", None),
            ("nan", None),
            ("inf", None),
            ("infinity", None),
            ("NaNd", None),
        ] {
            let found = parse(text).map(format);
            assert_eq!(found.as_deref(), written, "{text:?}");
        }
    }
}
