//! Measures the metadata and the producers of a broker for its budget of memory (`config/state_budget.rs`). The other kinds of
//! state count themselves.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use ottla_config::state_budget::StateKind;
use ottla_controller::size_limit;
use ottla_metadata::image::MetadataImage;
use ottla_storage::lock::lock;

use super::scheduler;
use crate::broker::Broker;
use crate::broker::producer_limit::{PRODUCER_BYTES, count_producers};

const PERIOD: Duration = Duration::from_secs(2);
/// After a measurement of the metadata, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 200;

/// The image that was measured last, and when the next one may be.
#[derive(Default)]
struct Measured {
    image: Weak<MetadataImage>,
    next: Duration,
}

/// Starts the job if the broker has a budget.
pub(super) fn start(broker: &Arc<Broker>) {
    let share = |kind| broker.config().budget_share(kind);
    let shares = share(StateKind::Metadata).zip(share(StateKind::ProducerIds));
    let Some((of_metadata, of_producers)) = shares else {
        return;
    };
    let (shutdown, broker) = (broker.shutdown(), Arc::clone(broker));
    let measured = Mutex::new(Measured::default());
    let measure = move || {
        let (image, now) = (broker.metadata().cache.image(), broker.clock().monotonic());
        let mut last = lock(&measured);
        if now >= last.next && last.image.as_ptr() != Arc::as_ptr(&image) {
            of_metadata.set(size_limit::bytes_on(broker.config().node_id(), &image));
            last.image = Arc::downgrade(&image);
            last.next = now + broker.clock().monotonic().saturating_sub(now) * PAUSE_FACTOR;
        }
        of_producers.set(count_producers(broker.partitions()) * PRODUCER_BYTES);
        broker.parts().producer_limit.follow_budget();
    };
    scheduler::every("memory budget", PERIOD, shutdown, measure);
}
