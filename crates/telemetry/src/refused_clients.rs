//! Connections that the broker closed because of what their client did or did not do.

use std::collections::BTreeMap;
use std::sync::Mutex;

use ottla_storage::lock::lock;

use super::catalogue::Name;
use super::client_software::{MAX_SERIES, OTHER};
use super::page::Page;

/// Clients of one listener, by reason and by library with version.
#[derive(Debug, Default)]
pub struct RefusedClients(Mutex<BTreeMap<(&'static str, String), u64>>);

impl RefusedClients {
    /// Count a client. `software` is unknown if it did not send a valid ApiVersions request.
    pub fn count(&self, reason: &'static str, software: Option<&str>) {
        let mut counts = lock(&self.0);
        let mut series = (reason, software.unwrap_or("unknown").to_owned());
        if counts.len() >= MAX_SERIES && !counts.contains_key(&series) {
            series.1 = OTHER.to_owned();
        }
        *counts.entry(series).or_default() += 1;
    }

    /// How many clients were refused since the broker started, by reason and library with version.
    pub fn counts(&self) -> Vec<(&'static str, String, u64)> {
        let counts = lock(&self.0);
        let counts = counts.iter();
        counts
            .map(|((reason, software), count)| (*reason, software.clone(), *count))
            .collect()
    }

    pub(super) fn collect(&self, listener: &str, page: &mut Page) {
        for ((reason, software), count) in &*lock(&self.0) {
            page.integer(Name::ClientsRefused, &[listener, reason, software], *count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    #[test]
    fn clients_cannot_make_series_without_end() {
        let refused = RefusedClients::default();
        refused.count("authentication", None);
        for version in 0..MAX_SERIES + 7 {
            refused.count("unsupported_version", Some(&format!("a {version}")));
        }
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        refused.collect("L", &mut page);
        let text = page.finish();
        for series in [
            "{listener=\"L\",reason=\"authentication\",software=\"unknown\"} 1",
            "{listener=\"L\",reason=\"unsupported_version\",software=\"a 3\"} 1",
            "{listener=\"L\",reason=\"unsupported_version\",software=\"__other__\"} 8",
        ] {
            assert!(text.contains(series), "{series}\n{text}");
        }
    }
}
