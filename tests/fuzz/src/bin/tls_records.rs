//! The records of a TLS client after its handshake: they are found and decrypted however they are cut into pieces, and
//! arbitrary bytes behind them are not taken for one.
#![no_main]

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use ottla_network::transport::tls::records::RecordReader;
use ottla_fuzz::add_to_corpus;
use rustls::crypto::aws_lc_rs::cipher_suite::{TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, TLS13_AES_256_GCM_SHA384};
use rustls::crypto::cipher::{AeadKey, Iv, OutboundChunks, OutboundPlainMessage};
use rustls::{ConnectionTrafficSecrets, ContentType, ProtocolVersion, SupportedCipherSuite};

/// The records of `messages`.
fn encrypt(suite: SupportedCipherSuite, messages: &[&[u8]]) -> Vec<u8> {
    let (key, iv) = (AeadKey::from([7; 32]), Iv::new([9; 12]));
    let mut encrypter = match suite {
        SupportedCipherSuite::Tls13(suite) => suite.aead_alg.encrypter(key, iv),
        SupportedCipherSuite::Tls12(suite) => suite.aead_alg.encrypter(key, iv.as_ref(), &[]),
    };
    let records = messages.iter().zip(0..).map(|(message, sequence)| {
        let message = OutboundPlainMessage {
            typ: ContentType::ApplicationData,
            version: ProtocolVersion::TLSv1_2,
            payload: OutboundChunks::Single(message),
        };
        let record = encrypter.encrypt(message, sequence).expect("a record");
        record.encode()
    });
    records.collect::<Vec<_>>().concat()
}

fn fill_corpus() {
    for suite in [0, 1] {
        add_to_corpus(
            "tls_records",
            &[
                &[suite, 6],
                b"one\xff\xfftwo\xff\x17\x03\x03\0\x20",
                &[0; 32],
            ],
        );
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let [first, piece, data @ ..] = data else {
        return;
    };
    let (key, iv) = (AeadKey::from([7; 32]), Iv::new([9; 12]));
    let (suite, secrets) = match first % 2 {
        0 => (
            TLS13_AES_256_GCM_SHA384,
            ConnectionTrafficSecrets::Aes256Gcm { key, iv },
        ),
        _ => (
            TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv },
        ),
    };
    let mut parts: Vec<_> = data.split(|byte| *byte == 0xff).collect();
    let behind = parts.pop().unwrap_or_default();
    let sent = [&encrypt(suite, &parts), behind].concat();

    let mut records = RecordReader::new(suite, (0, secrets), BytesMut::new()).expect("a key");
    let mut messages = Vec::new();
    'received: for piece in sent.chunks(usize::from(*piece) + 1) {
        records.received.extend_from_slice(piece);
        loop {
            let is_ready = records.is_ready();
            let next = records.next_record();
            assert_eq!(is_ready, !matches!(next, Ok(None)));
            match next {
                Ok(None) => break,
                Err(_) => break 'received,
                Ok(Some(mut record)) => match records.decrypt(&mut record) {
                    Ok(plain) => messages.push(plain.payload.to_vec()),
                    Err(_) => break 'received,
                },
            }
        }
    }
    assert_eq!(messages, parts);
}
