//! The series in `stock.txt`, looked up in a page of metrics.

use std::collections::BTreeMap;

const SELECTORS: &str = include_str!("stock.txt");

/// Splits a series into name and labels. Label values must not contain braces or commas.
fn parts(series: &str) -> (&str, Vec<&str>) {
    let (name, labels) = series.split_once('{').unwrap_or((series, ""));
    let labels = labels.trim_end_matches('}').split(',');
    (name, labels.filter(|label| !label.is_empty()).collect())
}

/// The selectors without a matching series in `page`.
pub(crate) fn missing(page: &str) -> Vec<&'static str> {
    let mut exported: BTreeMap<&str, Vec<BTreeMap<&str, &str>>> = BTreeMap::new();
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        let Some((series, _)) = line.rsplit_once(' ') else {
            continue;
        };
        let (name, labels) = parts(series);
        let labels = labels.iter().filter_map(|label| label.split_once('='));
        exported.entry(name).or_default().push(labels.collect());
    }
    let is_exported = |selector: &&str| {
        let (name, conditions) = parts(selector);
        let matches = |labels: &BTreeMap<&str, &str>, condition: &str| {
            if let Some((label, value)) = condition.split_once("!=") {
                return labels.get(label).unwrap_or(&"\"\"") != &value;
            }
            let (label, value) = condition.split_once('=').unwrap();
            labels.get(label).unwrap_or(&"\"\"") == &value
        };
        exported.get(name).is_some_and(|series| {
            series
                .iter()
                .any(|labels| conditions.iter().all(|one| matches(labels, one)))
        })
    };
    let selectors = SELECTORS.lines().filter(|line| !line.starts_with('#'));
    selectors
        .filter(|selector| !is_exported(selector))
        .collect()
}
