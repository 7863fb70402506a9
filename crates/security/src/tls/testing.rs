//! Makes certificates for tests.

#![allow(clippy::unwrap_used, reason = "only tests run this")]
#![cfg_attr(not(test), allow(dead_code, reason = "other crates use only a part"))]

use std::path::PathBuf;

use ottla_config::{BrokerConfig, SslConfig};
use ottla_protocol::ids::Timestamp;
use rcgen::{
    CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, SanType, date_time_ymd,
};
use rustls::pki_types::CertificateDer;

use super::der;
use super::der::SEQUENCE;

/// A day on which the certificates of this module are valid.
pub(crate) const NOW: Timestamp = Timestamp(1_800_000_000_000);

/// A certificate with its key.
pub struct Made {
    pub params: CertificateParams,
    pub key: KeyPair,
    pub certificate: rcgen::Certificate,
    /// The certificate in a form that rcgen does not make, which takes precedence.
    altered: Option<CertificateDer<'static>>,
}

impl Made {
    /// Key and certificate as in a PEM keystore.
    pub fn pem(&self) -> String {
        self.key.serialize_pem() + &self.certificate.pem()
    }

    pub fn der(&self) -> CertificateDer<'static> {
        let der = self.altered.as_ref().unwrap_or(self.certificate.der());
        der.clone()
    }
}

/// The parameters of a certificate for `name` that is valid from 2020 to 2040.
pub fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    (params.distinguished_name).push(DnType::CommonName, name);
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(2040, 1, 1);
    params
}

pub fn self_signed(params: CertificateParams) -> Made {
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    Made {
        params,
        key,
        certificate,
        altered: None,
    }
}

pub fn ca(name: &str) -> Made {
    let mut params = params(name);
    params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    self_signed(params)
}

pub fn signed_by(ca: &Made, params: CertificateParams) -> Made {
    let key = KeyPair::generate().unwrap();
    let issuer = Issuer::from_params(&ca.params, &ca.key);
    let certificate = params.signed_by(&key, &issuer).unwrap();
    Made {
        params,
        key,
        certificate,
        altered: None,
    }
}

/// A certificate for `localhost`.
pub fn server(ca: &Made) -> Made {
    let mut params = params("broker");
    params.subject_alt_names = vec![SanType::DnsName("localhost".try_into().unwrap())];
    signed_by(ca, params)
}

pub fn write(dir: &tempfile::TempDir, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
    let path = dir.path().join(name);
    std::fs::write(&path, content).unwrap();
    path
}

/// The configuration of a listener that has these keys.
pub(crate) fn ssl_config(keys: &[(&str, &str)]) -> SslConfig {
    let config = BrokerConfig::with_overrides(keys.iter().copied()).unwrap();
    SslConfig::new(|name| config.value_for_listener("SSL", name))
}

/// A certificate in version 1 of X.509 for `name`, as `openssl x509 -req` makes them.
pub fn version1(ca: &Made, name: &str) -> Made {
    // Without the version in front and the extensions at the end.
    altered(ca, name, |fields| *fields = fields[1..7].to_vec())
}

/// A certificate for `name` whose eight encoded fields are changed before `ca` signs them.
pub(crate) fn altered(ca: &Made, name: &str, change: impl FnOnce(&mut Vec<Vec<u8>>)) -> Made {
    use rcgen::SigningKey;
    let mut params = params(name);
    params.use_authority_key_identifier_extension = true;
    let mut made = signed_by(ca, params);
    let der = made.der();
    let [signed, algorithm, _] = elements(&der);
    let mut fields = Vec::from(elements::<8>(signed).map(<[u8]>::to_vec));
    change(&mut fields);
    let signed = encode(0x30, &fields.concat());
    let signature = [&[0], &ca.key.sign(&signed).unwrap()[..]].concat();
    let parts = [&signed, algorithm, &encode(3, &signature)].concat();
    made.altered = Some(encode(0x30, &parts).into());
    made
}

/// The `N` encoded elements of a sequence.
fn elements<const N: usize>(encoded: &[u8]) -> [&[u8]; N] {
    der::elements(SEQUENCE, encoded)
        .unwrap()
        .try_into()
        .unwrap()
}

pub(crate) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).unwrap().to_be_bytes();
    [&[tag, 0x82], &length[..], content].concat()
}
