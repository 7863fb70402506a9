//! Clients whose groups are unknown, because they have no token with the claim. Each may be in a group that is denied.
//!
//! The denials of all groups apply to a delegation token, whose owner may have any login. For other such clients the
//! operator chooses. By default no denial for a group applies to them, and the status reports when they pass one.

use std::sync::{Arc, Mutex};

use super::{Authorizer, Operation, Resource, Subject};
use crate::clock::{Clock, SystemClock};
use crate::config::BrokerConfig;
use crate::config::sasl::external_logins::UnknownGroups;
use crate::lock::lock;
use crate::metadata::group_acls::any_broker_reads_groups;
use crate::metadata::image::MetadataImage;
use crate::metadata::image::acls::AclsVersion;
use crate::security::Principal;
use crate::security::principal::ALL_DENIALS;
use crate::telemetry::log::Repeats;

static PASSED: Repeats = Repeats::new(60_000);

#[derive(Default)]
pub(super) struct UnknownGroupsPolicy {
    chosen: UnknownGroups,
    has_groups_claim: bool,
    /// The resource types with a denial that such a client has passed, and their ACLs at that time. A time limit would
    /// not do, because a fetch session is authorized again only after a change of the ACLs.
    passed: Mutex<Vec<(i8, AclsVersion)>>,
}

impl UnknownGroupsPolicy {
    pub(super) fn of_node(config: &BrokerConfig) -> Self {
        Self {
            chosen: config.unknown_groups(),
            has_groups_claim: config.has_groups_claim(),
            passed: Mutex::default(),
        }
    }

    /// Whether the denials of all groups apply to `principal`.
    pub(super) fn has_all_denials(&self, image: &MetadataImage, principal: &Principal) -> bool {
        if principal.group_lines().is_some() {
            return principal.has_all_denials();
        }
        self.chosen == UnknownGroups::Deny
            || (principal.is_token_authenticated() && self.cluster_has_groups(image))
    }

    /// If not, ACLs for groups mean nothing, as in Apache Kafka.
    fn cluster_has_groups(&self, image: &MetadataImage) -> bool {
        self.has_groups_claim || any_broker_reads_groups(&image.cluster)
    }

    /// The ACLs have allowed this to a client that is no super user.
    pub(super) fn note_allowed(
        &self,
        image: &MetadataImage,
        subject: Subject<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) {
        let acls = &image.acls;
        let is_watched = acls.denies_groups()
            && subject.principal.group_lines().is_none()
            && self.chosen == UnknownGroups::Warn;
        if !is_watched {
            return;
        }
        let resource_type = resource.resource_type() as i8;
        let host = subject.host.to_canonical();
        let mut denied = 0;
        acls.for_each_match_of_denied_groups(resource_type, resource.name(), host, |_, found| {
            denied |= found.denied;
        });
        if denied & operation.exact_or_all() == 0 {
            return;
        }
        {
            let mut passed = lock(&self.passed);
            passed.retain(|(other, _)| *other != resource_type);
            passed.push((resource_type, acls.version(resource_type)));
        }
        if let Some(suppressed) = PASSED.pass(SystemClock.now()) {
            ottla_runtime::warn!(
                user = ?subject.principal.name(),
                %operation,
                resource = ?resource.name(),
                suppressed,
                "a client whose groups are unknown has passed an ACL that denies a group"
            );
        }
    }
}

impl Authorizer {
    /// Whether a client with unknown groups has passed one of the current denials for groups.
    #[doc(hidden)]
    pub fn unknown_groups_pass_denials(&self) -> bool {
        self.0.as_ref().is_some_and(|authorizer| {
            let image = authorizer.metadata.load();
            let passed = lock(&authorizer.unknown_groups.passed);
            (passed.iter()).any(|(kind, version)| image.acls.version(*kind) == *version)
        })
    }

    /// The groups in the envelope of a forwarded request. The broker decides about unknown groups, because a controller
    /// need not have its settings. The controller takes `None` for no groups.
    #[doc(hidden)]
    pub fn groups_to_forward(&self, principal: &Principal) -> Option<Arc<str>> {
        if let Some(lines) = principal.group_lines() {
            return (!lines.is_empty()).then(|| Arc::clone(lines));
        }
        let authorizer = self.0.as_ref()?;
        let image = authorizer.metadata.load();
        let has_all_denials = authorizer.unknown_groups.has_all_denials(&image, principal);
        has_all_denials.then(|| ALL_DENIALS.into())
    }
}
