//! Closes the connections of removed users, changed passwords and revoked delegation tokens.
//!
//! The open connections are checked when credentials change, so that a request has nothing to look up.

use std::sync::{Arc, Mutex};

use ottla_metadata::image::{DelegationTokensImage, MetadataImage, ScramImage};
use ottla_node::connection_handle::{ConnectionHandle, Eviction};
use ottla_security::sasl::Revocable;
use ottla_storage::lock::lock;

/// The credentials after their last change. The metadata cache gets them later, so a login may still see older ones.
#[derive(Debug, Default)]
pub(super) struct Revocations(Mutex<Option<(ScramImage, DelegationTokensImage)>>);

impl Revocations {
    /// The client of `connection` has logged in. Its credential may have been revoked during the exchange.
    pub(super) fn logged_in(&self, connection: &ConnectionHandle, credential: Option<Revocable>) {
        *lock(&connection.credential) = credential;
        self.check(connection);
    }

    /// The credentials have changed to those of `image`. `open` lists the connections.
    pub(super) fn changed(
        &self,
        image: &MetadataImage,
        open: impl FnOnce() -> Vec<Arc<ConnectionHandle>>,
    ) {
        // This comes first: a connection that is not listed below then finds the change at its login.
        *lock(&self.0) = Some((image.scram.clone(), image.delegation_tokens.clone()));
        let count = open().iter().filter(|it| self.check(it)).count();
        if count > 0 {
            ottla_runtime::info!(
                count,
                "closing the connections whose password or delegation token is no longer valid"
            );
        }
    }

    /// Returns whether it has closed the connection.
    fn check(&self, connection: &ConnectionHandle) -> bool {
        let is_revoked = match (&*lock(&connection.credential), &*lock(&self.0)) {
            (Some(credential), Some((users, tokens))) => credential.is_revoked(users, tokens),
            _ => false,
        };
        if is_revoked {
            connection.evict(Eviction::Revoked);
        }
        is_revoked
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use ottla_config::SaslMechanism;
    use ottla_security::sasl::scram::credential;

    #[test]
    fn a_login_that_began_before_the_change_does_not_escape_it() {
        let [old, new] = ["old", "new"]
            .map(|it| credential::user_credential(SaslMechanism::ScramSha256, "a", it));
        let mut image = MetadataImage::default();
        image.replay(&new.clone().into()).unwrap();
        let revocations = Revocations::default();
        revocations.changed(&image, Vec::new);
        for (used, expected) in [(old, Some(Eviction::Revoked)), (new, None)] {
            let connection = ConnectionHandle::new(Instant::now());
            let credential = Revocable::Password {
                user: used.name,
                mechanism: used.mechanism,
                stored_key: used.stored_key,
            };
            revocations.logged_in(&connection, Some(credential));
            assert_eq!(connection.eviction(), expected);
        }
    }
}
