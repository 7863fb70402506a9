use rcgen::{DistinguishedName, DnType, DnValue};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::super::testing::{params, self_signed};
use super::*;

fn printed(attributes: Vec<(DnType, DnValue)>) -> String {
    let mut params = params("x");
    params.distinguished_name = DistinguishedName::new();
    for (kind, value) in attributes {
        params.distinguished_name.push(kind, value);
    }
    let made = self_signed(params);
    let der = made.der();
    rfc2253(
        X509Certificate::from_der(&der)
            .unwrap()
            .1
            .subject()
            .as_raw(),
    )
}

/// What Java's `X500Principal.getName()` returns.
#[test]
fn names_are_printed_as_in_java() {
    let utf8 = |text: &str| DnValue::Utf8String(text.to_owned());
    let printable = DnValue::PrintableString("DE".try_into().unwrap());
    let address = DnValue::Ia5String("a@b".try_into().unwrap());
    assert_eq!(
        printed(vec![
            (DnType::CountryName, printable),
            (DnType::OrganizationName, utf8("Acme, Inc.")),
            (DnType::CommonName, utf8("alice")),
        ]),
        r"CN=alice,O=Acme\, Inc.,C=DE"
    );
    for (value, text) in [
        (utf8(" #a=b "), r"CN=\ \#a\=b\ "),
        (utf8("a\"b\\c<d>e;f+g"), r#"CN=a\"b\\c\<d\>e\;f\+g"#),
        (utf8("J\u{f6}rg \u{1f600}"), "CN=J\u{f6}rg \u{1f600}"),
        (utf8("a\0b"), r"CN=a\00b"),
        (utf8("   "), r"CN=\ \ \ "),
        (
            DnValue::BmpString("J\u{f6}rg".try_into().unwrap()),
            "CN=J\u{f6}rg",
        ),
        (
            DnValue::UniversalString("J\u{f6}rg".try_into().unwrap()),
            "CN=#1c100000004a000000f60000007200000067",
        ),
    ] {
        assert_eq!(printed(vec![(DnType::CommonName, value)]), text);
    }
    // The type of an e-mail address has no name in RFC 2253.
    let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
    assert_eq!(
        printed(vec![(email, address)]),
        "1.2.840.113549.1.9.1=#1603614062"
    );
}
