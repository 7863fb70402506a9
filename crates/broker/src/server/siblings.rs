//! Refuses to begin a cluster on a single node that is one of several. `config/siblings.rs` has the signs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use ottla_config::BrokerConfig;
use ottla_replication::cluster::JoinError;
use ottla_storage::fs::Fs;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use super::StartError;
use super::data_dirs::DataDirs;

/// How long the next sibling may take to appear. Compose starts its containers within moments of each other.
const SEARCH_LIMIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// Fails if the data directories are new, and the settings or DNS show other brokers.
pub(super) async fn check(fs: &Arc<dyn Fs>, config: &BrokerConfig) -> Result<(), StartError> {
    let hosts = config.similar_hosts();
    if config.refusal_to_begin_alone(&hosts).is_none() || !DataDirs::lock(fs, config)?.is_new() {
        return Ok(());
    }
    // Also if the settings alone refuse it, the node waits. DNS knows it meanwhile, so all siblings print the same voters.
    let own = config.own_host();
    let mut searches = FuturesUnordered::from_iter(hosts.iter().map(|it| appearance(own, it)));
    let mut found = Vec::new();
    while let Ok(Some(host)) = timeout(SEARCH_LIMIT, searches.next()).await {
        found.push(host);
    }
    let refusal = config.refusal_to_begin_alone(&found);
    refusal.map_or(Ok(()), |text| Err(JoinError::Config(text).into()))
}

/// Returns `other` once it has an address that `own` has not. A wildcard in DNS gives all names the same one.
async fn appearance(own: &str, other: &str) -> String {
    loop {
        let (own, found) = tokio::join!(addresses(own), addresses(other));
        if !own.is_empty() && found.iter().any(|address| !own.contains(address)) {
            return other.to_owned();
        }
        sleep(PAUSE).await;
    }
}

async fn addresses(host: &str) -> Vec<IpAddr> {
    let found = lookup_host((host, 0)).await.into_iter().flatten();
    found.map(|address| address.ip()).collect()
}
