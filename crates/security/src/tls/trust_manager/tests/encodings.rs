//! Certificates that no usual tool makes, but that a stranger can send, or get signed with a request of their own making.
//! What is expected is what Java 17 does.

use super::super::super::certificate::Certificate;
use super::super::super::testing::{Made, altered, ca, encode};
use super::super::Reason;
use super::{as_client, as_server};

/// Positions among the signed fields.
const SUBJECT: usize = 5;
const KEY: usize = 6;
const EXTENSIONS: usize = 7;

const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03";
const ADMIN: &[u8] = b"\x0c\x05admin";

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    encode(0x30, &parts.concat())
}

/// A component of a name with one attribute of these parts.
fn component(parts: &[&[u8]]) -> Vec<u8> {
    encode(0x31, &sequence(parts))
}

fn with_subject(root: &Made, components: &[u8]) -> Made {
    altered(root, "x", |fields| {
        fields[SUBJECT] = sequence(&[components])
    })
}

fn with_extension(root: &Made, id: &[u8], is_critical: bool, value: &[u8]) -> Made {
    let critical: &[u8] = if is_critical { &[1, 1, 0xff] } else { &[] };
    let extension = sequence(&[&encode(6, id), critical, &encode(4, value)]);
    let extensions = encode(0xa3, &sequence(&[&extension]));
    altered(root, "broker", |fields| fields[EXTENSIONS] = extensions)
}

fn is_damaged(root: &Made, own: &Made) -> bool {
    as_client(&[root], &[own]).is_err_and(|refusal| matches!(refusal.reason, Reason::Damaged(_)))
}

#[test]
fn no_part_of_a_subject_is_lost() {
    let root = ca("root");
    let admin = component(&[COMMON_NAME, ADMIN]);
    let guests = component(&[b"\x06\x03\x55\x04\x0b", b"\x0c\x06guests"]);
    let named = |value: &[u8]| component(&[COMMON_NAME, value]);
    let uuid = [&[6, 20, 0x69, 0x83][..], &[0xff; 17][..], &[0x7f][..]].concat();
    let of_uuid = format!("2.25.{}=#0c0561646d696e", u128::MAX);
    for (components, principal) in [
        (component(&[&uuid, ADMIN]), of_uuid.as_str()),
        (
            component(&[b"\x06\x02\x88\x37", ADMIN]),
            "2.999=#0c0561646d696e",
        ),
        (admin.clone(), "CN=admin"),
        (
            [admin, vec![0x31, 0], guests].concat(),
            "OU=guests,,CN=admin",
        ),
        (named(b"\x8c\x05admin"), "CN=#8c0561646d696e"),
        (named(b"\x2c\x05admin"), "CN=#2c0561646d696e"),
        (named(b"\x1e\x0b\0a\0d\0m\0i\0nx"), "CN=admin\u{fffd}"),
    ] {
        let own = with_subject(&root, &components);
        assert_eq!(as_client(&[&root], &[&own]), Ok(()), "{principal}");
        assert_eq!(Certificate::parse(&own.der()).unwrap().subject, principal);
        let is_admin = as_server(&[&root], &[&own], Some("admin")).is_ok();
        assert_eq!(is_admin, principal.ends_with("CN=admin"), "{principal}");
    }
}

#[test]
fn a_damaged_subject_is_refused() {
    let root = ca("root");
    let null = || vec![5_u8, 0];
    for components in [
        [component(&[COMMON_NAME, ADMIN]), null()].concat(),
        encode(0x31, &[sequence(&[COMMON_NAME, ADMIN]), null()].concat()),
        component(&[COMMON_NAME, ADMIN, ADMIN]),
        component(&[COMMON_NAME, b"\x1f\x0c\x05admin"]),
        component(&[b"\x04\x03\x55\x04\x03", ADMIN]),
        component(&[b"\x06\x04\x55\x04\x80\x03", ADMIN]),
        component(&[b"\x06\x03\x55\x04\x83", ADMIN]),
        vec![0x31, 0],
    ] {
        let own = with_subject(&root, &components);
        assert!(is_damaged(&root, &own), "{components:x?}");
    }
}

#[test]
fn ids_are_short_and_not_padded() {
    let root = ca("root");
    let id = |length: usize| [vec![0x2a_u8], vec![0xff; length - 2], vec![1]].concat();
    for (length, is_refused) in [(4096, false), (4097, true)] {
        let subject = component(&[&encode(6, &id(length)), ADMIN]);
        for own in [
            with_subject(&root, &subject),
            with_extension(&root, &id(length), false, &[5, 0]),
        ] {
            assert_eq!(is_damaged(&root, &own), is_refused, "{length}");
        }
    }
    // Those of Ed25519 and P-256, each with a byte too many.
    let edwards = b"\x06\x04\x2b\x65\x80\x70";
    let curve = b"\x06\x09\x2a\x86\x48\xce\x3d\x03\x01\x80\x07";
    let elliptic = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01";
    for (algorithm, text) in [
        (sequence(&[edwards]), "the algorithm ?"),
        (sequence(&[elliptic, curve]), "the curve ?"),
    ] {
        let key = sequence(&[&algorithm, &[3, 2, 0, 4]]);
        let own = altered(&root, "x", |fields| fields[KEY] = key);
        let weak = Reason::WeakKey(text.to_owned());
        assert_eq!(as_client(&[&root], &[&own]), Err(weak.into()));
    }
}

#[test]
fn an_extension_has_one_spelling() {
    const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
    let root = ca("root");
    let is_ca: &[u8] = &[0x30, 3, 1, 1, 0xff];
    let trailed = [is_ca, &[5, 0][..]].concat();
    let basic =
        |is_critical, value: &[u8]| with_extension(&root, BASIC_CONSTRAINTS, is_critical, value);
    assert_eq!(as_client(&[&root], &[&basic(true, is_ca)]), Ok(()));
    assert!(is_damaged(&root, &basic(true, &trailed)));
    let flaw = Reason::DamagedExtension("basicConstraints".to_owned());
    assert_eq!(
        as_client(&[&root], &[&basic(false, &trailed)]),
        Err(flaw.into())
    );
    let padded = with_extension(&root, &[0x55, 0x1d, 0x80, 19], true, is_ca);
    assert!(is_damaged(&root, &padded));
}

#[test]
fn version_1_ends_with_the_key() {
    let root = ca("root");
    let own = altered(&root, "x", |fields| {
        fields[EXTENSIONS] = vec![0x81, 2, 0, 1];
        fields.remove(0);
    });
    assert!(is_damaged(&root, &own));
}

#[test]
fn the_common_name_does_not_replace_names_that_java_reads() {
    let root = ca("root");
    let other: &[u8] = b"\x82\x05other";
    let zone = encode(0x86, b"http://[fe80::1%eth0]/");
    let indefinite = [&[0x30, 0x80][..], other, &[0, 0][..]].concat();
    let check = |names: &[u8], host: &str| {
        let own = with_extension(&root, &[0x55, 0x1d, 17], false, names);
        as_server(&[&root], &[&own], Some(host))
    };
    assert_eq!(check(&sequence(&[other, &zone]), "other"), Ok(()));
    assert!(check(&sequence(&[other, &zone]), "broker").is_err());
    let directory = encode(0xa4, &[0x30, 2, 0x31, 0]);
    assert!(check(&sequence(&[other, &directory]), "broker").is_err());
    assert!(check(&indefinite, "broker").is_err());
    assert_eq!(check(&[4, 1, 1], "broker"), Ok(()), "nor can Java read it");
}
