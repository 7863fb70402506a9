//! The events of users, ACLs, quotas and delegation tokens. None has a credential.

use ottla_telemetry::events::words::quoted;
use ottla_telemetry::events::{Action, NewEvent};

use super::{Decided, changed};
use crate::image::ClientQuotaEntity;
use crate::image::acls::{DENY, PREFIXED};
use crate::record::{AccessControlEntryRecord, ClientQuotaRecord, MetadataRecord};

/// The names of Kafka's `ResourceType` by code.
#[rustfmt::skip]
const RESOURCES: [&str; 8] = ["", "", "topic", "group", "cluster", "transactional id", "delegation token", "user"];
/// The names of Kafka's `AclOperation` by code.
#[rustfmt::skip]
const OPERATIONS: [&str; 16] = [
    "", "", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction", "DescribeConfigs",
    "AlterConfigs", "IdempotentWrite", "CreateTokens", "DescribeTokens", "TwoPhaseCommit",
];
/// The names of Kafka's `ScramMechanism` by code.
const MECHANISMS: [&str; 3] = ["", "SCRAM-SHA-256", "SCRAM-SHA-512"];

impl Decided<'_> {
    /// The event of a record of one of these kinds.
    pub(super) fn access(&self, record: &MetadataRecord) -> Option<NewEvent> {
        let password = |verb, mechanism, user: &str| {
            let (mechanism, user) = (name_of(&MECHANISMS, mechanism), quoted(user));
            let text = format!("{verb} the {mechanism} password of user {user}");
            NewEvent::new(Action::UserChanged, &text)
        };
        let token = |verb, id: &str, owner: &str| {
            let text = format!(
                "{verb} the delegation token {} of {}",
                quoted(id),
                quoted(owner)
            );
            NewEvent::new(Action::TokenChanged, &text)
        };
        Some(match record {
            MetadataRecord::UserScramCredential(it) => {
                match self.before.scram.get(it.mechanism, &it.name) {
                    Some(_) => password("changed", it.mechanism, &it.name),
                    None => password("added", it.mechanism, &it.name),
                }
            }
            MetadataRecord::RemoveUserScramCredential(it) => {
                password("removed", it.mechanism, &it.name)
            }
            MetadataRecord::AccessControlEntry(it) => acl(true, it),
            MetadataRecord::RemoveAccessControlEntry(it) => {
                acl(false, self.before.acls.get(it.id)?)
            }
            MetadataRecord::ClientQuota(it) => self.quota(it)?,
            MetadataRecord::DelegationToken(it) => {
                match self.before.delegation_tokens.get(&it.token_id) {
                    Some(_) => token("changed the expiry of", &it.token_id, &it.owner),
                    None => token("created", &it.token_id, &it.owner),
                }
            }
            MetadataRecord::RemoveDelegationToken(it) => {
                let removed = self.before.delegation_tokens.get(&it.token_id)?;
                token("removed", &it.token_id, &removed.record().owner)
            }
            _ => return None,
        })
    }

    fn quota(&self, record: &ClientQuotaRecord) -> Option<NewEvent> {
        let parts = record.entity.iter();
        let entity =
            ClientQuotaEntity::new(parts.map(|it| (&*it.entity_type, it.entity_name.as_deref())));
        let [before, after] = [self.before, self.after].map(|image| {
            let quotas = image.client_quotas.get(&entity)?;
            quotas.get(&record.key).map(f64::to_string)
        });
        let parts = entity.parts().map(|(kind, name)| match name {
            Some(name) => format!("{kind} {}", quoted(name)),
            None => format!("any {kind}"),
        });
        let whose = parts.collect::<Vec<_>>().join(" with ");
        let what = format!("the quota {} of {whose}", quoted(&record.key));
        (before != after).then(|| {
            changed(
                Action::QuotaChanged,
                &what,
                before.as_deref(),
                after.as_deref(),
            )
        })
    }
}

/// The values of the event are the permission before and after.
fn acl(is_added: bool, acl: &AccessControlEntryRecord) -> NewEvent {
    let verb = if is_added { "added" } else { "removed" };
    let permission = Some(if acl.permission_type == DENY {
        "deny"
    } else {
        "allow"
    });
    let text = format!(
        "{verb} the ACL that {} {} from host {} to {} the {} {}{}",
        if acl.permission_type == DENY {
            "forbids"
        } else {
            "allows"
        },
        quoted(&acl.principal),
        quoted(&acl.host),
        name_of(&OPERATIONS, acl.operation),
        name_of(&RESOURCES, acl.resource_type),
        if acl.pattern_type == PREFIXED {
            "prefix "
        } else {
            ""
        },
        quoted(&acl.resource_name),
    );
    NewEvent::new(Action::AclChanged, &text).values(
        permission.filter(|_| !is_added),
        permission.filter(|_| is_added),
    )
}

fn name_of(names: &[&'static str], code: i8) -> &'static str {
    let name = usize::try_from(code).ok().and_then(|code| names.get(code));
    name.copied().unwrap_or_default()
}
