//! Draws latency by percentile as an SVG, with two logarithmic axes.
//!
//! It has no background, and its colours are of medium brightness, so that it is legible on light and on dark pages.

const PERCENTILES: [(f64, &str); 5] = [
    (2.0, "50"),
    (10.0, "90"),
    (100.0, "99"),
    (1e3, "99.9"),
    (1e4, "99.99"),
];
/// The last percentile has this many nines.
const NINES: f64 = 4.0;
const STEPS: u32 = 160;
/// Colour and dashes of each line.
const STYLES: [(&str, &str); 3] = [("#2f81f7", "none"), ("#d9650d", "9 4"), ("#2a9d68", "2 4")];
const GREY: &str = "#757d88";
const LEFT: f64 = 70.0;
const RIGHT: f64 = 720.0;
const TOP: f64 = 50.0;
const BOTTOM: f64 = 350.0;

/// Each line has a name, and a function from `count` to the latency in ms that one in `count` records exceeds.
pub(super) fn draw(lines: &[(&str, impl Fn(f64) -> f64)]) -> String {
    let power = |millis: f64| millis.max(0.01).log10();
    let at = |count| lines.iter().map(move |(_, latency)| power(latency(count)));
    let low = at(1.0).fold(0.0, f64::min).floor();
    let high = at(10_f64.powf(NINES)).fold(1.0, f64::max).ceil();
    let x = |count: f64| LEFT + (RIGHT - LEFT) * count.log10() / NINES;
    let y = |millis| BOTTOM - (BOTTOM - TOP) * (power(millis) - low) / (high - low);
    let mut parts = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="760" height="410" viewBox="0 0 760 410" font-family="sans-serif" font-size="15" fill="{GREY}">"#
        ),
        "<title>Latency from producer to consumer by percentile</title>".to_owned(),
        text(LEFT - 8.0, 25.0, "end", "ms"),
        text(
            (LEFT + RIGHT) / 2.0,
            BOTTOM + 48.0,
            "middle",
            "percentile of the latency from producer to consumer",
        ),
    ];
    let grid =
        |path: String| format!(r#"<path d="{path}" stroke="{GREY}" stroke-opacity="0.35"/>"#);
    for millis in (low as i32..=high as i32).map(|power| 10_f64.powi(power)) {
        parts.push(grid(format!("M{LEFT} {:.1}H{RIGHT}", y(millis))));
        parts.push(text(
            LEFT - 8.0,
            y(millis) + 5.0,
            "end",
            &millis.to_string(),
        ));
    }
    for (count, label) in PERCENTILES {
        parts.push(grid(format!("M{:.1} {TOP}V{BOTTOM}", x(count))));
        parts.push(text(x(count), BOTTOM + 22.0, "middle", label));
    }
    for (index, ((name, latency), (colour, dashes))) in lines.iter().zip(STYLES).enumerate() {
        let counts =
            (0..=STEPS).map(|step| 10_f64.powf(NINES * f64::from(step) / f64::from(STEPS)));
        let points: Vec<_> = counts
            .map(|count| format!("{:.1} {:.1}", x(count), y(latency(count))))
            .collect();
        let (points, legend) = (points.join(" "), LEFT + 30.0 + 210.0 * index as f64);
        parts.push(format!(r#"<path d="M{legend} 20h35M{points}" fill="none" stroke="{colour}" stroke-width="2.5" stroke-dasharray="{dashes}"/>"#));
        parts.push(text(legend + 42.0, 25.0, "start", name));
    }
    parts.join("\n") + "\n</svg>\n"
}

fn text(x: f64, y: f64, anchor: &str, words: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{words}</text>"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_axes_span_the_lines() {
        let svg = draw(&[("one", |count: f64| count)]);
        for part in [
            "M70.0 350.0 ",
            " 720.0 50.0\"",
            ">10000<",
            ">99.9<",
            ">one<",
        ] {
            assert!(svg.contains(part), "{part} in {svg}");
        }
    }
}
