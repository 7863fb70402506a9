//! Keystores, truststores and encrypted keys: the input is a JKS, JCEKS or PKCS#12 file, a key, or the bags
//! of a PKCS#12 file.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_security::tls::{Budget, KeyStore};
use rcgen::generate_simple_self_signed;

/// Few iterations, so that the time goes into the parsers.
const ITERATIONS: u32 = 64;
/// Those of the unit tests that add to the corpus.
const PASSWORDS: [&str; 2] = ["", "s3cret"];

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = u16::try_from(content.len()).unwrap().to_be_bytes();
    // With the short form, the fuzzer has only one byte to change.
    if content.len() < 128 {
        return [&[tag, length[1]][..], &content].concat();
    }
    [&[tag, 0x82][..], &length, &content].concat()
}

/// An object identifier below 1.2.840.113549.1.
fn pkcs(numbers: &[u8]) -> Vec<u8> {
    der(6, &[b"\x2a\x86\x48\x86\xf7\x0d\x01", numbers])
}

/// A type and its value, as in a bag or in an attribute.
fn typed(kind: &[u8], tag: u8, value: &[u8], behind: &[u8]) -> Vec<u8> {
    der(0x30, &[&pkcs(kind), &der(tag, &[value]), behind])
}

fn read(bytes: &[u8]) {
    // Without a password no checksum stands in the way.
    for password in [None, Some("")] {
        let budget = &mut Budget(ITERATIONS);
        if let Ok(store) = KeyStore::load(bytes, password, budget) {
            let keys = store.into_keys(&PASSWORDS, budget).unwrap_or_default();
            assert!(keys.iter().all(|key| !key.certificates.is_empty()));
        }
    }
}

fn fill_corpus() {
    // In the stores of the unit tests, the bags are encrypted.
    let made = generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let name = typed(&[9, 20], 0x31, b"\x1e\x02\0k", &[]);
    let id = typed(&[9, 21], 0x31, b"\x04\x01\x07", &[]);
    let attributes = der(0x31, &[&name, &id]);
    let certificate = typed(&[9, 22, 1], 0xa0, &der(4, &[made.cert.der()]), &[]);
    let certificate = typed(&[12, 10, 1, 3], 0xa0, &certificate, &attributes);
    let key = typed(
        &[12, 10, 1, 1],
        0xa0,
        &made.signing_key.serialize_der(),
        &attributes,
    );
    add_to_corpus("key_store", &[&der(0x30, &[&key, &certificate])]);
    // Keys in the older schemes, and with scrypt. No password fits, which shows only after they are decrypted.
    let salt = der(4, &[&[1; 8]]);
    let parameters = der(0x30, &[&salt, b"\x02\x01\x02"]);
    let older = [3, 6, 10, 11].map(|it| pkcs(&[5, it])).into_iter();
    let older = older.chain((1..=6).map(|it| pkcs(&[12, 1, it])));
    let jceks = b"\x06\x09\x2b\x06\x01\x04\x01\x2a\x02\x13\x01".to_vec();
    let costs = der(0x30, &[&salt, b"\x02\x01\x04\x02\x01\x01\x02\x01\x01"]);
    let scrypt = der(
        0x30,
        &[b"\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x04\x0b", &costs],
    );
    let aes = der(
        0x30,
        &[
            b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x01\x2a\x04\x10",
            &[2; 16],
        ],
    );
    let algorithms = older
        .chain([jceks])
        .map(|it| der(0x30, &[&it, &parameters]));
    for algorithm in algorithms.chain([der(0x30, &[&pkcs(&[5, 13]), &der(0x30, &[&scrypt, &aes])])])
    {
        add_to_corpus(
            "key_store",
            &[&der(0x30, &[&algorithm, &der(4, &[&[3; 16]])])],
        );
    }
}

fuzz_target!(init: fill_corpus(), |bytes: &[u8]| check(bytes));

fn check(bytes: &[u8]) {
    read(bytes);
    // As the key of a JKS file, the input takes the same way as an encrypted PEM key.
    let length = u32::try_from(bytes.len()).unwrap().to_be_bytes();
    let entry = b"\xfe\xed\xfe\xed\0\0\0\x01\0\0\0\x01\0\0\0\x01\0\0\0\0\0\0\0\0\0\0";
    read(&[&entry[..], &length, bytes, b"\0\0\0\x01\0\0\0\0"].concat());
    // As the bags of a PKCS#12 file: version, content, safes and safe, all of indefinite length.
    let data = b"\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01\xa0\x80\x04\x84";
    let content = |bytes: &[u8]| {
        let length = u32::try_from(bytes.len()).unwrap().to_be_bytes();
        [&data[..], &length, bytes, &[0; 4]].concat()
    };
    let safes = [&b"\x30\x80"[..], &content(bytes), &[0; 2]].concat();
    read(&[&b"\x30\x80\x02\x01\x03"[..], &content(&safes), &[0; 2]].concat());
}
