//! The tile of the first page for a cluster with a remote tier.

use std::sync::atomic::Ordering;

use maud::{Html, html};
use ottla_diagnosis::group_summary::to_i64;
use ottla_protocol::declared::ottla_status::TierStatus;
use ottla_tiering::Tier;

use super::figure::Figure;
use super::layout;
use super::reports::Reports;
use super::units::{bytes, counted};

/// This broker's part of the tier.
pub(super) fn status(tier: &Tier) -> Option<TierStatus> {
    let (status, counts) = (tier.status()?, tier.counters());
    let errors = [
        &counts.copy_errors,
        &counts.fetch_errors,
        &counts.delete_errors,
    ];
    let errors = errors.iter().map(|count| count.load(Ordering::Relaxed));
    Some(TierStatus {
        size: to_i64(status.bytes),
        upload_lag: to_i64(status.lag_bytes),
        cached: to_i64(tier.cache_usage().0),
        errors: to_i64(errors.sum::<u64>()),
    })
}

/// The tile, if a broker has a tier. `is_complete` says whether all leaders have reported.
pub(super) fn tile(reports: &Reports, is_complete: bool) -> Html {
    let tiers = reports.nodes().filter_map(|(_, node)| node.tier.as_ref());
    let tiers: Vec<_> = tiers.collect();
    if tiers.is_empty() {
        return html! {};
    }
    let sum = |part: fn(&TierStatus) -> i64| Figure {
        known: tiers.iter().map(|tier| part(tier) as f64).sum(),
        is_complete,
    };
    let errors = |errors: f64| counted(errors as u64, "error", "errors");
    let more = html! {
        figure {
            figcaption {
                span { (sum(|tier| tier.upload_lag).text(bytes)) " to upload" }
                span { (sum(|tier| tier.cached).text(bytes)) " cached" }
                span {
                    (sum(|tier| tier.errors).text(errors))
                    @if !is_complete && tiers.iter().all(|tier| tier.errors == 0) { " errors" }
                }
            }
        }
    };
    layout::tile("Remote tier", &sum(|tier| tier.size).text(bytes), &more)
}
