//! Lists of broker ids in the text of a problem.

/// Number of ids that a list names.
const NAMED: usize = 10;

/// Numbers separated by commas; of many, the first ones.
pub fn listed(numbers: &[i32]) -> String {
    let named: Vec<_> = numbers.iter().take(NAMED).map(i32::to_string).collect();
    ottla_text::with_rest(named.join(","), numbers.len().saturating_sub(NAMED))
}

/// As in `broker 1` and `brokers 1,2`.
pub fn named_brokers(ids: &[i32]) -> String {
    let noun = if ids.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {}", listed(ids))
}
