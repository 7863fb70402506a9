//! Refuses to begin a cluster on a single node that is one of several. `config/siblings.rs` has the signs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::fs::Fs;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use super::StartError;
use super::data_dirs::DataDirs;
use crate::cluster::JoinError;
use crate::config::BrokerConfig;

/// How long a sibling may take to appear. Compose starts its containers within moments of each other.
const SEARCH_LIMIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// Fails if the data directories are new, and the settings or DNS show other brokers.
pub(super) async fn check(fs: &Arc<dyn Fs>, config: &BrokerConfig) -> Result<(), StartError> {
    let (mut refusal, hosts) = (config.refusal_to_begin_alone(), config.own_and_first_host());
    if refusal.is_none() && hosts.is_none() || !DataDirs::lock(fs, config)?.is_new() {
        return Ok(());
    }
    if let (None, Some((own, first))) = (&refusal, &hosts)
        && timeout(SEARCH_LIMIT, appearance(own, first)).await.is_ok()
    {
        refusal = config.refusal_beside(first);
    }
    refusal.map_or(Ok(()), |text| Err(JoinError::Config(text).into()))
}

/// Resolves once `other` has an address that `own` has not. A wildcard in DNS gives all names the same one.
async fn appearance(own: &str, other: &str) {
    loop {
        let (own, other) = tokio::join!(addresses(own), addresses(other));
        if !own.is_empty() && other.iter().any(|address| !own.contains(address)) {
            return;
        }
        sleep(PAUSE).await;
    }
}

async fn addresses(host: &str) -> Vec<IpAddr> {
    let found = lookup_host((host, 0)).await.into_iter().flatten();
    found.map(|address| address.ip()).collect()
}
