//! Certificates of peers. The input changes a valid chain; or it becomes the value of an extension that a trusted CA
//! signs, so that the rules behind the signatures see it, too.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_protocol::ids::Timestamp;
use ottla_security::tls::TrustManager;
use rcgen::{BasicConstraints, CertificateParams, CustomExtension, DnType, IsCa, Issuer, KeyPair, PKCS_ED25519};
use rustls::pki_types::{CertificateDer, ServerName};

const NOW: Timestamp = Timestamp(1_800_000_000_000);
/// The last numbers of the ids of extensions below 2.5.29.
const EXTENSIONS: [u64; 11] = [14, 15, 17, 19, 30, 32, 33, 35, 36, 37, 54];
/// From the root down.
const NAMES: [&str; 4] = ["Root CA", "Upper CA", "Lower CA", "a.example.com"];

static KEYS: LazyLock<[KeyPair; 4]> =
    LazyLock::new(|| NAMES.map(|_| KeyPair::generate_for(&PKCS_ED25519).unwrap()));
static VALID: LazyLock<Vec<CertificateDer<'static>>> = LazyLock::new(|| chain(Default::default()));

/// The certificates of `NAMES` with these extensions, the root last.
fn chain(extensions: [Vec<CustomExtension>; 4]) -> Vec<CertificateDer<'static>> {
    let (mut chain, mut issuer) = (Vec::new(), None);
    for ((name, key), extensions) in NAMES.into_iter().zip(&*KEYS).zip(extensions) {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.custom_extensions = extensions;
        if name.ends_with("CA") {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let certificate = match &issuer {
            Some(issuer) => params.signed_by(key, issuer),
            None => params.self_signed(key),
        };
        chain.insert(0, certificate.unwrap().der().clone());
        issuer = Some(Issuer::new(params, key));
    }
    chain
}

fn is_accepted(chain: &[CertificateDer<'_>]) -> bool {
    let trust = TrustManager::new(&VALID[3..]).unwrap();
    let host = ServerName::try_from(NAMES[3]).unwrap();
    let verdicts = [
        trust.check_client(chain, NOW),
        trust.check_server(chain, Some(&host), NOW),
    ];
    for refusal in verdicts.iter().filter_map(|verdict| verdict.as_ref().err()) {
        assert!(!refusal.to_string().contains(char::is_control));
    }
    verdicts.iter().any(Result::is_ok)
}

fn fill_corpus() {
    add_to_corpus("trust_manager", &[&[0, 0, 0], &VALID[0][..4]]);
    let extensions: [(u64, &[u8]); 10] = [
(14, b"\x04\x01a"),
(15, b"\x03\x02\x01\x86"),
(17, b"\x30\x28\x82\x0da.example.com\x87\x04\x7f\0\0\x01\x81\x05a@b.c\x86\x0ahttp://b.c"),
(19, b"\x30\x06\x01\x01\xff\x02\x01\x01"),
(30, b"\x30\x28\xa0\x0f\x30\x0d\x82\x0bexample.com\xa1\x15\x30\x0a\x87\x08\x0a\0\0\0\xff\0\0\0\x30\x07\x81\x05d@b.c"),
(32, b"\x30\x06\x30\x04\x06\x02\x2a\x03"),
(33, b"\x30\x0a\x30\x08\x06\x02\x2a\x03\x06\x02\x2a\x04"),
(36, b"\x30\x06\x80\x01\0\x81\x01\x01"),
(37, b"\x30\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x02"),
(54, b"\x02\x01\0"),
];
    let encoded = |which: u8, (id, value): (u64, &[u8])| {
        let kind = EXTENSIONS.iter().position(|it| *it == id).unwrap();
        [&[which, kind as u8, value.len() as u8][..], value].concat()
    };
    // Each one in a CA or in the last certificate, which also has names and a policy.
    let last = [encoded(2, extensions[2]), encoded(2, extensions[5])].concat();
    for extension in extensions {
        for which in 0..3 {
            add_to_corpus("trust_manager", &[&[64], &encoded(which, extension), &last]);
        }
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    match data {
        // The lower bits choose a certificate, then come a position and what is written there.
        [which @ 0..64, high, low, bytes @ ..] => {
            let (mut changed, which) = (VALID[..3].to_vec(), usize::from(*which) % 3);
            let mut der = changed[which].to_vec();
            let at = usize::from(u16::from_be_bytes([*high, *low])) % der.len();
            der.splice(at..der.len().min(at + bytes.len()), bytes.iter().copied());
            // Between the header, and the algorithm and the signature of Ed25519.
            let signed = &VALID[which][4..VALID[which].len() - 74];
            let is_intact = der.windows(signed.len()).any(|window| window == signed);
            changed[which] = der.into();
            assert!(!is_accepted(&changed) || is_intact);
        }
        // Extensions, each as the certificate, the kind, the length and the value.
        [_, rest @ ..] => {
            let (mut extensions, mut rest) = (<[Vec<_>; 4]>::default(), rest);
            while let [which, kind, length, tail @ ..] = rest {
                let (value, behind) = tail.split_at(tail.len().min(usize::from(*length)));
                let id = [2, 5, 29, EXTENSIONS[usize::from(*kind) % EXTENSIONS.len()]];
                let mut extension = CustomExtension::from_oid_content(&id, value.to_vec());
                extension.set_criticality(*which >= 128);
                extensions[1 + usize::from(*which) % 3].push(extension);
                rest = behind;
            }
            let chain = chain(extensions);
            is_accepted(&[&chain[0], &chain[2], &chain[1]].map(Clone::clone));
            is_accepted(&chain);
            assert!(!is_accepted(&chain[..2]), "a CA is missing");
        }
        [] => {}
    }
}
