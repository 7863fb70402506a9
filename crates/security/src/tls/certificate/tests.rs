use super::super::testing::{NOW, ca, params, server, signed_by};
use super::*;

#[test]
fn chains_are_put_in_order() {
    let root = ca("root");
    let mut intermediate = params("intermediate");
    intermediate.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let intermediate = signed_by(&root, intermediate);
    let (server, other) = (server(&intermediate), ca("other"));
    let made = [&other, &root, &server, &intermediate];
    let certificates = made.map(|made| (made.der(), Certificate::parse(&made.der()).unwrap()));
    let key = certificates[2].1.public_key.clone();
    let ordered = chain(certificates.to_vec(), &key).unwrap();
    let subjects: Vec<_> = ordered.iter().map(|(_, known)| &known.subject).collect();
    assert_eq!(subjects, ["CN=broker", "CN=intermediate", "CN=root"]);
    assert!(chain(certificates[..2].to_vec(), &key).is_none());
}

#[test]
fn fields_are_read() {
    let certificate = Certificate::parse(&server(&ca("ca")).der()).unwrap();
    assert!(certificate.is_valid_at(NOW));
    assert!(!certificate.is_valid_at(Timestamp(0)));
    assert_eq!(certificate.validity(), "2020-01-01 to 2040-01-01");
    assert_eq!(certificate.alternative_names.len(), 1);
    assert_eq!(Certificate::parse(&vec![0x30, 0x82, 1].into()), None);
}

#[test]
fn a_chain_follows_signatures_where_names_are_the_same() {
    let (root, former) = (ca("acme"), ca("acme"));
    let server = signed_by(&root, params("acme"));
    let made = [&former, &root, &server];
    let certificates = made.map(|made| (made.der(), Certificate::parse(&made.der()).unwrap()));
    let key = certificates[2].1.public_key.clone();
    let ordered = chain(certificates.to_vec(), &key).unwrap();
    let ordered: Vec<_> = ordered.into_iter().map(|(der, _)| der).collect();
    assert_eq!(ordered, [server.der(), root.der()]);
}
