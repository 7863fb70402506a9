//! The shares of delegation tokens in the limit on the metadata.
//!
//! Every user that can log in may make tokens, without any ACL. So all tokens together may take only an eighth of the limit,
//! and those that one user has requested only an eighth of that.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_config::SecuritySettings;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::{DelegationTokenRecord, MetadataRecord};
use ottla_telemetry::LimitUsage;
use ottla_telemetry::memory_limit::{Claimant, LimitReached, MemoryLimit};

use super::token_bytes;

/// The memory of the tokens, for each user that has requested some.
#[derive(Debug)]
pub(super) struct TokenShares {
    of_all: Arc<MemoryLimit>,
    of_one: Arc<MemoryLimit>,
    counted: Counted,
}

#[derive(Debug, Default)]
struct Counted {
    tokens: usize,
    bytes: usize,
    by_requester: HashMap<String, usize>,
}

impl Counted {
    fn add(&mut self, token: &DelegationTokenRecord) {
        self.tokens += 1;
        self.bytes += token_bytes(token);
        *self
            .by_requester
            .entry(token.requester.clone())
            .or_default() += token_bytes(token);
    }

    fn remove(&mut self, token: &DelegationTokenRecord) {
        self.tokens = self.tokens.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(token_bytes(token));
        if let Some(bytes) = self.by_requester.get_mut(&token.requester) {
            *bytes = bytes.saturating_sub(token_bytes(token));
            if *bytes == 0 {
                self.by_requester.remove(&token.requester);
            }
        }
    }
}

impl TokenShares {
    /// The shares of a limit of `bytes`.
    pub(super) fn new(bytes: i64) -> Self {
        let (of_all, of_one) = (
            "an eighth of ottla.metadata.memory.bytes",
            "a 64th of ottla.metadata.memory.bytes",
        );
        Self {
            of_all: MemoryLimit::new(None, "delegation tokens", of_all, bytes / 8),
            of_one: MemoryLimit::new(None, "delegation tokens of this user", of_one, bytes / 64),
            counted: Counted::default(),
        }
    }

    /// Check that there is room for the token that `records` add to `image`, if they add one.
    pub(super) fn check(
        &mut self,
        image: &MetadataImage,
        records: &[MetadataRecord],
    ) -> Result<(), LimitReached> {
        let Some(token) = records.iter().find_map(|record| new_token(image, record)) else {
            return Ok(());
        };
        self.catch_up(image);
        let of_requester = self.counted.by_requester.get(&token.requester).copied();
        for (limit, used) in [
            (&self.of_one, of_requester.unwrap_or(0)),
            (&self.of_all, self.counted.bytes),
        ] {
            let mut memory = limit.reservation();
            memory.set(used);
            memory.grow(token_bytes(token), Claimant::Existing, &token.requester)?;
        }
        Ok(())
    }

    /// Count the tokens that `records` add to `image`, and those that they remove.
    pub(super) fn note(&mut self, image: &MetadataImage, records: &[MetadataRecord]) {
        let is_of_token = |record: &MetadataRecord| {
            matches!(
                record,
                MetadataRecord::DelegationToken(_) | MetadataRecord::RemoveDelegationToken(_)
            )
        };
        if !records.iter().any(is_of_token) {
            return;
        }
        self.catch_up(image);
        for record in records {
            if let Some(token) = new_token(image, record) {
                self.counted.add(token);
            } else if let MetadataRecord::RemoveDelegationToken(removal) = record
                && let Some(token) = image.delegation_tokens.get(&removal.token_id)
            {
                self.counted.remove(token.record());
            }
        }
    }

    /// The use of the share of all tokens, and of that of the user with the most. Super users have no share.
    pub(super) fn usage(
        &mut self,
        image: &MetadataImage,
        security: &SecuritySettings,
    ) -> [LimitUsage; 2] {
        self.catch_up(image);
        let is_super_user = |principal: &str| {
            principal
                .strip_prefix("User:")
                .is_some_and(|it| security.has_super_user(it))
        };
        let users = self
            .counted
            .by_requester
            .iter()
            .filter(|(user, _)| !is_super_user(user));
        let most = users.map(|(_, bytes)| *bytes).max().unwrap_or(0);
        [(self.counted.bytes, &self.of_all), (most, &self.of_one)].map(|(used, limit)| LimitUsage {
            used,
            capacity: limit.max(),
        })
    }

    /// Count all tokens again if `image` has others than those that were noted: after a start, or a round that failed.
    fn catch_up(&mut self, image: &MetadataImage) {
        if self.counted.tokens != image.delegation_tokens.count() {
            self.counted = Counted::default();
            for token in image.delegation_tokens.iter() {
                self.counted.add(token.record());
            }
        }
    }
}

/// The token that `record` creates. A renewal has the same kind of record.
fn new_token<'a>(
    image: &MetadataImage,
    record: &'a MetadataRecord,
) -> Option<&'a DelegationTokenRecord> {
    match record {
        MetadataRecord::DelegationToken(token)
            if image.delegation_tokens.get(&token.token_id).is_none() =>
        {
            Some(token)
        }
        _ => None,
    }
}
