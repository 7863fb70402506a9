//! How the tokens of OAUTHBEARER are validated: by the signing keys of an identity provider, or not at all.

use std::time::Duration;

use super::jaas::LoginModule;
use super::jaas_context::OAUTHBEARER_LOGIN_MODULE as LOGIN_MODULE;
use super::jwks::{JwksConfig, JwksUrl};
use super::strimzi_options;
use crate::{BrokerConfig, Password, StoreConfig, Value, java_security, key_name};

/// The system property with the URLs from which keys may be fetched.
const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
/// The package of Apache Kafka's classes for OAUTHBEARER. Some have moved between the packages below it.
const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
const SIGNED_HANDLER: &str = "OAuthBearerValidatorCallbackHandler";
const UNSECURED_HANDLER: &str = "OAuthBearerUnsecuredValidatorCallbackHandler";

const EXPECTED_AUDIENCE: &str = key_name!("sasl.oauthbearer.expected.audience");

/// Which tokens a listener accepts.
#[derive(Clone, Debug, PartialEq)]
pub enum OAuthBearerConfig {
    /// Those that an identity provider has signed.
    Signed(Box<JwtConfig>),
    /// Unsigned tokens, for testing.
    Unsecured(UnsecuredConfig),
}

/// What a signed token must be like (`sasl.oauthbearer.*`).
#[derive(Clone, Debug, PartialEq)]
pub struct JwtConfig {
    /// Where the signing keys come from.
    pub jwks: JwksConfig,
    /// One of these must be in the audience. If there are none, the audience is not checked.
    pub expected_audience: Vec<String>,
    /// The required issuer.
    pub expected_issuer: Option<String>,
    /// Tolerated clock skew, seconds.
    pub clock_skew: i64,
    /// Name of the claim with the scope.
    pub scope_claim: String,
    /// Name of the claim with the principal.
    pub sub_claim: String,
}

/// The `unsecuredValidator` options of the login module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnsecuredConfig {
    /// Name of the claim with the principal.
    pub principal_claim: String,
    /// Name of the claim with the scope.
    pub scope_claim: String,
    /// Scopes that a token must have.
    pub required_scope: Vec<String>,
    /// Tolerated clock skew, ms.
    pub clock_skew_ms: i32,
}

/// Reads keys as they apply to OAUTHBEARER on one listener.
pub(super) struct Keys<'a> {
    pub(super) config: &'a BrokerConfig,
    pub(super) listener: &'a str,
}

impl Keys<'_> {
    fn value(&self, name: &str) -> Option<Value> {
        let of_mechanism = format!("oauthbearer.{name}");
        let value = self.config.value_for_listener(self.listener, &of_mechanism);
        value.or_else(|| self.config.value_for_listener(self.listener, name))
    }

    /// The text without blanks around it; `None` if nothing is left.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        let value = self.value(name)?.to_string();
        Some(value.trim().to_owned()).filter(|text| !text.is_empty())
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Boolean(true))
    }

    pub(super) fn expected_audience(&self) -> Vec<String> {
        match self.value(EXPECTED_AUDIENCE) {
            Some(Value::List(items)) => items.into_iter().filter(|it| !it.is_empty()).collect(),
            _ => Vec::new(),
        }
    }

    /// Whether the login module has options of Strimzi's that say which tokens are accepted.
    pub(super) fn has_options_of_strimzi(&self) -> bool {
        let starts = [
            "oauth.check.",
            "oauth.custom.",
            "oauth.introspection.",
            "oauth.jwks.",
            "oauth.valid.",
        ];
        let module = login_module(self).ok().flatten();
        let mut names = module.iter().flat_map(|it| it.options.keys());
        names.any(|name| starts.iter().any(|start| name.starts_with(start)))
    }

    fn duration(&self, name: &str) -> Result<Duration, String> {
        let ms = self.value(name).and_then(|value| value.as_i64());
        let ms = ms.and_then(|ms| u64::try_from(ms).ok());
        match ms.filter(|ms| *ms > 0) {
            Some(ms) => Ok(Duration::from_millis(ms)),
            None => Err(format!("{name} must be at least 1")),
        }
    }
}

impl OAuthBearerConfig {
    /// Read the settings for `listener`. The error says what to change.
    pub(super) fn new(config: &BrokerConfig, listener: &str) -> Result<Self, String> {
        let keys = Keys { config, listener };
        let module = login_module(&keys)?;
        let url = keys.text(key_name!("sasl.oauthbearer.jwks.endpoint.url"));
        let handler = keys.text(key_name!("sasl.server.callback.handler.class"));
        let class = handler.as_deref().and_then(|class| {
            let (package, name) = class.rsplit_once('.')?;
            format!("{package}.").starts_with(PACKAGE).then_some(name)
        });
        match (handler.as_deref(), class, url) {
            (_, Some(UNSECURED_HANDLER), _) => {
                unsecured(module.as_ref()).map(OAuthBearerConfig::Unsecured)
            }
            (None, _, Some(url)) | (_, Some(SIGNED_HANDLER), Some(url)) => {
                signed(&keys, &url, module.as_ref())
                    .map(|config| OAuthBearerConfig::Signed(Box::new(config)))
            }
            (None, _, None) if keys.has_options_of_strimzi() => Err(format!(
                "the options oauth.* are Strimzi's: set listener.name.{}.oauthbearer.sasl.server.callback.handler.class={}",
                listener.to_ascii_lowercase(),
                strimzi_options::BEARER_HANDLER
            )),
            (None, _, None) | (_, Some(SIGNED_HANDLER), None) => Err(format!(
                "OAUTHBEARER needs the signing keys of your identity provider: set \
                 sasl.oauthbearer.jwks.endpoint.url to their https: or file: URL. For a trial with tokens that nobody \
                 signs, set listener.name.{}.oauthbearer.sasl.server.callback.handler.class to \
                 {PACKAGE}internals.unsecured.{UNSECURED_HANDLER}",
                listener.to_ascii_lowercase()
            )),
            (Some(other), _, _) => Err(format!(
                "sasl.server.callback.handler.class names the Java class {other}, which cannot run here: \
                 OAUTHBEARER has {PACKAGE}{SIGNED_HANDLER}"
            )),
        }
    }
}

/// The login module in the JAAS configuration, which is optional here. One for all mechanisms may be that of another.
fn login_module(keys: &Keys<'_>) -> Result<Option<LoginModule>, String> {
    let Some(context) = keys.config.jaas_context(keys.listener, "oauthbearer")? else {
        return Ok(None);
    };
    let module = context.modules_of(LOGIN_MODULE).next().cloned();
    if module.is_none() && !context.is_shared {
        let place = &context.place;
        return Err(format!(
            "{place}: the login module for OAUTHBEARER is {LOGIN_MODULE}"
        ));
    }
    if context.place != "sasl.jaas.config" {
        context.check_modules()?;
    }
    Ok(module)
}

/// Fails if the settings ask for a check that would not take place.
fn check_demands(keys: &Keys<'_>, url: &str, module: Option<&LoginModule>) -> Result<(), String> {
    let allowed = keys.config.system_properties().get(ALLOWED_URLS);
    if allowed.is_some_and(|urls| urls.split(',').all(|one| one.trim() != url)) {
        return Err(format!(
            "sasl.oauthbearer.jwks.endpoint.url is not among those of -D{ALLOWED_URLS}"
        ));
    }
    let option = |name: &str| Some(module?.options.get(name)?.reveal());
    let has_protocols =
        option(key_name!("ssl.enabled.protocols")).is_some_and(|list| !list.contains("TLSv1.2"));
    match has_protocols || option(key_name!("ssl.cipher.suites")).is_some_and(|list| !list.is_empty()) {
        true => Err("the options ssl.cipher.suites and ssl.enabled.protocols of the login module cannot be applied: \
                     connections to the identity provider use TLS 1.2 or 1.3 with any supported suite"
            .to_owned()),
        false => Ok(()),
    }
}

fn signed(keys: &Keys<'_>, url: &str, module: Option<&LoginModule>) -> Result<JwtConfig, String> {
    let validator = "sasl.oauthbearer.jwt.validator.class";
    if let Some(class) = keys.text(validator)
        && !["DefaultJwtValidator", "BrokerJwtValidator"]
            .iter()
            .any(|known| class.strip_prefix(PACKAGE) == Some(known))
    {
        return Err(format!(
            "{validator} names the Java class {class}, which cannot run here: remove this key"
        ));
    }
    check_demands(keys, url, module)?;
    let claim = |name| keys.text(name).ok_or(format!("{name} must not be empty"));
    let skew = keys.value(key_name!("sasl.oauthbearer.clock.skew.seconds"));
    Ok(JwtConfig {
        jwks: JwksConfig {
            url: JwksUrl::parse(url)?,
            refresh: keys.duration(key_name!("sasl.oauthbearer.jwks.endpoint.refresh.ms"))?,
            retry_backoff: keys
                .duration(key_name!("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"))?,
            retry_backoff_max: keys.duration(key_name!(
                "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"
            ))?,
            truststore: truststore(keys, module),
        },
        expected_audience: keys.expected_audience(),
        expected_issuer: keys.text(key_name!("sasl.oauthbearer.expected.issuer")),
        clock_skew: skew.and_then(|skew| skew.as_i64()).unwrap_or(0).max(0),
        scope_claim: claim(key_name!("sasl.oauthbearer.scope.claim.name"))?,
        sub_claim: claim(key_name!("sasl.oauthbearer.sub.claim.name"))?,
    })
}

/// As in Kafka, the truststore is among the options of the login module; that of the listener is for its clients.
fn truststore(keys: &Keys<'_>, module: Option<&LoginModule>) -> StoreConfig {
    let option = |name: &str| {
        let value = module?.options.get(name)?;
        Some(value.clone()).filter(|value| !value.reveal().is_empty())
    };
    let text = |name| option(name).map(|value| value.reveal().to_owned());
    let own = StoreConfig {
        kind: text(key_name!("ssl.truststore.type")).unwrap_or_else(|| "JKS".to_owned()),
        location: text(key_name!("ssl.truststore.location")),
        password: option(key_name!("ssl.truststore.password")),
        certificates: option(key_name!("ssl.truststore.certificates")),
    };
    let has_none = own.location.is_none() && own.certificates.is_none();
    let of_jvm = java_security::truststore(keys.config.system_properties());
    of_jvm.filter(|_| has_none).unwrap_or(own)
}

fn unsecured(module: Option<&LoginModule>) -> Result<UnsecuredConfig, String> {
    let option = |name: &str| {
        let name = format!("unsecuredValidator{name}");
        let value = module.and_then(|module| module.options.get(&name));
        let value = value.map(Password::reveal).unwrap_or_default().trim();
        (!value.is_empty()).then(|| value.to_owned())
    };
    let skew = option("AllowableClockSkewMs").unwrap_or_else(|| "0".to_owned());
    let scope = option("RequiredScope").unwrap_or_default();
    Ok(UnsecuredConfig {
        principal_claim: option("PrincipalClaimName").unwrap_or_else(|| "sub".to_owned()),
        scope_claim: option("ScopeClaimName").unwrap_or_else(|| "scope".to_owned()),
        required_scope: scope.split_whitespace().map(str::to_owned).collect(),
        clock_skew_ms: skew.parse().ok().filter(|ms| *ms >= 0).ok_or(
            "oauthbearer.sasl.jaas.config: unsecuredValidatorAllowableClockSkewMs must be a number of milliseconds",
        )?,
    })
}

#[cfg(test)]
mod tests {
    use hyper::Uri;

    use super::*;

    const KEY: &str = "sasl.oauthbearer.jwks.endpoint.url";
    const URL: &str = "https://id.example/keys";
    const HANDLER: &str = "listener.name.app.oauthbearer.sasl.server.callback.handler.class";
    const JAAS: &str = "listener.name.app.oauthbearer.sasl.jaas.config";

    fn config(settings: &[(&str, &str)]) -> Result<OAuthBearerConfig, String> {
        let listener = [
            ("listeners", "APP://127.0.0.1:1"),
            ("listener.security.protocol.map", "APP:SASL_PLAINTEXT"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.allow.unverified.issuer", "true"),
            ("sasl.oauthbearer.allow.unverified.audience", "true"),
        ];
        let config = BrokerConfig::with_overrides(listener.iter().chain(settings).copied());
        let config = config.map_err(|error| error.to_string())?;
        Ok(config
            .sasl_listener("APP")
            .unwrap()
            .oauthbearer
            .clone()
            .unwrap())
    }

    #[test]
    fn signed_tokens_need_no_callback_handler() {
        for class in [
            "",
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ] {
            let read =
                config(&[(KEY, URL), (HANDLER, class)][..1 + usize::from(!class.is_empty())]);
            let OAuthBearerConfig::Signed(read) = read.unwrap() else {
                panic!("signatures are checked");
            };
            assert_eq!(read.jwks.url, JwksUrl::Http(Uri::from_static(URL)));
            assert_eq!(read.jwks.refresh, Duration::from_secs(3600));
            assert_eq!((read.clock_skew, &*read.sub_claim), (30, "sub"));
            assert_eq!(read.expected_audience, [""; 0]);
        }
    }

    #[test]
    fn a_listener_has_keys_and_a_truststore_of_its_own() {
        let jaas = format!(
            "{LOGIN_MODULE} required ssl.truststore.type=PEM ssl.truststore.location='/ca.pem';"
        );
        let read = config(&[
            (KEY, "https://other.example"),
            (
                "listener.name.app.oauthbearer.sasl.oauthbearer.jwks.endpoint.url",
                "file:///etc/jwks.json",
            ),
            (
                "listener.name.app.sasl.oauthbearer.expected.audience",
                "kafka,test",
            ),
            ("sasl.oauthbearer.expected.issuer", "https://id.example"),
            (JAAS, &jaas),
        ]);
        let OAuthBearerConfig::Signed(read) = read.unwrap() else {
            panic!("signatures are checked");
        };
        assert_eq!(read.jwks.url, JwksUrl::File("/etc/jwks.json".into()));
        assert_eq!(read.jwks.truststore.location.as_deref(), Some("/ca.pem"));
        assert_eq!(read.expected_audience, ["kafka", "test"]);
        assert_eq!(read.expected_issuer.as_deref(), Some("https://id.example"));
    }

    #[test]
    fn unsecured_tokens_must_be_asked_for_by_name() {
        let error = config(&[]).unwrap_err();
        assert!(
            error.contains("sasl.oauthbearer.jwks.endpoint.url"),
            "{error}"
        );
        let jaas = format!(
            "{LOGIN_MODULE} required unsecuredValidatorRequiredScope=\"a b\" unsecuredValidatorPrincipalClaimName=name;"
        );
        assert!(config(&[(JAAS, &jaas)]).is_err());
        for package in ["internals.unsecured", "internal.unsecured"] {
            let class = format!("{PACKAGE}{package}.{UNSECURED_HANDLER}");
            let read = config(&[(HANDLER, &class), (JAAS, &jaas)]).unwrap();
            let expected = UnsecuredConfig {
                principal_claim: "name".to_owned(),
                scope_claim: "scope".to_owned(),
                required_scope: vec!["a".to_owned(), "b".to_owned()],
                clock_skew_ms: 0,
            };
            assert_eq!(read, OAuthBearerConfig::Unsecured(expected));
        }
    }

    #[test]
    fn what_cannot_work_is_named() {
        let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required;";
        let skew = format!("{LOGIN_MODULE} required unsecuredValidatorAllowableClockSkewMs=x;");
        let unsecured = format!("{PACKAGE}internals.unsecured.{UNSECURED_HANDLER}");
        for (settings, words) in [
            (
                &[(KEY, "ftp://id.example/keys")][..],
                "must be an https: URL",
            ),
            (&[(KEY, "file://keys.json")], "must be an https: URL"),
            (&[(KEY, "id.example")], "must be an https: URL"),
            (
                &[(KEY, URL), (HANDLER, "org.example.Mine")],
                "org.example.Mine",
            ),
            (
                &[(KEY, URL), (JAAS, plain)],
                "the login module for OAUTHBEARER",
            ),
            (&[(KEY, URL), (JAAS, "M required")], "semicolon"),
            (
                &[(JAAS, &skew), (HANDLER, &unsecured)],
                "AllowableClockSkewMs",
            ),
            (
                &[
                    (KEY, URL),
                    ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "0"),
                ],
                "refresh.ms must be at least 1",
            ),
            (
                &[
                    (KEY, URL),
                    (
                        "sasl.oauthbearer.jwt.validator.class",
                        "org.apache.kafka.common.security.oauthbearer.ClientJwtValidator",
                    ),
                ],
                "ClientJwtValidator",
            ),
        ] {
            let error = config(settings).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
