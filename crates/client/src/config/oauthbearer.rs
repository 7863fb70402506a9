//! The keys for logins with a token, in a client's file or for a listener between nodes. As with Java's clients, a `file:`
//! URL names a file with the token, and any other one an identity provider.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::sasl::jaas_context::JaasContext;
use ottla_config::sasl::provider_url::{ALLOW_HTTP, unencrypted};
use ottla_config::sasl::strimzi;
use ottla_config::sasl::strimzi_options::StrimziOptions;
use ottla_config::{Endpoint, Password, StoreConfig, SystemProperties, java_security};
use ottla_runtime::computation::spawn;
use ottla_security::sasl::oauthbearer::client_credentials::ClientCredentials;
use ottla_security::sasl::oauthbearer::msk_iam::MskIam;
use ottla_security::sasl::oauthbearer::token_source::{NoToken, Provider, TokenSource};
use ottla_security::sasl::token_file::{TokenFile, initial_response};

use super::librdkafka::{Texts, get};

/// The mechanism of Amazon's library for Java. MSK takes the same signature as a token of OAUTHBEARER.
pub(super) const MSK_MECHANISM: &str = "AWS_MSK_IAM";
const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
const HANDLER: &str = "sasl.login.callback.handler.class";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const WINDOW_FACTOR: &str = "sasl.login.refresh.window.factor";
const URL_ENCODE: &str = "sasl.oauthbearer.header.urlencode";
/// Keys that make Kafka's clients sign an assertion, instead of sending the secret.
const ASSERTIONS: [&str; 2] = [
    "sasl.oauthbearer.assertion.file",
    "sasl.oauthbearer.assertion.private.key.file",
];
/// The keys that a listener between nodes can have as well.
pub(crate) const KEYS: [&str; 10] = [
    URL,
    ALLOW_HTTP,
    CLIENT_ID,
    CLIENT_SECRET,
    SCOPE,
    HANDLER,
    RETRIEVER,
    WINDOW_FACTOR,
    ASSERTIONS[0],
    ASSERTIONS[1],
];
/// The system property with the URLs from which tokens may be fetched.
const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
const KAFKA_PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
const MSK_PACKAGE: &str = "software.amazon.msk.auth.iam.";

/// Where the tokens of a client come from.
#[derive(Clone, Debug)]
pub(crate) enum Tokens {
    File(TokenFile),
    /// With the extensions that are sent with each token.
    Fetched(Arc<TokenSource>, BTreeMap<String, String>),
}

/// The settings from which [`Tokens`] follow.
pub(crate) struct TokenSettings<'a> {
    pub(crate) texts: &'a Texts,
    pub(crate) context: Option<&'a JaasContext>,
    pub(crate) system: &'a SystemProperties,
    pub(crate) env: &'a dyn Fn(&str) -> Option<String>,
    pub(crate) brokers: &'a [Endpoint],
}

impl Tokens {
    /// The first message of a login, and the token in it if that can be [renewed](Self::refused).
    pub(crate) async fn message(&self) -> Result<(Vec<u8>, Option<Password>), NoToken> {
        match self {
            // It is read anew, because it expires.
            Self::File(file) => {
                let file = file.clone();
                let read = spawn::blocking(move || file.message()).await;
                let read = read.unwrap_or_else(|error| Err(error.to_string()));
                Ok((read.map_err(NoToken::Refused)?, None))
            }
            Self::Fetched(source, extensions) => {
                let token = source.token().await?;
                let message = initial_response(token.reveal().as_bytes(), extensions);
                Ok((message, Some(token)))
            }
        }
    }

    /// A broker has refused this token.
    pub(crate) fn refused(&self, token: Option<Password>) {
        if let (Self::Fetched(source, _), Some(token)) = (self, token) {
            source.refused(&token);
        }
    }
}

/// Whether this is one of the callback handlers that are built in.
pub(super) fn is_built_in(class: &str) -> bool {
    let of_kafka = [
        "OAuthBearerLoginCallbackHandler",
        "secured.OAuthBearerLoginCallbackHandler",
    ];
    let of_msk = [
        "IAMClientCallbackHandler",
        "IAMOAuthBearerLoginCallbackHandler",
    ];
    let is_in = |package, names: [&str; 2]| {
        (class.strip_prefix(package)).is_some_and(|name| names.contains(&name))
    };
    is_in(KAFKA_PACKAGE, of_kafka) || is_in(MSK_PACKAGE, of_msk) || class == strimzi::LOGIN_HANDLER
}

impl TokenSettings<'_> {
    /// The tokens for the mechanism with this name. An error names the key, and no secret.
    pub(crate) fn tokens(&self, mechanism: &str) -> Result<Tokens, String> {
        let handler = self.key(HANDLER);
        if let Some(class) = handler.filter(|class| !is_built_in(class)) {
            return Err(format!(
                "{HANDLER} names the Java class {class}, which cannot run here"
            ));
        }
        let is_msk = mechanism.eq_ignore_ascii_case(MSK_MECHANISM)
            || handler.is_some_and(|class| class.starts_with(MSK_PACKAGE));
        let extensions = self.extensions()?;
        let provider = if is_msk {
            Provider::MskIam(Box::new(self.msk_iam()?))
        } else if handler == Some(strimzi::LOGIN_HANDLER) {
            let options = StrimziOptions {
                context: self.context,
                system: self.system,
            };
            if let Some(path) = options.text("oauth.access.token.location") {
                let path = path.into();
                return Ok(Tokens::File(TokenFile { path, extensions }));
            }
            self.provider("oauth.token.endpoint.uri", client_of_strimzi(&options)?)?
        } else {
            let url = self.url()?;
            if url.scheme() == "file" {
                let path = url.to_file_path();
                let path = path.map_err(|()| format!("{URL} must be like file:///PATH"))?;
                return Ok(Tokens::File(TokenFile { path, extensions }));
            }
            self.provider(URL, self.client_credentials(&url)?)?
        };
        let factor = self.key(WINDOW_FACTOR).map_or(Ok(0.8), str::parse).ok();
        let factor = factor.filter(|factor| (0.5..=1.0).contains(factor));
        let factor = factor.ok_or(format!("{WINDOW_FACTOR} must be from 0.5 to 1.0"))?;
        Ok(Tokens::Fetched(
            TokenSource::shared(provider, factor),
            extensions,
        ))
    }

    /// Fails if the client's secret would cross the network unencrypted. `setting` has its URL.
    fn provider(&self, setting: &str, client: ClientCredentials) -> Result<Provider, String> {
        let allows_http = self
            .key(ALLOW_HTTP)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"));
        match unencrypted(setting, &client.url) {
            Some(reason) if !allows_http => Err(reason),
            _ => Ok(Provider::ClientCredentials(Box::new(client))),
        }
    }

    fn key(&self, name: &str) -> Option<&str> {
        get(self.texts, name)
    }

    fn option(&self, name: &str) -> Option<&str> {
        let text = self.context?.option(name)?.reveal().trim();
        (!text.is_empty()).then_some(text)
    }

    fn url(&self) -> Result<url::Url, String> {
        let url = self.key(URL).and_then(|text| url::Url::parse(text).ok());
        let url = url.filter(|url| matches!(url.scheme(), "file" | "http" | "https"));
        url.ok_or(format!(
            "OAUTHBEARER needs {URL}: the https: URL of the identity provider, or file:///PATH of a file with a current token"
        ))
    }

    fn client_credentials(&self, url: &url::Url) -> Result<ClientCredentials, String> {
        let allowed = self.system.get(ALLOWED_URLS);
        if allowed.is_some_and(|urls| urls.split(',').all(|one| Some(one.trim()) != self.key(URL)))
        {
            return Err(format!("{URL} is not among those of -D{ALLOWED_URLS}"));
        }
        let is_usual = |class: &&str| {
            let name = class.strip_prefix(KAFKA_PACKAGE);
            matches!(
                name,
                Some("DefaultJwtRetriever" | "ClientCredentialsJwtRetriever")
            )
        };
        let other_grant = self
            .key(RETRIEVER)
            .filter(|it| !is_usual(it))
            .map(|_| RETRIEVER);
        if let Some(key) = other_grant.or(ASSERTIONS.into_iter().find(|it| self.key(it).is_some()))
        {
            return Err(format!(
                "{key}: the only supported grant is that with a client's id and secret"
            ));
        }
        // Kafka's key comes first, then its older option of the login module, then librdkafka's key.
        let required = |key, option, of_librdkafka| {
            let text = self
                .key(key)
                .or(self.option(option))
                .or(self.key(of_librdkafka));
            text.map(str::to_owned)
                .ok_or(format!("{URL} also needs {key}"))
        };
        let mut form = vec![("grant_type", "client_credentials".to_owned())];
        let scope = self.key(SCOPE).or(self.option("scope"));
        form.extend(scope.map(|scope| ("scope", scope.to_owned())));
        let client = ClientCredentials {
            url: (url.as_str().parse()).map_err(|_| format!("{URL} is no valid URL"))?,
            id: required(CLIENT_ID, "clientId", "sasl.oauthbearer.client.id")?,
            secret: Password::new(required(
                CLIENT_SECRET,
                "clientSecret",
                "sasl.oauthbearer.client.secret",
            )?),
            form,
            is_url_encoded: self
                .key(URL_ENCODE)
                .is_some_and(|it| it.eq_ignore_ascii_case("true")),
            truststore: self.truststore(),
            checks_host: true,
            system: self.system.clone(),
        };
        client.check()?;
        Ok(client)
    }

    /// The `ssl.*` keys are for the brokers. Those for the provider are options of the login module.
    fn truststore(&self) -> StoreConfig {
        let of_jvm = BTreeMap::from_iter(java_security::truststore_keys(self.system));
        let has_own =
            ["ssl.truststore.location", "ssl.truststore.certificates"].map(|it| self.option(it));
        let text = |name: &str| match (has_own, self.key("https.ca.location")) {
            ([None, None], None) => of_jvm.get(name).cloned(),
            ([None, None], Some(path)) => match name {
                "ssl.truststore.location" => Some(path.to_owned()),
                "ssl.truststore.type" => Some("PEM".to_owned()),
                _ => None,
            },
            _ => self.option(name).map(str::to_owned),
        };
        StoreConfig {
            kind: text("ssl.truststore.type").unwrap_or_else(|| "JKS".to_owned()),
            location: text("ssl.truststore.location"),
            password: text("ssl.truststore.password").map(Password::new),
            certificates: text("ssl.truststore.certificates").map(Password::new),
        }
    }

    fn msk_iam(&self) -> Result<MskIam, String> {
        // With other keys than these options ask for, the client would be somebody else.
        let mut options = ["awsProfileName", "awsRoleArn"].into_iter();
        if let Some(option) = options.find(|name| self.option(name).is_some()) {
            return Err(format!(
                "the option {option} is not supported: the keys of the IAM login come from the environment, such as \
                 AWS_ACCESS_KEY_ID or the role of a pod"
            ));
        }
        MskIam::new(self.brokers.iter().map(|it| &*it.host), self.env)
    }

    /// They are in librdkafka's key, or in the options `extension_*` or Strimzi's `oauth.sasl.extension.*`.
    fn extensions(&self) -> Result<BTreeMap<String, String>, String> {
        let listed = self.key("sasl.oauthbearer.extensions").into_iter();
        let listed = listed.flat_map(|list| list.split(','));
        let listed = listed.map(|pair| pair.trim().split_once('=').unwrap_or_default());
        let modules = self.context.iter().flat_map(|it| &it.modules);
        let options = modules
            .flat_map(|it| &it.options)
            .filter_map(|(key, value)| {
                let name = key
                    .strip_prefix("extension_")
                    .or(key.strip_prefix("oauth.sasl.extension."));
                Some((name?, value.reveal()))
            });
        let mut extensions = BTreeMap::new();
        for (key, value) in listed.chain(options) {
            let is_name =
                !matches!(key, "" | "auth") && key.bytes().all(|it| it.is_ascii_alphabetic());
            if !is_name || value.contains(char::is_control) {
                return Err(
                    "an extension of OAUTHBEARER must be NAME=VALUE, with only letters in its name"
                        .to_owned(),
                );
            }
            extensions.insert(key.to_owned(), value.to_owned());
        }
        Ok(extensions)
    }
}

/// The client that the options of Strimzi's login handler describe.
fn client_of_strimzi(options: &StrimziOptions<'_>) -> Result<ClientCredentials, String> {
    let other_grants = [
        "oauth.access.token",
        "oauth.client.assertion",
        "oauth.client.assertion.location",
        "oauth.password.grant.username",
        "oauth.refresh.token",
        "oauth.refresh.token.location",
    ];
    if let Some(option) = other_grants
        .into_iter()
        .find(|it| options.text(it).is_some())
    {
        return Err(format!(
            "{option} is not supported: use oauth.client.id and oauth.client.secret, or oauth.access.token.location"
        ));
    }
    let missing = |option: &str| format!("Strimzi's login handler needs the option {option}");
    let required = |option| options.text(option).ok_or_else(|| missing(option));
    let url = "oauth.token.endpoint.uri";
    let client = ClientCredentials {
        url: options.url(url)?.ok_or_else(|| missing(url))?,
        id: required("oauth.client.id")?,
        secret: Password::new(required("oauth.client.secret")?),
        form: options.token_form(),
        is_url_encoded: true,
        truststore: options.truststore(),
        checks_host: options.checks_host(),
        system: options.system.clone(),
    };
    client.check()?;
    Ok(client)
}

#[cfg(test)]
mod tests {
    use super::super::ClientConfig;
    use super::*;

    const OAUTH: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
        sasl.oauthbearer.token.endpoint.url=https://provider.invalid/token\n";

    fn source(file: &str) -> Result<Arc<TokenSource>, String> {
        let read = |_: &std::path::Path| Err(std::io::ErrorKind::NotFound.into());
        let config = ClientConfig::parse(file.as_bytes(), None, &|_| None, &read);
        match config.map_err(|error| error.to_string())?.token {
            Some(Tokens::Fetched(source, _)) => Ok(source),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn each_way_to_name_a_client_leads_to_the_same_source() {
        let sources = [
            format!("{CLIENT_ID}=a\n{CLIENT_SECRET}=hunter2\n{SCOPE}=s"),
            format!(
                "{HANDLER}={KAFKA_PACKAGE}OAuthBearerLoginCallbackHandler\nsasl.jaas.config=M required clientId=a clientSecret=hunter2 scope=s;"
            ),
            format!(
                "sasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret=hunter2\n{SCOPE}=s"
            ),
            format!("{CLIENT_ID}=a\n{CLIENT_SECRET}=other\n{SCOPE}=s"),
        ];
        let sources = sources.map(|lines| source(&format!("{OAUTH}{lines}")).unwrap());
        let is_shared = sources.each_ref().map(|it| Arc::ptr_eq(it, &sources[0]));
        assert_eq!(is_shared, [true, true, true, false]);
        assert!(!format!("{:?}", sources[0]).contains("hunter2"));
    }

    #[test]
    fn a_secret_leaves_this_machine_unencrypted_only_on_request() {
        let client = format!("{OAUTH}{CLIENT_ID}=a\n{CLIENT_SECRET}=hunter2\n");
        let exposed = format!("{client}{URL}=http://provider.invalid/token\n");
        assert!(source(&exposed).unwrap_err().contains("is not encrypted"));
        assert!(source(&format!("{exposed}{ALLOW_HTTP}=true")).is_ok());
        assert!(source(&format!("{client}{URL}=http://localhost:1/token")).is_ok());
    }

    #[test]
    fn what_cannot_be_done_is_refused_without_the_secret() {
        let client = format!("{OAUTH}{CLIENT_ID}=a\n{CLIENT_SECRET}=hunter2\n");
        let msk = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=AWS_MSK_IAM\n";
        for (file, words) in [
            (
                format!("{OAUTH}{CLIENT_SECRET}=hunter2"),
                "also needs sasl.oauthbearer.client.credentials.client.id",
            ),
            (format!("{client}{WINDOW_FACTOR}=2"), "from 0.5 to 1.0"),
            (
                format!("{client}{HANDLER}=com.example.Handler"),
                "Java class",
            ),
            (
                format!("{client}{}=/key", ASSERTIONS[1]),
                "only supported grant",
            ),
            (format!("{client}https.ca.location=/no/file"), "/no/file"),
            (
                format!("{msk}bootstrap.servers=localhost:1"),
                "set AWS_REGION",
            ),
            (
                format!("{msk}sasl.jaas.config=M required awsRoleArn=r;"),
                "awsRoleArn is not supported",
            ),
        ] {
            let error = source(&file).unwrap_err();
            assert!(
                error.contains(words) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
