//! Formats figures, tables and prose for the manual, and replaces a generated section of a page.

use std::path::Path;

use crate::error::{BenchError, Context, Result};

/// Maximum length of a line of prose.
const WIDTH: usize = 120;

pub(crate) fn read(file: &Path) -> Result<String> {
    std::fs::read_to_string(file).context(format!("reading {}", file.display()))
}

/// Returns `text` with `section` in place of two markers and what is between them.
pub(crate) fn replaced(text: &str, [begin, end]: [&str; 2], section: &str) -> Result<String> {
    let parts = text.split_once(begin).and_then(|(before, rest)| {
        let after = rest.split_once(end)?.1;
        Some((before, after))
    });
    let (before, after) = parts.ok_or_else(|| {
        BenchError::Usage(format!("the page has no section between {begin} and {end}"))
    })?;
    Ok(format!("{before}{section}{after}"))
}

/// Breaks prose into lines.
pub(crate) fn wrapped(text: &str) -> String {
    let (mut lines, mut width) = (String::new(), 0);
    for word in text.split_whitespace() {
        if width + 1 + word.len() > WIDTH {
            lines.push('\n');
            width = 0;
        } else if width > 0 {
            lines.push(' ');
            width += 1;
        }
        lines += word;
        width += word.len();
    }
    lines
}

/// The quotient of two printed figures, so that a reader gets the same.
pub(crate) fn quotient(dividend: &str, divisor: &str) -> f64 {
    let value = |text: &str| text.replace(',', "").parse().unwrap_or(f64::NAN);
    value(dividend) / value(divisor)
}

/// Three significant digits, in groups.
pub(crate) fn count(value: f64) -> String {
    let step = 10_f64.powf((value.log10().floor() - 2.0).max(0.0));
    let digits = format!("{:.0}", (value / step).round() * step);
    let groups = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(String::from_utf8_lossy);
    groups.collect::<Vec<_>>().join(",")
}

/// Formats a figure with three significant digits, or two or three decimals if it is small.
pub(crate) fn short(value: f64) -> String {
    match value {
        value if !value.is_normal() => "-".to_owned(),
        value if value >= 99.95 => format!("{value:.0}"),
        value if value >= 9.995 => format!("{value:.1}"),
        value if value >= 0.1995 => format!("{value:.2}"),
        value => format!("{value:.3}"),
    }
}

pub(crate) fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let line = |cells: &mut dyn Iterator<Item = &str>| {
        format!("| {} |", cells.collect::<Vec<_>>().join(" | "))
    };
    let mut lines = vec![
        line(&mut head.iter().copied()),
        format!("|{}", "---|".repeat(head.len())),
    ];
    lines.extend(
        rows.iter()
            .map(|row| line(&mut row.iter().map(String::as_str))),
    );
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_rounded() {
        let texts = [0.004, 1.234, 9.999, 43.21, 99.96, 1234.5].map(short);
        assert_eq!(texts, ["0.004", "1.23", "10.0", "43.2", "100", "1234"]);
    }
}
