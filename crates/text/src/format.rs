//! Sizes and lists in messages.

use std::fmt::Display;

/// A number of bytes in decimal units, with two or three digits: `5.6 MB`, `250 MB`.
pub fn size(bytes: f64) -> String {
    let mut value = bytes;
    let mut unit = "B";
    for larger in ["kB", "MB", "GB", "TB", "PB"] {
        if value < 999.5 {
            break;
        }
        value /= 1000.0;
        unit = larger;
    }
    let decimals = usize::from(value < 9.95 && unit != "B");
    format!("{value:.decimals$} {unit}")
}

/// The first `most` items, and how many more there are: `a, b and 7 more`.
pub fn first_of(items: &[impl Display], most: usize) -> String {
    let named: Vec<_> = items.iter().take(most).map(ToString::to_string).collect();
    with_rest(named.join(", "), items.len().saturating_sub(most))
}

/// Appends to a list how many items it leaves out, if any.
pub fn with_rest(list: String, left_out: usize) -> String {
    match left_out {
        0 => list,
        more => format!("{list} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_at_most_three_digits() {
        for (bytes, text) in [
            (0.0, "0 B"),
            (999.0, "999 B"),
            (999.5, "1.0 kB"),
            (5.6e6, "5.6 MB"),
            (9.96e6, "10 MB"),
            (250e6, "250 MB"),
            (3.2e15, "3.2 PB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn a_long_list_counts_what_it_leaves_out() {
        assert_eq!(first_of(&[0; 0], 2), "");
        assert_eq!(first_of(&[1, 2], 2), "1, 2");
        assert_eq!(first_of(&[1, 2, 3, 4, 5], 2), "1, 2 and 3 more");
    }
}
