//! Authorization, principals and delegation tokens.

use std::collections::BTreeSet;

use super::key::config_keys;
use super::value::Password;

config_keys! {
    /// Authorization, principals and delegation tokens.
    pub struct SecuritySettings, keys KEYS {
        /// Java class that authorizes requests. If the value is empty, every client has full access.
        authorizer_class_name: String, "authorizer.class.name" = "", ReadOnly, Any, BuiltIn("org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        /// Semicolon-separated principals with full access, as `User:name`. Requires authorizer.class.name.
        super_users: Option<String>, "super.users" = null, ReadOnly, Principals, Applied;
        /// Whether every client may access a resource that has no ACLs.
        allow_everyone_if_no_acl_found: bool, "allow.everyone.if.no.acl.found" = false, ReadOnly, Any, Applied;
        /// Secret key with which the broker signs delegation tokens. If this key is not set, delegation tokens are
        /// disabled. If you change the secret, existing tokens no longer work.
        delegation_token_secret_key: Option<Password>, "delegation.token.secret.key" = null, ReadOnly, Any, Applied;
        /// Interval between checks for expired delegation tokens, in ms.
        delegation_token_expiry_check_interval_ms: i64, "delegation.token.expiry.check.interval.ms" = 3600000, ReadOnly, AtLeast(1), Applied;
        /// Lifetime of a delegation token unless it is renewed, in ms.
        delegation_token_expiry_time_ms: i64, "delegation.token.expiry.time.ms" = 86400000, ReadOnly, AtLeast(1), Applied;
        /// Maximum lifetime of a delegation token, in ms.
        delegation_token_max_lifetime_ms: i64, "delegation.token.max.lifetime.ms" = 604800000, ReadOnly, AtLeast(1), Applied;
        /// Security protocol between brokers. This key applies only if inter.broker.listener.name is not set. The
        /// brokers then use the listener that has the same name as the protocol.
        security_inter_broker_protocol: String, "security.inter.broker.protocol" = "PLAINTEXT", ReadOnly, OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), Applied;
        /// How a group Deny ACL treats clients whose groups are unknown because they have no token with the
        /// `ottla.oauth.groups.claim` claim. `deny` applies the ACL to them and `allow` does not. The ACL always applies
        /// to delegation tokens.
        ottla_authorizer_unknown_groups: String, "ottla.authorizer.unknown.groups" = "deny", ReadOnly, OneOf(&["deny", "allow"]), Applied;
    }
    without_field {
        /// Java class that determines the principal of a connection.
        Class "principal.builder.class" = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", PerBroker, Any, Unsafe("principals come from the listener; custom builders other than Strimzi's for OAuth are Java classes and cannot run");
        /// Java security providers. Ottla cannot run them, so the broker refuses to start unless the value is empty.
        String "security.providers" = null, ReadOnly, Any, NoEffect;
    }
}

/// The authorizers that Apache Kafka had with ZooKeeper. They have the same keys and rules as ours.
pub(super) const AUTHORIZERS_OF_ZOOKEEPER: [&str; 2] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

impl SecuritySettings {
    /// Whether `authorizer.class.name` has a name from the time of ZooKeeper.
    pub fn has_authorizer_of_zookeeper(&self) -> bool {
        AUTHORIZERS_OF_ZOOKEEPER.contains(&&*self.authorizer_class_name)
    }

    /// The principals in `super.users`.
    fn super_users(&self) -> impl Iterator<Item = &str> {
        let principals = self.super_users.as_deref().unwrap_or_default().split(';');
        principals
            .map(str::trim)
            .filter(|principal| !principal.is_empty())
    }

    /// Set if `super.users` suggests that other users are restricted, and they are not.
    pub(super) fn super_users_fault(&self) -> Option<String> {
        let is_ignored = self.authorizer_class_name.is_empty() && self.super_users().count() > 0;
        is_ignored.then(|| {
            "super.users is set, but without an authorizer every client has full access: set \
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer, or remove super.users"
                .to_owned()
        })
    }

    /// Whether `super.users` names this user.
    pub fn has_super_user(&self, name: &str) -> bool {
        let mut users = self.super_users();
        users.any(|user| user.strip_prefix("User:") == Some(name))
    }

    /// The names of the super users, without `User:`. Clients have no principals of other types.
    pub fn super_user_names(&self) -> BTreeSet<String> {
        let names = self
            .super_users()
            .filter_map(|user| user.strip_prefix("User:"));
        names.map(str::to_owned).collect()
    }
}
