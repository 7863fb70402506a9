//! Sums over a cluster, of which parts may be unknown.

use maud::{Html, html};
use ottla_protocol::declared::ottla_status::TrafficStatus;

use super::curve;
use super::layout::tile;
use super::units::{bytes_per_second, signed};

/// The word for what could not be found out.
pub(super) const UNKNOWN: &str = "unknown";

/// A sum of parts that are not negative.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Figure {
    /// The sum of the parts that are known.
    pub(super) known: f64,
    /// Whether all are.
    pub(super) is_complete: bool,
}

impl Figure {
    /// The sum of these parts.
    pub(super) fn sum(parts: impl Iterator<Item = Self>) -> Self {
        let nothing = Self {
            known: 0.0,
            is_complete: true,
        };
        parts.fold(nothing, |sum, part| Self {
            known: sum.known + part.known,
            is_complete: sum.is_complete && part.is_complete,
        })
    }

    /// A number of a report, where a negative one is unknown.
    pub(super) fn from_number(number: i64) -> Self {
        Self {
            known: number.max(0) as f64,
            is_complete: number >= 0,
        }
    }

    /// In words, with the unit that `format` adds.
    pub(super) fn text(self, format: fn(f64) -> String) -> String {
        match self.is_complete {
            true => format(self.known),
            false if self.known > 0.0 => format!("at\u{a0}least {}", format(self.known)),
            false => UNKNOWN.to_owned(),
        }
    }
}

/// An offset or a count of a report, where a negative one is unknown.
pub(super) fn number(number: i64) -> String {
    match number {
        ..0 => UNKNOWN.to_owned(),
        number => signed(number),
    }
}

/// The traffic of several nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Traffic {
    /// That of the nodes that have told it.
    pub(super) known: TrafficStatus,
    /// Whether all have.
    pub(super) is_complete: bool,
}

impl Traffic {
    /// Add the traffic of a node.
    pub(super) fn add(&mut self, part: &TrafficStatus) {
        let sum = &mut self.known;
        sum.records_in += part.records_in;
        sum.bytes_in += part.bytes_in;
        sum.bytes_out += part.bytes_out;
        sum.lately += part.lately;
        add_curve(&mut sum.curve_in, &part.curve_in);
        add_curve(&mut sum.curve_out, &part.curve_out);
    }

    /// One of the rates.
    pub(super) fn rate(&self, rate: fn(&TrafficStatus) -> f64) -> Figure {
        Figure {
            known: rate(&self.known),
            is_complete: self.is_complete,
        }
    }

    /// The tiles for bytes in and out.
    pub(super) fn tiles(&self) -> Html {
        let one = |title, rate: Figure, values| {
            let curve = html! {
                @if rate.is_complete || rate.known > 0.0 { (curve::large(values, title, bytes_per_second)) }
            };
            tile(title, &rate.text(bytes_per_second), &curve)
        };
        html! {
            (one("In", self.rate(|it| it.bytes_in), &self.known.curve_in))
            (one("Out", self.rate(|it| it.bytes_out), &self.known.curve_out))
        }
    }
}

/// Both curves end now. That of a node which has started later is shorter.
fn add_curve(sum: &mut Vec<f64>, part: &[f64]) {
    let missing = part.len().saturating_sub(sum.len());
    sum.splice(0..0, std::iter::repeat_n(0.0, missing));
    for (sum, value) in sum.iter_mut().rev().zip(part.iter().rev()) {
        *sum += value;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_unknown_is_never_zero() {
        let text = |parts: &[i64]| {
            let sum = Figure::sum(parts.iter().copied().map(Figure::from_number));
            sum.text(|sum| sum.to_string()).replace('\u{a0}', " ")
        };
        assert_eq!(text(&[]), "0");
        assert_eq!(text(&[2, 0, 3]), "5");
        assert_eq!(text(&[2, -1]), "at least 2");
        assert_eq!(text(&[0, -1]), "unknown");
    }

    #[test]
    fn curves_are_added_from_their_ends() {
        let mut sum = vec![1.0];
        add_curve(&mut sum, &[10.0, 20.0, 30.0]);
        add_curve(&mut sum, &[100.0, 200.0]);
        assert_eq!(sum, [10.0, 120.0, 231.0]);
    }
}
