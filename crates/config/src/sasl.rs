//! SASL authentication.

use super::key::config_keys;

pub mod claim_path;
pub mod external_logins;
pub mod jaas;
pub mod jaas_context;
pub mod jaas_file;
mod jwks;
pub mod kerberos;
mod listener;
mod mechanism_keys;
mod oauth_faults;
mod oauthbearer;
pub mod provider_url;
pub mod strimzi;
pub mod strimzi_options;

pub use jwks::{JwksConfig, JwksUrl};
pub use listener::{SaslListener, SaslMechanism};
pub use oauthbearer::{JwtConfig, OAuthBearerConfig, UnsecuredConfig};

config_keys! {
    /// SASL authentication.
    pub struct SaslSettings, keys KEYS {
        /// Delay before a connection is closed after failed authentication, in ms.
        connection_failed_authentication_delay_ms: i32, "connection.failed.authentication.delay.ms" = 100, ReadOnly, AtLeast(0), Applied;
        /// SASL mechanism for connections to controllers. It cannot be GSSAPI.
        sasl_mechanism_controller_protocol: String, "sasl.mechanism.controller.protocol" = "GSSAPI", ReadOnly, Any, Applied;
    }
    without_field {
        /// Time after which SASL clients must authenticate again, in ms. 0 means no limit. With the prefix
        /// `listener.name.NAME.` the key applies to one listener. With a prefix such as `listener.name.NAME.plain.` it
        /// applies to one mechanism of that listener.
        Long "connections.max.reauth.ms" = 0, ReadOnly, Any, Applied;
        /// Whether the URLs of an OAuth or OIDC provider may be `http:` for other hosts than loopback. Can be set per
        /// listener with the prefix `listener.name.NAME.`, and in the properties of a mirror's source or of the CLI.
        Boolean "ottla.oauth.allow.http" = false, ReadOnly, Any, Applied;
        /// OAuth or OIDC token claim that lists the client's groups, for matching `Group:NAME` ACLs. Set it on all
        /// nodes. Can be set per listener with the prefix `listener.name.NAME.`.
        String "ottla.oauth.groups.claim" = null, ReadOnly, Any, Applied;
        /// Whether to reject tokens that lack the `ottla.oauth.groups.claim` claim. Super users are exempt. Can be set
        /// per listener with the prefix `listener.name.NAME.`.
        Boolean "ottla.oauth.groups.claim.required" = false, ReadOnly, Any, Applied;
        /// SASL mechanisms that clients may use: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER (OAuth and OIDC) or
        /// GSSAPI (Kerberos).
        List "sasl.enabled.mechanisms" = "GSSAPI", PerBroker, Any, Applied;
        /// SASL mechanism between brokers. It cannot be GSSAPI.
        String "sasl.mechanism.inter.broker.protocol" = "GSSAPI", PerBroker, Any, Applied;
        /// JAAS configuration. Put PLAIN users in `listener.name.NAME.plain.sasl.jaas.config`, and OAUTHBEARER options
        /// in `listener.name.NAME.oauthbearer.sasl.jaas.config`. A key prefixed with a mechanism takes precedence over
        /// the JAAS file.
        Password "sasl.jaas.config" = null, PerBroker, Any, Applied;
        /// Java class of the SASL server callback handler. Ottla cannot run Java classes, so a SASL listener accepts
        /// only the names of Apache Kafka's own handlers, and those of Strimzi's handlers for OAuth.
        Class "sasl.server.callback.handler.class" = null, ReadOnly, Any, Applied;
        /// Java class of the SASL client callback handler.
        Class "sasl.client.callback.handler.class" = null, ReadOnly, Any, NoEffect;
        /// Java class of the SASL login callback handler. A node that authenticates with OAUTHBEARER accepts only the
        /// names of Apache Kafka's and Strimzi's handlers.
        Class "sasl.login.callback.handler.class" = null, ReadOnly, Any, Applied;
        /// Java class of the SASL login.
        Class "sasl.login.class" = null, ReadOnly, Any, NoEffect;
        /// Maximum size of a request or token that a client sends before it has authenticated, in bytes. The broker
        /// treats a value above 65532 as 65532.
        Int "sasl.server.max.receive.size" = 524288, ReadOnly, Any, Applied;
        /// Path of the kinit command.
        String "sasl.kerberos.kinit.cmd" = "/usr/bin/kinit", PerBroker, Any, NoEffect;
        /// Minimum time between two Kerberos logins, in ms.
        Long "sasl.kerberos.min.time.before.relogin" = 60000, PerBroker, Any, NoEffect;
        /// Rules that map Kerberos principals to user names.
        List "sasl.kerberos.principal.to.local.rules" = "DEFAULT", PerBroker, Any, Applied;
        /// Kerberos service name for authenticating to other nodes. Clients authenticate against the principal in the
        /// JAAS configuration.
        String "sasl.kerberos.service.name" = null, PerBroker, Any, NoEffect;
        /// Random jitter of the ticket renewal time, as a fraction.
        Double "sasl.kerberos.ticket.renew.jitter" = "0.05", PerBroker, Any, NoEffect;
        /// Fraction of a ticket's lifetime after which it is renewed.
        Double "sasl.kerberos.ticket.renew.window.factor" = "0.8", PerBroker, Any, NoEffect;
        /// Connection timeout for the OAuth provider, in ms.
        Int "sasl.login.connect.timeout.ms" = null, ReadOnly, Any, NoEffect;
        /// Read timeout for the OAuth provider, in ms.
        Int "sasl.login.read.timeout.ms" = null, ReadOnly, Any, NoEffect;
        /// Minimum remaining lifetime of a token when it is refreshed, in seconds.
        Short "sasl.login.refresh.buffer.seconds" = 300, PerBroker, Any, NoEffect;
        /// Minimum time between two token refreshes, in seconds.
        Short "sasl.login.refresh.min.period.seconds" = 60, PerBroker, Any, NoEffect;
        /// Fraction of a token's lifetime after which it is refreshed.
        Double "sasl.login.refresh.window.factor" = "0.8", PerBroker, Any, Applied;
        /// Random jitter of the token refresh time, as a fraction.
        Double "sasl.login.refresh.window.jitter" = "0.05", PerBroker, Any, NoEffect;
        /// Maximum backoff between two login attempts, in ms.
        Long "sasl.login.retry.backoff.max.ms" = 10000, ReadOnly, Any, NoEffect;
        /// Initial backoff between two login attempts, in ms.
        Long "sasl.login.retry.backoff.ms" = 100, ReadOnly, Any, NoEffect;
        /// Signature algorithm of the JWT assertion.
        String "sasl.oauthbearer.assertion.algorithm" = "RS256", ReadOnly, OneOfIgnoreCase(&["ES256", "RS256"]), NoEffect;
        /// Audience claim of the JWT assertion.
        String "sasl.oauthbearer.assertion.claim.aud" = null, ReadOnly, Any, NoEffect;
        /// Lifetime of the JWT assertion, in seconds.
        Int "sasl.oauthbearer.assertion.claim.exp.seconds" = 300, ReadOnly, Between(0, 86_400), NoEffect;
        /// Issuer claim of the JWT assertion.
        String "sasl.oauthbearer.assertion.claim.iss" = null, ReadOnly, Any, NoEffect;
        /// Whether the JWT assertion has a unique id (`jti`).
        Boolean "sasl.oauthbearer.assertion.claim.jti.include" = false, ReadOnly, Any, NoEffect;
        /// How far in the past the JWT assertion becomes valid (`nbf`), in seconds.
        Int "sasl.oauthbearer.assertion.claim.nbf.seconds" = 60, ReadOnly, Between(0, 3_600), NoEffect;
        /// Subject claim of the JWT assertion.
        String "sasl.oauthbearer.assertion.claim.sub" = null, ReadOnly, Any, NoEffect;
        /// File with an existing JWT assertion.
        String "sasl.oauthbearer.assertion.file" = null, ReadOnly, Any, NoEffect;
        /// File with the private key that signs the JWT assertion.
        String "sasl.oauthbearer.assertion.private.key.file" = null, ReadOnly, Any, NoEffect;
        /// Passphrase of the private key that signs the JWT assertion.
        Password "sasl.oauthbearer.assertion.private.key.passphrase" = null, ReadOnly, Any, NoEffect;
        /// File with the template of the JWT assertion.
        String "sasl.oauthbearer.assertion.template.file" = null, ReadOnly, Any, NoEffect;
        /// Client id for the OAuth client credentials grant.
        String "sasl.oauthbearer.client.credentials.client.id" = null, ReadOnly, Any, Applied;
        /// Secret for the OAuth client credentials grant.
        Password "sasl.oauthbearer.client.credentials.client.secret" = null, ReadOnly, Any, Applied;
        /// Tolerated clock skew when a JWT is validated, in seconds.
        Int "sasl.oauthbearer.clock.skew.seconds" = 30, ReadOnly, Any, Applied;
        /// Whether the broker starts without sasl.oauthbearer.expected.audience, and then accepts a JWT with any audience.
        Boolean "sasl.oauthbearer.allow.unverified.audience" = false, ReadOnly, Any, Applied;
        /// Whether the broker starts without sasl.oauthbearer.expected.issuer, and then accepts a JWT from any issuer.
        Boolean "sasl.oauthbearer.allow.unverified.issuer" = false, ReadOnly, Any, Applied;
        /// Audiences that the broker accepts in a JWT. Required, unless sasl.oauthbearer.allow.unverified.audience is true.
        List "sasl.oauthbearer.expected.audience" = "", ReadOnly, Any, Applied;
        /// Issuer that the broker accepts in a JWT. Required, unless sasl.oauthbearer.allow.unverified.issuer is true.
        String "sasl.oauthbearer.expected.issuer" = null, ReadOnly, Any, Applied;
        /// Refresh interval of the JWT signing keys (JWKS), in ms.
        Long "sasl.oauthbearer.jwks.endpoint.refresh.ms" = 3600000, ReadOnly, Any, Applied;
        /// Maximum backoff between two attempts to fetch the signing keys, in ms.
        Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" = 10000, ReadOnly, Any, Applied;
        /// Initial backoff between two attempts to fetch the signing keys, in ms.
        Long "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" = 100, ReadOnly, Any, Applied;
        /// URL of the OAuth or OIDC provider's JWT signing keys (JWKS): `https:`, `file:`, or `http:` on loopback.
        /// Required for OAUTHBEARER.
        String "sasl.oauthbearer.jwks.endpoint.url" = null, ReadOnly, Any, Applied;
        /// Java class that retrieves JWTs.
        Class "sasl.oauthbearer.jwt.retriever.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", ReadOnly, Any, NoEffect;
        /// Java class that validates JWTs. Ottla cannot run Java classes, so OAUTHBEARER accepts only the name of
        /// Apache Kafka's default class.
        Class "sasl.oauthbearer.jwt.validator.class" = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", ReadOnly, Any, Applied;
        /// Scope requested with the OAuth client credentials grant.
        String "sasl.oauthbearer.scope" = null, ReadOnly, Any, Applied;
        /// Name of the JWT claim with the scope.
        String "sasl.oauthbearer.scope.claim.name" = "scope", ReadOnly, Any, Applied;
        /// Name of the JWT claim with the subject, which becomes the principal.
        String "sasl.oauthbearer.sub.claim.name" = "sub", ReadOnly, Any, Applied;
        /// Where a node obtains tokens for inter-node authentication: the `https:` token endpoint of an
        /// identity provider, or the `file:` URL of a token.
        String "sasl.oauthbearer.token.endpoint.url" = null, ReadOnly, Any, Applied;
    }
}
