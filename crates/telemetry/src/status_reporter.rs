//! Passes the OttlaStatus requests of other brokers to the status pages, which are in a higher layer than the handlers.

use std::sync::{Arc, OnceLock};

use ottla_protocol::declared::ottla_status::{OttlaStatusRequest, OttlaStatusResponse};
use ottla_runtime::computation::spawn;
use tokio::sync::Semaphore;

/// Maximum number of reports that are made at the same time. Further requests wait.
const MAX_REPORTS: usize = 2;

/// Makes a report; `None` if the broker is stopping. May block.
type MakeReport = Arc<dyn Fn(&OttlaStatusRequest) -> Option<OttlaStatusResponse> + Send + Sync>;

/// Makes reports on blocking threads.
pub struct StatusReporter {
    make: OnceLock<MakeReport>,
    turns: Arc<Semaphore>,
}

impl Default for StatusReporter {
    fn default() -> Self {
        Self {
            make: OnceLock::new(),
            turns: Arc::new(Semaphore::new(MAX_REPORTS)),
        }
    }
}

impl StatusReporter {
    /// Only the first call has an effect.
    pub fn set(&self, make: MakeReport) {
        let _ = self.make.set(make);
    }

    /// `None` while the broker starts or stops.
    pub async fn report(&self, request: OttlaStatusRequest) -> Option<OttlaStatusResponse> {
        let make = Arc::clone(self.make.get()?);
        self.in_turn(move || make(&request)).await?
    }

    /// Runs `work` as one of the reports. `None` if the broker stops.
    pub async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        let report = spawn::blocking(move || {
            // Held until the report is complete, even if the other broker has disconnected.
            let _turn = turn;
            work()
        });
        report.await.ok()
    }
}
