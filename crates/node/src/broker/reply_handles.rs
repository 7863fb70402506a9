//! What a response needs of the broker after it has waited for a commit.
//!
//! To clone these handles for each Produce request would change reference counts that all cores share. So each stripe has a
//! copy, with a count of its own.

use std::sync::{Arc, OnceLock};

use ottla_metadata::service::MetadataService;
use ottla_telemetry::Telemetry;
use ottla_telemetry::striped::Striped;

use crate::client_usage::ClientUsage;

pub struct ReplyHandles {
    pub metadata: MetadataService,
    pub telemetry: Arc<Telemetry>,
    pub usage: Arc<ClientUsage>,
}

pub(crate) type StripedHandles = Box<Striped<OnceLock<Arc<ReplyHandles>>>>;

impl super::Broker {
    pub fn reply_handles(&self) -> Arc<ReplyHandles> {
        let handles = self.parts().reply_handles.local().get_or_init(|| {
            Arc::new(ReplyHandles {
                metadata: self.metadata.clone(),
                telemetry: Arc::clone(&self.telemetry),
                usage: Arc::clone(&self.usage),
            })
        });
        Arc::clone(handles)
    }
}
