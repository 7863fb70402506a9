//! Curves as SVG, from samples at equal intervals.

use std::fmt::Write;

use maud::{Html, html};

use super::history::{PERIOD, SAMPLES};
use super::units::duration;

/// Height of the drawing; the style sheet scales it.
const HEIGHT: f64 = 30.0;
/// Least number of samples that a curve is wide; after a start it grows with them.
const MIN_WIDTH: usize = 12;

/// A small curve for a table cell. `label` describes it for people who do not see it.
pub(super) fn small(values: &[f64], label: &str) -> Html {
    drawing(values, label, false)
}

/// A curve with its highest value, its time span and a filled area. `format` writes a value with its unit.
pub(super) fn large(values: &[f64], label: &str, format: fn(f64) -> String) -> Html {
    let highest = format(highest(values));
    let span = i64::try_from(PERIOD.as_millis()).unwrap_or(0) * width(values) as i64;
    html! {
        figure {
            (drawing(values, &format!("{label}, up to {highest}"), true))
            figcaption { span { "up to " (highest) } span { "last " (duration(span)) } }
        }
    }
}

/// The width of the drawing, in samples.
fn width(values: &[f64]) -> usize {
    values.len().clamp(MIN_WIDTH, SAMPLES)
}

fn drawing(values: &[f64], label: &str, is_filled: bool) -> Html {
    let (width, points) = (width(values), points(values));
    let first = (width + 1).saturating_sub(values.len());
    html! {
        svg.curve role="img" preserveAspectRatio="none" viewBox=(format!("1 0 {} {HEIGHT}", width - 1)) aria-label=(label) {
            @if is_filled { polygon points=(format!("{first},{HEIGHT} {points} {width},{HEIGHT}")) {} }
            polyline points=(points) {}
        }
    }
}

fn highest(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

/// The corners of the curve, with the latest value at the right edge. Points on a horizontal line are left out.
fn points(values: &[f64]) -> String {
    let values = &values[values.len().saturating_sub(SAMPLES)..];
    let highest = highest(values).max(f64::MIN_POSITIVE);
    // The line is not cut off at the edges.
    let y = |value: f64| HEIGHT - 1.0 - value / highest * (HEIGHT - 2.0);
    let mut points = String::new();
    for (index, value) in values.iter().enumerate() {
        let is_same = |neighbour: Option<&f64>| neighbour == Some(value);
        let before = index.checked_sub(1).and_then(|before| values.get(before));
        if is_same(before) && is_same(values.get(index + 1)) {
            continue;
        }
        let x = width(values) - values.len() + index + 1;
        let space = if points.is_empty() { "" } else { " " };
        // Writing to a string cannot fail.
        let _ = write!(points, "{space}{x},{:.1}", y(*value));
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn curves_end_at_the_right_edge() {
        assert_eq!(points(&[0.0, 5.0, 10.0]), "10,29.0 11,15.0 12,1.0");
        assert_eq!(points(&[]), "");
        assert!(points(&[1.0; 50]).ends_with("50,1.0"));
    }

    #[test]
    fn horizontal_lines_have_two_points() {
        assert_eq!(points(&[0.0; 500]), "1,29.0 120,29.0");
        assert_eq!(points(&[3.0; 120]), "1,1.0 120,1.0");
    }

    #[test]
    fn a_large_curve_has_a_scale() {
        let html = large(&[1.0; 24], "lag", |value| format!("{value} <r>")).into_string();
        assert!(
            html.contains("up to 1 &lt;r&gt;</span><span>last 2\u{a0}min"),
            "{html}"
        );
    }
}
