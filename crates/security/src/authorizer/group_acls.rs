//! Whether the ACLs for groups are in force. They are not while a node would ignore a denial for a group.
//!
//! Until then, no group allows anything. A client whose group has a denial is refused as a whole, because the controller
//! might carry out a request that is passed on for it.

use std::sync::atomic::Ordering;

use ottla_config::sasl::external_logins::GROUPS_CLAIM;
use ottla_metadata::group_acls::nodes_that_ignore_groups;
use ottla_metadata::image::MetadataImage;

use super::{Authorizer, StandardAuthorizer};
use crate::Principal;

/// Names the nodes that would ignore a denial.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "ACLs for groups are not in force, because {0} would ignore a denial: all nodes need this release of Ottla, and {GROUPS_CLAIM}"
)]
pub struct GroupsNotInForce(String);

impl Authorizer {
    /// `None` if the ACLs for groups are in force, or no ACLs are.
    pub fn groups_not_in_force(&self) -> Option<GroupsNotInForce> {
        let authorizer = self.0.as_ref()?;
        authorizer.groups_not_in_force(&authorizer.metadata.load())
    }

    /// Whether clients have logged in with tokens, but none had groups. Then the claim may be the wrong one.
    pub fn finds_no_groups(&self) -> bool {
        self.0.as_ref().is_some_and(|it| {
            it.has_missed_groups.load(Ordering::Relaxed)
                && !it.has_seen_groups.load(Ordering::Relaxed)
        })
    }

    /// This client has logged in with a token. Those of nodes and other super users need no groups.
    pub(crate) fn note_token_of(&self, principal: &Principal) {
        match &self.0 {
            Some(it) if principal.has_groups() => it.has_seen_groups.store(true, Ordering::Relaxed),
            Some(it) if !it.super_users.contains(principal.name()) => {
                it.has_missed_groups.store(true, Ordering::Relaxed)
            }
            _ => {}
        }
    }

    /// The client with those of its groups that count now. Fails if a denial for one of them would not hold.
    pub fn with_groups_in_force(
        &self,
        principal: &Principal,
    ) -> Result<Principal, GroupsNotInForce> {
        // Other clients with unknown groups are never refused, because nodes are among them.
        let is_affected = principal.has_groups() || principal.is_token_authenticated();
        let Some(authorizer) = self.0.as_ref().filter(|_| is_affected) else {
            return Ok(principal.clone());
        };
        let image = authorizer.metadata.load();
        let Some(reason) = authorizer.groups_not_in_force(&image) else {
            return Ok(principal.clone());
        };
        let mut names = principal.groups().chain(principal.denied_aliases());
        let is_denied = names.any(|group| image.acls.denies_group(group))
            || (image.acls.denies_groups()
                && authorizer.unknown_groups.has_all_denials(&image, principal));
        if is_denied && !authorizer.super_users.contains(principal.name()) {
            Err(reason)
        } else if principal.has_groups() {
            Ok(principal.with_denials_only())
        } else {
            Ok(principal.clone())
        }
    }
}

impl StandardAuthorizer {
    fn groups_not_in_force(&self, image: &MetadataImage) -> Option<GroupsNotInForce> {
        if self.is_single_node {
            return None;
        }
        nodes_that_ignore_groups(&image.cluster).map(GroupsNotInForce)
    }
}
