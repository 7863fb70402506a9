//! Connects the pages of a started broker to the HTTP listener.

use std::sync::Arc;

use ottla_client::Brokers;
use ottla_node::broker::Broker;
use ottla_security::sasl::oauthbearer::SigningKeys;

use crate::console::Console;
use crate::listener::Site;
use crate::status_page::Pages;

impl Site {
    /// Serve these pages, and the console if it is on.
    pub fn mount(
        &self,
        pages: Arc<Pages>,
        broker: &Broker,
        others: Option<Arc<Brokers>>,
        signing_keys: &SigningKeys,
    ) {
        Console::start(broker, &pages, others, signing_keys, self);
        let _ = self.pages.set(pages);
    }
}
