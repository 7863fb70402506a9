//! What checks the tickets and tokens of a listener's clients, beyond the signing keys of Kafka's own validator.

use std::sync::Arc;

use ottla_config::SystemProperties;
use ottla_config::sasl::external_logins::ExternalLogins;
use ottla_config::sasl::strimzi::StrimziConfig;
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::gssapi::Acceptor;
use super::oauthbearer::RefreshingJwks;
use super::oauthbearer::groups_claim::GroupsClaim;
use super::oauthbearer::strimzi::StrimziValidator;
use crate::http_get::Proxies;

/// Has a field for each one of [`ExternalLogins`].
#[derive(Debug, Default)]
pub struct Verifiers {
    pub(super) kerberos: Option<Acceptor>,
    pub(super) strimzi_bearer: Option<StrimziValidator>,
    pub(super) strimzi_plain: Option<StrimziValidator>,
    /// For Kafka's validator. Strimzi's have their own.
    pub(super) groups: Option<GroupsClaim>,
}

impl Verifiers {
    /// Read the keytab and the truststores. `sibling` is another listener of this node with Kerberos.
    pub(super) fn open(
        listener: &str,
        config: &ExternalLogins,
        system: &SystemProperties,
        sibling: Option<&Acceptor>,
    ) -> Result<Self, String> {
        let proxies = Proxies::new(system, &|name| std::env::var(name).ok());
        let groups = config.groups_claim.as_ref();
        let strimzi =
            |config: &StrimziConfig| StrimziValidator::open(listener, config, groups, &proxies);
        let kerberos = config
            .kerberos
            .as_ref()
            .map(|it| Acceptor::open(it, system, sibling));
        Ok(Self {
            kerberos: kerberos.transpose()?,
            strimzi_bearer: config.strimzi_bearer.as_ref().map(strimzi).transpose()?,
            strimzi_plain: config.strimzi_plain.as_ref().map(strimzi).transpose()?,
            groups: groups
                .map(|claim| GroupsClaim::new(claim, None))
                .transpose()?,
        })
    }

    pub(super) fn signing_keys(&self) -> impl Iterator<Item = &Arc<RefreshingJwks>> {
        self.strimzi().filter_map(StrimziValidator::signing_keys)
    }

    /// Whether the keytab cannot be used, or the identity provider does not answer logins.
    pub(super) fn problems(&self, listener: &str) -> impl Iterator<Item = Problem> {
        let keytab = self.kerberos.as_ref().and_then(Acceptor::keytab_failure);
        let provider = self.strimzi().find_map(StrimziValidator::provider_failure);
        let all = [
            (
                keytab,
                Kind::KeytabUnusable,
                "cannot use its keytab, so tickets with a new key are refused",
            ),
            (
                provider,
                Kind::ProviderFailing,
                "refuses logins, because its identity provider fails",
            ),
        ];
        all.into_iter().filter_map(move |(error, kind, text)| {
            let subject = Subject::Listener(listener.to_owned());
            Some(
                Problem::new(kind, subject, format!("listener {listener} {text}"))
                    .with_detail(error?),
            )
        })
    }

    fn strimzi(&self) -> impl Iterator<Item = &StrimziValidator> {
        self.strimzi_bearer.iter().chain(&self.strimzi_plain)
    }
}
