//! Open connections by client library and version (KIP-511).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_storage::lock::lock;

use super::catalogue::Name;
use super::page::Page;

/// Maximum number of different libraries and versions per listener. Clients choose these names, so any further ones are
/// combined.
pub(super) const MAX_SERIES: usize = 100;
/// Maximum length of a name and a version together, bytes. Longer ones are combined as well.
const MAX_LEN: usize = 512;
pub(super) const OTHER: &str = "__other__";

/// Name and version of a client library.
type Software = (Arc<str>, Arc<str>);

/// Open connections of one listener whose client has sent its library and version.
#[derive(Debug, Default)]
pub struct ClientSoftware(Mutex<BTreeMap<Software, u64>>);

/// Counts as an open connection until it is dropped.
#[derive(Debug)]
pub struct NamedConnection {
    counts: Arc<ClientSoftware>,
    software: Software,
}

impl ClientSoftware {
    /// Counts a connection after the client has sent its library and version.
    pub fn named(self: &Arc<Self>, name: &str, version: &str) -> NamedConnection {
        let mut counts = self.lock();
        let mut software: Software = (name.into(), version.into());
        let is_full = counts.len() >= MAX_SERIES && !counts.contains_key(&software);
        if is_full || name.len() + version.len() > MAX_LEN {
            software = (OTHER.into(), OTHER.into());
        }
        *counts.entry(software.clone()).or_default() += 1;
        NamedConnection {
            counts: Arc::clone(self),
            software,
        }
    }

    pub(super) fn collect(&self, listener: &str, processor: &str, page: &mut Page) {
        for ((name, version), count) in &*self.lock() {
            let labels = [name, version, listener, processor];
            page.integer(Name::ConnectionsSoftware, &labels, *count);
            page.integer(Name::ConnectionsSoftwareSnake, &labels, *count);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Software, u64>> {
        lock(&self.0)
    }
}

impl Drop for NamedConnection {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        if let Some(count) = counts.get_mut(&self.software) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.software);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    fn render(software: &ClientSoftware) -> String {
        let mut page = Page::new(Duration::ZERO, Timestamp(0), true);
        software.collect("L", "0", &mut page);
        page.finish()
    }

    #[test]
    fn open_connections_are_counted_by_library() {
        let software = Arc::new(ClientSoftware::default());
        let first = software.named("a-java", "4.1");
        let second = software.named("a-java", "4.1");
        let text = render(&software);
        for series in [
            "socket_server_metrics_connections_software{clientSoftwareName=\"a-java\",clientSoftwareVersion=\"4.1\",listener=\"L\",networkProcessor=\"0\"} 2",
            "socketservermetrics_connections{client_software_name=\"a-java\",client_software_version=\"4.1\",listener=\"L\",network_processor=\"0\"} 2",
        ] {
            assert!(text.contains(series), "{series}\n{text}");
        }
        drop((first, second));
        assert_eq!(render(&software), "");
    }

    #[test]
    fn names_beyond_the_limit_are_combined() {
        let software = Arc::new(ClientSoftware::default());
        let open: Vec<_> = (0..MAX_SERIES + 7)
            .map(|version| software.named("a", &version.to_string()))
            .collect();
        assert!(render(&software).contains(
            "clientSoftwareVersion=\"__other__\",listener=\"L\",networkProcessor=\"0\"} 7"
        ));
        assert_eq!(software.lock().len(), MAX_SERIES + 1);
        drop(open);
        let long = software.named(&"a".repeat(MAX_LEN), "1");
        assert_eq!(&*long.software.0, OTHER);
        drop(long);
        assert!(software.lock().is_empty());
    }
}
