//! Security records: ACLs, SCRAM credentials and delegation tokens.

use ottla_protocol::schema::{Secret, messages};
use uuid::Uuid;

messages! {
    /// Creates an ACL. The numeric fields are the codes of Kafka's `ResourceType`, `PatternType`, `AclOperation` and
    /// `AclPermissionType`.
    AccessControlEntryRecord {
        /// Id of the ACL.
        id: Uuid [0+],
        /// Resource type.
        resource_type: i8 [0+],
        /// Resource name or prefix.
        resource_name: String [0+],
        /// Pattern type: literal or prefixed.
        pattern_type: i8 [0+],
        /// Principal, as `type:name`.
        principal: String [0+],
        /// Client host; `*` for any host.
        host: String [0+],
        /// Operation.
        operation: i8 [0+],
        /// Allow or deny.
        permission_type: i8 [0+],
    }

    /// Deletes an ACL.
    RemoveAccessControlEntryRecord {
        /// Id of the ACL.
        id: Uuid [0+],
    }

    /// Sets the SCRAM credentials (RFC 5802) of a user for one mechanism.
    UserScramCredentialRecord {
        /// User name.
        name: String [0+],
        /// `ScramMechanism.type`: 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
        mechanism: i8 [0+],
        /// Salt.
        salt: Secret [0+],
        /// Stored key, which verifies the client's proof.
        stored_key: Secret [0+],
        /// Server key, which proves the server's identity to the client.
        server_key: Secret [0+],
        /// Number of iterations.
        iterations: i32 [0+],
    }

    /// Deletes the SCRAM credentials of a user for one mechanism.
    RemoveUserScramCredentialRecord {
        /// User name.
        name: String [0+],
        /// `ScramMechanism.type`.
        mechanism: i8 [0+],
    }

    /// Creates a delegation token or changes its expiry time (KIP-48). Times are in milliseconds since the Unix epoch.
    DelegationTokenRecord {
        /// Principal that the token belongs to.
        owner: String [0+],
        /// Principal that requested the token.
        requester: String [0+],
        /// Principals that can renew it.
        renewers: Vec<String> [0+],
        /// Creation time.
        issue_timestamp: i64 [0+],
        /// Time until which it can be renewed.
        max_timestamp: i64 [0+],
        /// Expiry time.
        expiration_timestamp: i64 [0+],
        /// Token id.
        token_id: String [0+],
    }

    /// Deletes a delegation token.
    RemoveDelegationTokenRecord {
        /// Token id.
        token_id: String [0+],
    }
}
