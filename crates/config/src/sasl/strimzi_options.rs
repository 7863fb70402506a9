//! Where Strimzi's library finds an option: in a system property, in a variable, or in the JAAS configuration.

use hyper::Uri;

use super::jaas_context::JaasContext;
use crate::{Password, StoreConfig, SystemProperties, java_security};

/// The callback handler that applies these options to OAUTHBEARER.
pub(super) const BEARER_HANDLER: &str =
    "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";

/// All options that are known. One that is not may keep somebody out.
const KNOWN: [&str; 55] = [
    "oauth.audience",
    "oauth.check.access.token.type",
    "oauth.check.audience",
    "oauth.check.issuer",
    "oauth.client.credentials.grant.type",
    "oauth.client.id",
    "oauth.client.secret",
    "oauth.connect.timeout.seconds",
    "oauth.custom.claim.check",
    "oauth.fallback.username.claim",
    "oauth.fallback.username.prefix",
    "oauth.force.jsonpath.username.extraction",
    "oauth.groups.claim.delimiter",
    "oauth.http.retries",
    "oauth.http.retry.pause.millis",
    "oauth.introspection.endpoint.uri",
    "oauth.introspection.token.param.name",
    "oauth.jwks.endpoint.uri",
    "oauth.jwks.expiry.seconds",
    "oauth.jwks.ignore.key.use",
    "oauth.jwks.refresh.min.pause.seconds",
    "oauth.jwks.refresh.seconds",
    "oauth.read.timeout.seconds",
    "oauth.scope",
    "oauth.server.bearer.token",
    "oauth.server.bearer.token.location",
    "oauth.ssl.endpoint.identification.algorithm",
    "oauth.ssl.truststore.certificates",
    "oauth.ssl.truststore.location",
    "oauth.ssl.truststore.password",
    "oauth.ssl.truststore.type",
    "oauth.token.endpoint.uri",
    "oauth.userinfo.endpoint.uri",
    "oauth.username.claim",
    "oauth.username.prefix",
    "oauth.valid.issuer.uri",
    "oauth.valid.token.type",
    "oauth.validation.skip.type.check",
    // These are only for a client's own login.
    "oauth.access.token",
    "oauth.access.token.location",
    "oauth.client.assertion",
    "oauth.client.assertion.location",
    "oauth.max.token.expiry.seconds",
    "oauth.password.grant.password",
    "oauth.password.grant.username",
    "oauth.refresh.token",
    "oauth.refresh.token.location",
    // These have no say in who gets in. Strimzi passes the groups only to authorizers of its own.
    "oauth.access.token.is.jwt",
    "oauth.client.assertion.type",
    "oauth.config.id",
    "oauth.enable.metrics",
    "oauth.fail.fast",
    "oauth.groups.claim",
    "oauth.include.accept.header",
    "oauth.tokens.not.jwt",
];
/// The beginnings of further options that have no say in who gets in.
const WITHOUT_EFFECT: [&str; 3] = [
    "oauth.crypto.provider.",
    "oauth.sasl.extension.",
    "oauth.ssl.secure.random.",
];

/// The known options that are set in variables, such as `OAUTH_CLIENT_ID`, each with its value.
pub(crate) fn options_from_variables(
    variable: &dyn Fn(&str) -> Option<String>,
) -> impl Iterator<Item = (&'static str, String)> {
    KNOWN.into_iter().filter_map(|name| {
        let usual = name.to_ascii_uppercase().replace('.', "_");
        Some((name, variable(&usual).or_else(|| variable(name))?))
    })
}

/// The options of one login module.
pub struct StrimziOptions<'a> {
    pub context: Option<&'a JaasContext>,
    pub system: &'a SystemProperties,
}

impl StrimziOptions<'_> {
    /// The value as it is written.
    pub fn raw(&self, name: &str) -> Option<&str> {
        let of_module = || Some(self.context?.option(name)?.reveal());
        self.system.strimzi_option(name).or_else(of_module)
    }

    /// The value without blanks around it; `None` if nothing is left.
    pub fn text(&self, name: &str) -> Option<String> {
        Some(self.raw(name)?.trim().to_owned()).filter(|text| !text.is_empty())
    }

    pub(super) fn flag(&self, name: &str, default: bool) -> Result<bool, String> {
        match self.text(name).map(|it| it.to_lowercase()).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(_) => Err(format!("{name} must be true or false")),
        }
    }

    pub(super) fn number(&self, name: &str, default: u32) -> Result<u64, String> {
        let number = self.text(name).map_or(Ok(default), |text| text.parse());
        (number.map(u64::from)).map_err(|_| format!("{name} must be a number of at least 0"))
    }

    pub fn url(&self, name: &str) -> Result<Option<Uri>, String> {
        let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
        let parse = |text: String| text.parse().ok().filter(is_http);
        let parsed = self.text(name).map(parse);
        (parsed.map(|url| url.ok_or(format!("{name} must be an https: URL")))).transpose()
    }

    /// Who is trusted to sign the provider's certificate.
    pub fn truststore(&self) -> StoreConfig {
        let secret = |name| self.text(name).map(Password::new);
        let own = StoreConfig {
            kind: (self.text("oauth.ssl.truststore.type")).unwrap_or_else(|| "JKS".to_owned()),
            location: self.text("oauth.ssl.truststore.location"),
            password: secret("oauth.ssl.truststore.password"),
            certificates: secret("oauth.ssl.truststore.certificates"),
        };
        let has_none = own.location.is_none() && own.certificates.is_none();
        let of_jvm = java_security::truststore(self.system);
        of_jvm.filter(|_| has_none).unwrap_or(own)
    }

    /// Whether the provider's certificate must name its host.
    pub fn checks_host(&self) -> bool {
        self.raw("oauth.ssl.endpoint.identification.algorithm") != Some("")
    }

    /// The fields of a request for a token.
    pub fn token_form(&self) -> Vec<(&'static str, String)> {
        let grant = self.text("oauth.client.credentials.grant.type");
        let fields = [
            (
                "grant_type",
                grant.or(Some("client_credentials".to_owned())),
            ),
            ("scope", self.text("oauth.scope")),
            ("audience", self.text("oauth.audience")),
        ];
        let set = fields.into_iter();
        set.filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }

    pub(super) fn refuse_unknown(&self) -> Result<(), String> {
        let modules = self.context.iter().flat_map(|it| &it.modules);
        let mut names = modules.flat_map(|it| it.options.keys());
        let is_unknown = |name: &&String| {
            ["oauth.", "ottla."]
                .iter()
                .any(|start| name.to_ascii_lowercase().starts_with(start))
                && !KNOWN.contains(&name.as_str())
                && !WITHOUT_EFFECT.iter().any(|start| name.starts_with(start))
        };
        let Some(name) = names.find(is_unknown) else {
            return Ok(());
        };
        let is_near = |known: &&str| strsim::osa_distance(known, &name.to_ascii_lowercase()) <= 2;
        Err(match KNOWN.into_iter().find(is_near) {
            _ if name.starts_with("ottla.") => {
                format!("{name} is a key of its own, and not an option of the login module")
            }
            Some(known) => format!("there is no option {name}: did you mean {known}?"),
            None => format!(
                "the option {name} is not supported: remove it if it is not meant to keep anybody out"
            ),
        })
    }
}
