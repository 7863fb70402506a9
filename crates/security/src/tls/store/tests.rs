use ottla_protocol::testing::add_to_corpus;
use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
use proptest::prelude::*;
use sha1::{Digest, Sha1};

use super::super::testing::{Made, ca, server, ssl_config, write};
use super::*;

fn error(keys: &[(&str, &str)]) -> String {
    match keystore(&ssl_config(keys)) {
        Ok(_) => panic!("{keys:?} is accepted"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn pkcs12_stores_are_read_under_both_types() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca("ca");
    let server = server(&ca);
    let certificate = |der: &[u8]| Certificate::from_der(der).unwrap();
    let chain = [certificate(&server.der()), certificate(&ca.der())];
    let key = PrivateKey::from_der(&server.key.serialize_der()).unwrap();
    let mut store = KeyStore::new();
    let entry = PrivateKeyChain::new("id", key, chain);
    store.add_entry("broker", KeyStoreEntry::PrivateKeyChain(entry));
    let bytes = store.writer("changeit").write().unwrap();
    let path = write(&dir, "k.jks", &bytes);
    let location = ("ssl.keystore.location", path.to_str().unwrap());
    for kind in ["JKS", "PKCS12", "pkcs12"] {
        let keys = [
            location,
            ("ssl.keystore.type", kind),
            ("ssl.keystore.password", "changeit"),
        ];
        let read = keystore(&ssl_config(&keys)).expect(kind).remove(0);
        assert_eq!(read.key.secret_der(), server.key.serialize_der());
        assert_eq!(read.certificates.len(), 2);
    }
    let wrong = error(&[location, ("ssl.keystore.password", "other")]);
    assert!(
        wrong.ends_with("cannot be opened with ssl.keystore.password: the password is wrong"),
        "{wrong}"
    );
    assert!(error(&[location]).contains("needs ssl.keystore.password"));
    // No prefix of the file is accepted, and none makes the parser panic.
    for length in (0..bytes.len()).step_by(97) {
        std::fs::write(&path, &bytes[..length]).unwrap();
        error(&[location, ("ssl.keystore.password", "changeit")]);
    }

    let mut store = KeyStore::new();
    store.add_entry("ca", KeyStoreEntry::Certificate(certificate(&ca.der())));
    let path = write(&dir, "t.p12", store.writer("changeit").write().unwrap());
    let path = path.to_str().unwrap();
    let keys = [
        ("ssl.truststore.location", path),
        ("ssl.truststore.password", "changeit"),
    ];
    let trusted = truststore(&ssl_config(&keys).truststore).unwrap().unwrap();
    assert_eq!(trusted, [ca.der()]);
    let as_keystore = [
        ("ssl.keystore.location", path),
        ("ssl.keystore.password", "changeit"),
    ];
    assert!(error(&as_keystore).ends_with("contains no private key: it looks like a truststore"));
}

/// A JKS file with the key of `made` under each alias. Files of the real keytool are in the suite `key-stores`.
fn jks(made: &Made, aliases: &[&str], password: &str, key_password: &str) -> Vec<u8> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat();
    let der = |tag: u8, bytes: &[u8]| [&[tag, 0x84][..], &sized(bytes)].concat();
    let hash = |bytes: &[u8]| Sha1::digest([&pbe::utf16(key_password), bytes].concat()).to_vec();
    let (key, salt) = (made.key.serialize_der(), vec![7; 20]);
    let masks = std::iter::successors(Some(hash(&salt)), |last| Some(hash(last)));
    let masked = key.iter().zip(masks.flatten()).map(|(one, two)| one ^ two);
    let protected = [salt.clone(), masked.collect(), hash(&key)].concat();
    let algorithm = der(0x30, b"\x06\x0a\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01");
    let key = der(0x30, &[algorithm, der(4, &protected)].concat());
    let mut file = b"\xfe\xed\xfe\xed\0\0\0\x02".to_vec();
    file.extend((aliases.len() as u32).to_be_bytes());
    for alias in aliases {
        file.extend([0, 0, 0, 1, 0, alias.len() as u8]);
        file.extend(
            [
                alias.as_bytes(),
                &[0; 8],
                &sized(&key),
                b"\0\0\0\x01\0\x05X.509",
            ]
            .concat(),
        );
        file.extend(sized(&made.der()));
    }
    let checksum = Sha1::digest([&pbe::utf16(password)[..], b"Mighty Aphrodite", &file].concat());
    [file, checksum.to_vec()].concat()
}

fn pkcs12_of(made: &Made, password: &str) -> Vec<u8> {
    let key = PrivateKey::from_der(&made.key.serialize_der()).unwrap();
    let entry = PrivateKeyChain::new("id", key, [Certificate::from_der(&made.der()).unwrap()]);
    let mut store = KeyStore::new();
    store.add_entry("broker", KeyStoreEntry::PrivateKeyChain(entry));
    let writer = store.writer(password);
    let writer = writer.encryption_iterations(10).mac_iterations(10);
    writer.write().unwrap()
}

#[test]
fn a_jks_store_has_two_passwords_and_needs_none_to_be_trusted() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(&ca("ca"));
    let path = write(&dir, "k.jks", jks(&server, &["broker"], "störe", "key"));
    let path = path.to_str().unwrap();
    let keys = [
        ("ssl.keystore.location", path),
        ("ssl.keystore.password", "störe"),
        ("ssl.key.password", "key"),
    ];
    let read = keystore(&ssl_config(&keys)).unwrap().remove(0);
    assert_eq!(read.key.secret_der(), server.key.serialize_der());
    assert_eq!(read.certificates, [server.der()]);
    assert!(error(&keys[..2]).ends_with("a password of its own: set ssl.key.password"));
    assert!(error(&[keys[0], ("ssl.keystore.password", "key")]).ends_with("is wrong"));
    let config = ssl_config(&[("ssl.truststore.location", path)]);
    assert_eq!(
        truststore(&config.truststore).unwrap().unwrap(),
        [server.der()]
    );
}

#[test]
fn the_work_for_a_file_is_limited() {
    let made = ca("ca");
    let read = |bytes: &[u8], iterations| {
        let budget = &mut Budget(iterations);
        let store = super::KeyStore::load(bytes, Some("a"), budget)?;
        let keys = store
            .into_keys(&["a"], budget)
            .map_err(|(_, error)| error)?;
        Ok(keys.len())
    };
    // The checksum, the certificates and the key take ten each.
    let store = pkcs12_of(&made, "a");
    assert_eq!(read(&store, 30), Ok(1));
    assert_eq!(read(&store, 29), Err(KeyStoreError::Effort));
    assert_eq!(read(&jks(&made, &["k"; 256], "a", "a"), 0), Ok(256));
    let too_many = jks(&made, &["k"; 257], "a", "a");
    assert_eq!(read(&too_many, 0), Err(KeyStoreError::TooManyKeys));
    let nested = [&b"\x30\x80\x02\x01\x03"[..], &b"\x30\x80".repeat(100_000)].concat();
    assert_eq!(read(&nested, 0), Err(KeyStoreError::Damaged));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_changed_store_gives_its_own_key_or_an_error(
        is_jks: bool, at: prop::sample::Index, byte: u8, has_password: bool
    ) {
        let made = ca("ca");
        let mut bytes = if is_jks { jks(&made, &["k"], "", "") } else { pkcs12_of(&made, "") };
        add_to_corpus("key_store", &[&bytes]);
        *at.get_mut(&mut bytes) = byte;
        let budget = &mut Budget(1000);
        let store = super::KeyStore::load(&bytes, has_password.then_some(""), budget);
        let keys = store.ok().and_then(|store| store.into_keys(&[""], budget).ok());
        for entry in keys.into_iter().flatten().filter(|_| has_password) {
            prop_assert_eq!(entry.key.secret_der(), made.key.serialize_der());
            prop_assert_eq!(entry.certificates, [made.der()]);
        }
    }
}

#[test]
fn other_formats_are_explained() {
    let dir = tempfile::tempdir().unwrap();
    let secret = b"\xce\xce\xce\xce\0\0\0\x02\0\0\0\x01\0\0\0\x03\0\0\0\0\0\0\0\0\0\0";
    for (bytes, words) in [
        (&secret[..], "-srcstoretype JCEKS -destkeystore"),
        (&secret[..10], "is damaged or cut off"),
        (b"", "is empty"),
        (b"/u3+7QAAAAI=\n", "is a store in Base64"),
        (b"<html>", "is neither a JKS, a JCEKS nor a PKCS#12 file"),
        (&ca("ca").der()[..], "is a single certificate in DER"),
        (&vec![0; (16 << 20) + 1][..], "is larger than 16 MiB"),
    ] {
        let path = write(&dir, "store", bytes);
        let message = error(&[("ssl.keystore.location", path.to_str().unwrap())]);
        assert!(message.contains(words), "{message}");
    }
    let pem = write(&dir, "broker.pem", server(&ca("ca")).pem());
    let pem = ("ssl.keystore.location", pem.to_str().unwrap());
    assert!(error(&[pem]).ends_with("is a PEM file: set ssl.keystore.type=PEM"));
    assert!(error(&[pem, ("ssl.keystore.type", "BKS")]).contains("use JKS, PKCS12, JCEKS or PEM"));
}

#[test]
fn pem_comes_from_files_and_from_the_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let server = server(&ca("ca"));
    let utf16: Vec<u8> = std::iter::once(0xfeff)
        .chain(server.pem().encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect();
    let (file, wide) = (
        write(&dir, "a.pem", server.pem()),
        write(&dir, "b.pem", utf16),
    );
    let (key, chain) = (server.key.serialize_pem(), server.certificate.pem());
    let pem = ("ssl.keystore.type", "PEM");
    let inline = [
        pem,
        ("ssl.keystore.key", &key),
        ("ssl.keystore.certificate.chain", &chain),
    ];
    let file = ("ssl.keystore.location", file.to_str().unwrap());
    let wide = ("ssl.keystore.location", wide.to_str().unwrap());
    for keys in [&inline[..], &[pem, file], &[pem, wide]] {
        let read = keystore(&ssl_config(keys)).unwrap();
        assert_eq!(read[0].certificates, [server.der()]);
    }
    for (keys, message) in [
        (&inline[1..], "set ssl.keystore.type=PEM"),
        (&inline[..2], "also needs ssl.keystore.certificate.chain"),
        (&[inline[0], inline[2]], "also needs ssl.keystore.key"),
        (&[pem, file, inline[1]], "cannot be combined"),
        (
            &[pem, file, ("ssl.keystore.password", "x")],
            "cannot be used with PEM",
        ),
        (&[], "there is no certificate"),
    ] {
        assert!(error(keys).contains(message), "{message}: {}", error(keys));
    }
}
