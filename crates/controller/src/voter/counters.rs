//! What a voter counts for Kafka's metrics of the quorum.

use std::sync::atomic::{AtomicU64, Ordering};

use ottla_telemetry::histogram::Histogram;
use ottla_telemetry::{Name, Page};

/// Counts since the start.
#[derive(Debug, Default)]
pub struct VoterCounters {
    /// The times from losing an active controller to knowing the next one.
    pub elections: Histogram,
    requests: Messages,
    responses: Messages,
}

#[derive(Debug, Default)]
struct Messages {
    count: AtomicU64,
    bytes: AtomicU64,
}

impl Messages {
    fn add(&self, len: usize) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(len as u64, Ordering::Relaxed);
    }
}

impl VoterCounters {
    /// Count a request to another voter.
    pub fn sent(&self, len: usize) {
        self.requests.add(len);
    }

    /// Count the response to one.
    pub fn received(&self, len: usize) {
        self.responses.add(len);
    }

    /// Write the series of the connections to the other voters.
    pub fn write_channel(&self, page: &mut Page) {
        for (name, counter) in [
            (Name::RaftRequests, &self.requests.count),
            (Name::RaftOutgoingBytes, &self.requests.bytes),
            (Name::RaftResponses, &self.responses.count),
            (Name::RaftIncomingBytes, &self.responses.bytes),
        ] {
            page.integer(name, &[], counter.load(Ordering::Relaxed));
        }
    }
}
