//! Keystores, truststores and encrypted keys: the input is a JKS, JCEKS or PKCS#12 file, with the password `secret`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_broker::security::tls::{Budget, KeyStore};

/// Few iterations, so that the time goes into the parsers.
const ITERATIONS: u32 = 64;

fn read(bytes: &[u8]) {
    // Without a password no checksum stands in the way.
    for password in [None, Some("secret")] {
        let budget = &mut Budget(ITERATIONS);
        if let Ok(store) = KeyStore::load(bytes, password, budget) {
            let keys = store.into_keys(&["secret", ""], budget).unwrap_or_default();
            assert!(keys.iter().all(|key| !key.certificates.is_empty()));
        }
    }
}

fuzz_target!(|bytes: &[u8]| {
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
});
