//! The tile of the first page for a broker with a remote tier.

use std::sync::atomic::Ordering;

use ottla_tiering::Tier;

use super::html::Html;
use super::units::{bytes, counted};

/// What the tile shows.
#[derive(Clone, Copy, Debug)]
pub(super) struct RemoteTier {
    size: u64,
    upload_lag: u64,
    cached: u64,
    /// Failed copies, reads and deletions since the start.
    errors: u64,
}

impl RemoteTier {
    pub(super) fn of(tier: &Tier) -> Option<Self> {
        let (status, counts) = (tier.status()?, tier.counters());
        let errors = [
            &counts.copy_errors,
            &counts.fetch_errors,
            &counts.delete_errors,
        ];
        Some(Self {
            size: status.bytes,
            upload_lag: status.lag_bytes,
            cached: tier.cache_usage().0,
            errors: errors
                .iter()
                .map(|count| count.load(Ordering::Relaxed))
                .sum(),
        })
    }

    pub(super) fn tile(&self, html: &mut Html) {
        html.markup("<div><h2>Remote tier</h2><strong>")
            .text(bytes(self.size as f64))
            .markup("</strong><figure><figcaption><span>")
            .text(bytes(self.upload_lag as f64))
            .markup(" to upload</span><span>")
            .text(bytes(self.cached as f64))
            .markup(" cached</span><span>")
            .text(counted(self.errors, "error", "errors"))
            .markup("</span></figcaption></figure></div>");
    }
}
