//! Whole certificates, separated by `----`: a trusted one, and the chain of a peer. `trust_manager` gets behind the
//! signatures, but only with extensions.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_protocol::ids::Timestamp;
use ottla_security::tls::TrustManager;
use rustls::pki_types::{CertificateDer, ServerName};

/// As in the unit tests that add to the corpus.
const NOW: Timestamp = Timestamp(1_800_000_000_000);

fuzz_target!(|data: &[u8]| {
    let mut certificates = Vec::new();
    let mut rest = data;
    while let Some(end) = rest.windows(4).position(|it| it == b"----") {
        certificates.push(CertificateDer::from(rest[..end].to_vec()));
        rest = &rest[end + 4..];
    }
    certificates.push(CertificateDer::from(rest.to_vec()));
    let (trusted, chain) = certificates.split_at(1);
    let Ok(trust) = TrustManager::new(trusted) else {
        return;
    };
    let host = ServerName::try_from("localhost").expect("a name");
    for verdict in [
        trust.check_client(chain, NOW),
        trust.check_server(chain, Some(&host), NOW),
    ] {
        // A refusal is logged, and names what the peer has sent.
        if let Err(refusal) = verdict {
            assert!(!refusal.to_string().contains(char::is_control));
        }
    }
});
