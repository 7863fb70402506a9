use ottla_protocol::testing::add_to_corpus;
use pkcs8::PrivateKeyInfoRef;
use pkcs8::pkcs5::pbes2::Parameters;

use super::*;
use crate::tls::testing::{ca, params, self_signed};

#[test]
fn white_space_and_text_around_the_blocks_do_not_matter() {
    let made = ca("ca");
    let pem = made.pem();
    for text in [
        pem.clone(),
        pem.replace('\n', "\r\n"),
        // As in a properties file or an environment variable.
        pem.replace('\n', " "),
        format!("Bag Attributes\n    friendlyName: x\n{pem}\n# end"),
        pem.replacen("CERTIFICATE-----\n", "CERTIFICATE-----\nComment: x\n", 1),
        pem.trim_end().trim_end_matches('=').to_owned(),
    ] {
        assert_eq!(certificates(&text).unwrap(), [made.der()], "{text}");
        let key = private_key(&text, None).unwrap();
        assert_eq!(key.secret_der(), made.key.serialize_der(), "{text}");
    }
}

#[test]
fn unusable_text_is_explained() {
    let made = ca("ca");
    let (key, certificate) = (made.key.serialize_pem(), made.certificate.pem());
    let old = key.replacen("-----\n", "-----\nProc-Type: 4,ENCRYPTED\n", 1);
    for (text, error) in [
        ("", PemError::NoKey),
        (&certificate, PemError::NoKey),
        (&key[..key.len() - 40], PemError::Damaged),
        ("-----BEGIN ", PemError::Damaged),
        (
            "-----BEGIN PRIVATE KEY-----!-----END PRIVATE KEY-----",
            PemError::Damaged,
        ),
        (
            "-----BEGIN PRIVATE KEY----------END PRIVATE KEY-----",
            PemError::Damaged,
        ),
        (&key.repeat(2), PemError::Keys(2)),
        (&old, PemError::OldEncryption),
    ] {
        assert_eq!(private_key(text, None).unwrap_err(), error, "{text}");
    }
    assert_eq!(certificates(&key), Err(PemError::NoCertificate));
}

#[test]
fn encrypted_keys_need_their_password() {
    let made = self_signed(params("a"));
    let der = made.key.serialize_der();
    let info = PrivateKeyInfoRef::try_from(&der[..]).unwrap();
    let parameters = Parameters::generate_pbkdf2_sha256_aes256cbc(10, &[1; 16], [2; 16]).unwrap();
    let encrypted = info.encrypt_with_params(parameters, "s3cret").unwrap();
    add_to_corpus("key_store", &[encrypted.as_bytes()]);
    let text = format!(
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\n{}\n-----END ENCRYPTED PRIVATE KEY-----",
        BASE64.encode(encrypted.as_bytes())
    );
    let key = private_key(&text, Some("s3cret")).unwrap();
    assert_eq!(key.secret_der(), der);
    assert_eq!(private_key(&text, None).unwrap_err(), PemError::NoPassword);
    assert_eq!(
        private_key(&text, Some("other")).unwrap_err(),
        PemError::WrongPassword
    );
    // The same parameters with 6,000,000 iterations, and a block of zeros.
    let slow = Parameters::generate_pbkdf2_sha256_aes256cbc(6_000_000, &[1; 16], [2; 16]).unwrap();
    let slow = pkcs8::EncryptedPrivateKeyInfoRef {
        encryption_algorithm: slow.into(),
        encrypted_data: pkcs8::der::asn1::OctetStringRef::new(&[0; 16]).unwrap(),
    };
    let slow = BASE64.encode(pkcs8::der::Encode::to_der(&slow).unwrap());
    let text = text.replace(&BASE64.encode(encrypted.as_bytes()), &slow);
    assert_eq!(private_key(&text, Some("a")).unwrap_err(), PemError::Effort);
}
