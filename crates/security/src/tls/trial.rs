//! Certificates for a trial: a CA of their own, a broker and a client.

use std::time::Duration;

use ottla_protocol::ids::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use uuid::Uuid;

/// How long they are valid. Some clients reject more than 398 days.
const VALID: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// The clock of a client may be a little slow.
const TOLERANCE: Duration = Duration::from_secs(60 * 60);

/// PEM text for three files.
pub struct TrialCertificates {
    /// The certificate of the CA, for truststores. Its private key is thrown away.
    pub ca: String,
    /// Private key and certificate of the broker, for its keystore.
    pub broker: String,
    /// Private key and certificate of a client.
    pub client: String,
}

impl std::fmt::Debug for TrialCertificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TrialCertificates").finish_non_exhaustive()
    }
}

impl TrialCertificates {
    /// Make certificates for a broker that clients reach under `hosts`, names or addresses, and for the client `user`.
    ///
    /// # Errors
    /// Fails when a host is not a valid name.
    pub fn new(hosts: &[String], user: &str, now: Timestamp) -> Result<Self, rcgen::Error> {
        // During a renewal, a truststore has two of these CAs. OpenSSL would try only the first one with the same name.
        let mut ca = params(&format!("Ottla trial CA {}", Uuid::new_v4()), now);
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let ca_key = KeyPair::generate()?;
        let ca_pem = ca.self_signed(&ca_key)?.pem();
        let issuer = Issuer::new(ca, ca_key);

        let mut broker = CertificateParams::new(hosts)?;
        let name = hosts.first().map_or("localhost", String::as_str);
        let common = params(name, now);
        broker.distinguished_name = common.distinguished_name;
        (broker.not_before, broker.not_after) = (common.not_before, common.not_after);
        let mut client = params(user, now);
        client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        broker.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            // Brokers connect to each other with the same certificate.
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let signed = |mut params: CertificateParams| {
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            // Strict checks, which Python makes from 3.13 on, require it.
            params.use_authority_key_identifier_extension = true;
            let key = KeyPair::generate()?;
            let certificate = params.signed_by(&key, &issuer)?;
            Ok::<_, rcgen::Error>(key.serialize_pem() + &certificate.pem())
        };
        Ok(Self {
            broker: signed(broker)?,
            client: signed(client)?,
            ca: ca_pem,
        })
    }
}

fn params(common_name: &str, now: Timestamp) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    (params.distinguished_name).push(DnType::CommonName, common_name);
    let since_epoch = Duration::from_millis(u64::try_from(now.0).unwrap_or(0));
    let now = date_time_ymd(1970, 1, 1) + since_epoch;
    params.not_before = now - TOLERANCE;
    params.not_after = now + VALID;
    params
}
