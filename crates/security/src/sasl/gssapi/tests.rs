use proptest::prelude::*;
use tempfile::TempDir;

use super::testing::{Client, KERBEROS, SERVICE, keytab};
use super::*;

const NOW: i64 = 1_800_000_000;
const ALL_TYPES: [(u8, u8); 4] = [(1, 17), (1, 18), (1, 19), (1, 20)];

fn open(dir: &TempDir, keys: &[u8], defaults: &str) -> Result<Acceptor, String> {
    testing::acceptor(dir.path(), keys, defaults)
}

fn acceptor(defaults: &str) -> Acceptor {
    open(
        &TempDir::new().unwrap(),
        &keytab(SERVICE, &ALL_TYPES),
        defaults,
    )
    .unwrap()
}

fn alice() -> Client {
    Client::new("alice/app@HOME", NOW)
}

fn exchange(acceptor: &Acceptor, tokens: &[Vec<u8>]) -> Result<Option<String>, KerberosError> {
    testing::exchange(acceptor, tokens, NOW)
}

fn log_in(acceptor: &Acceptor, client: &Client) -> Result<Option<String>, KerberosError> {
    exchange(acceptor, &[client.first_token(), client.wrap_token(&OFFER)])
}

#[test]
fn each_encryption_type_logs_in_with_and_without_a_reply_and_a_subkey() {
    let acceptor = acceptor("");
    for (encryption_type, has_subkey) in (17..=20).flat_map(|it| [(it, true), (it, false)]) {
        let client = Client {
            encryption_type,
            has_subkey,
            ..alice()
        };
        assert_eq!(log_in(&acceptor, &client), Ok(Some("alice".to_owned())));
        let mutual = Client {
            gss_flags: 2,
            ..client
        };
        let tokens = [
            mutual.first_token(),
            Vec::new(),
            mutual.wrap_token(b"\x01\0\0\0admin"),
        ];
        assert_eq!(exchange(&acceptor, &tokens), Ok(Some("alice".to_owned())));
    }
}

#[test]
fn a_refused_ticket_has_its_true_cause() {
    let acceptor = acceptor("permitted_enctypes = aes256-cts");
    let text = str::to_owned;
    for (client, words) in [
        (
            Client {
                service: text("http/broker@HOME"),
                key_version: 9,
                ..alice()
            },
            "for the service \"http/broker\"",
        ),
        (
            Client {
                service: text("kafka/broker@AWAY"),
                key_version: 9,
                ..alice()
            },
            "for the realm \"AWAY\"",
        ),
        (
            Client {
                encryption_type: 23,
                ..alice()
            },
            "uses RC4",
        ),
        (
            Client {
                encryption_type: 17,
                ..alice()
            },
            "permitted_enctypes",
        ),
        (
            Client {
                key_version: 2,
                ..alice()
            },
            "needs version 2",
        ),
        (
            Client {
                claimed_name: Some(text("admin@HOME")),
                ..alice()
            },
            "another client",
        ),
        (
            Client {
                time: NOW + 301,
                ..alice()
            },
            "301 s ahead of",
        ),
        (
            Client {
                time: NOW - 301,
                ..alice()
            },
            "301 s behind",
        ),
        (
            Client {
                end: NOW - 301,
                ..alice()
            },
            "expired 301 s ago",
        ),
        (
            Client {
                start: NOW + 301,
                ..alice()
            },
            "another 301 s",
        ),
        (
            Client {
                ticket_flags: 1 << 24,
                ..alice()
            },
            "invalid",
        ),
        (
            Client {
                name: text("alice@AWAY"),
                ..alice()
            },
            "the default realm is HOME",
        ),
    ] {
        let error = log_in(&acceptor, &client).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
    let at_the_limits = Client {
        time: NOW - 300,
        start: NOW + 300,
        end: NOW - 300,
        service: text("kafka/ALIAS@home"),
        ..alice()
    };
    assert!(log_in(&acceptor, &at_the_limits).is_ok());
}

#[test]
fn a_token_works_once_but_two_with_the_same_time_both_work() {
    let acceptor = acceptor("");
    let token = [alice().first_token()];
    assert_eq!(exchange(&acceptor, &token), Ok(None));
    assert_eq!(exchange(&acceptor, &token), Err(KerberosError::Replay));
    assert!(log_in(&acceptor, &alice()).is_ok());
}

#[test]
fn the_last_token_must_be_the_clients_and_choose_no_layer() {
    let acceptor = acceptor("");
    let last = |client: &Client, token| exchange(&acceptor, &[client.first_token(), token]);
    let mut rotated = alice().wrap_token(&OFFER);
    rotated[7] = 12;
    rotated[16..].rotate_right(12);
    assert!(last(&alice(), rotated).is_ok());
    let other_key = Client {
        has_subkey: false,
        ..alice()
    }
    .wrap_token(&OFFER);
    assert_eq!(
        last(&alice(), other_key),
        Err(KerberosError::Checksum("wrap token"))
    );
    let unnumbered = Client {
        sequence: 0,
        ..alice()
    }
    .wrap_token(&OFFER);
    assert_eq!(
        last(&alice(), unnumbered.clone()),
        Err(KerberosError::Sequence)
    );
    assert!(
        last(
            &Client {
                gss_flags: 0,
                ..alice()
            },
            unnumbered
        )
        .is_ok()
    );
    for choice in [&[4, 0, 0, 0][..], &[1]] {
        assert_eq!(
            last(&alice(), alice().wrap_token(choice)),
            Err(KerberosError::SecurityLayer)
        );
    }
    let mut server = GssapiSaslServer::default();
    let offer = server.evaluate(&acceptor, &alice().first_token(), Timestamp(NOW * 1000));
    let reflected = server.evaluate(&acceptor, &offer.unwrap().token, Timestamp(NOW * 1000));
    assert_eq!(
        reflected.err(),
        Some(KerberosError::Malformed("wrap token"))
    );
}

#[tokio::test]
async fn a_renewed_keytab_is_taken_and_a_broken_one_is_not() {
    let dir = TempDir::new().unwrap();
    let acceptor = open(&dir, &keytab(SERVICE, &[(1, 18)]), "").unwrap();
    let renewed = keytab(SERVICE, &[(2, 18)]);
    for (file, version, is_usable) in [
        (&renewed[..renewed.len() - 1], 1, false),
        (&renewed, 2, true),
    ] {
        std::fs::write(dir.path().join("keytab"), file).unwrap();
        acceptor.refresh_keys().await;
        assert_eq!(acceptor.keytab_failure().is_none(), is_usable);
        for key_version in [1, 2] {
            let outcome = log_in(
                &acceptor,
                &Client {
                    key_version,
                    ..alice()
                },
            );
            assert_eq!(outcome.is_ok(), key_version == version);
        }
    }
}

#[test]
fn a_keytab_without_a_usable_key_is_refused() {
    for (file, words) in [
        (b"BQIAAAA=".to_vec(), "no keytab"),
        (
            keytab("kafka/other@HOME", &ALL_TYPES),
            "only of [\"kafka/other@HOME\"]",
        ),
        (keytab(SERVICE, &[(1, 23)]), "is for RC4"),
    ] {
        let error = open(&TempDir::new().unwrap(), &file, "").unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}

/// A keytab with one key of each of these services, in these versions.
fn merged(keys: &[(&str, u8)]) -> Vec<u8> {
    let entries = |(service, version): &(&str, u8)| keytab(service, &[(*version, 18)]).split_off(2);
    [vec![5, 2], keys.iter().flat_map(entries).collect()].concat()
}

fn with_key(service: &str, key_version: u8) -> Client {
    Client {
        service: service.to_owned(),
        key_version,
        ..alice()
    }
}

#[test]
fn the_case_of_names_in_the_keytab_does_not_count() {
    let keys = merged(&[("kafka/BROKER@HOME", 1), ("KAFKA/broker@home", 2)]);
    let acceptor = open(&TempDir::new().unwrap(), &keys, "").unwrap();
    for version in [1, 2] {
        assert!(log_in(&acceptor, &with_key(SERVICE, version)).is_ok());
    }
    assert_eq!(
        log_in(&acceptor, &with_key("kafka/Broker@HOME", 3)),
        Err(KerberosError::KeyVersion {
            needed: 3,
            newest: 2
        })
    );
}

#[test]
fn a_key_works_under_any_version_in_the_keytab() {
    // The version is in front of the type, the length and the 32 bytes of the key.
    let labelled = |version, label| {
        let mut file = keytab(SERVICE, &[(version, 18)]);
        let at = file.len() - 37;
        file[at] = label;
        file
    };
    for labels in [[0, 9], [1, 1], [2, 1], [7, 8]] {
        let keys = [labelled(1, labels[0]), labelled(2, labels[1]).split_off(2)].concat();
        let acceptor = open(&TempDir::new().unwrap(), &keys, "").unwrap();
        let works = [1, 2, 3].map(|it| log_in(&acceptor, &with_key(SERVICE, it)).is_ok());
        assert_eq!(works, [true, true, false], "{labels:?}");
    }
}

#[test]
fn names_may_be_utf_8_and_tickets_large() {
    let acceptor = acceptor("");
    for user in ["prüfer", "иван", "山田", "Ana María", "HOST$"] {
        let client = Client {
            service: "kafka/büro@HOME".to_owned(),
            pac_len: 60_000,
            ..Client::new(&format!("{user}@HOME"), NOW)
        };
        assert_eq!(log_in(&acceptor, &client), Ok(Some(user.to_owned())));
    }
    let client = Client::new("pr~fer@HOME", NOW);
    let latin_1 = |mut part: Vec<u8>| {
        let at = part.windows(3).position(|it| it == b"~fe").unwrap();
        part[at] = 0xfc;
        part
    };
    let token =
        client.first_token_with(&latin_1(client.ticket()), &latin_1(client.authenticator()));
    assert_eq!(
        exchange(&acceptor, &[token]),
        Err(KerberosError::UnreadableTicket)
    );
}

#[test]
fn keys_for_http_count_only_there_and_only_in_the_listeners_realm() {
    let keys = merged(&[
        (SERVICE, 1),
        ("http/PROXY@HOME", 2),
        ("HTTP/broker@AWAY", 3),
        ("host/broker@HOME", 4),
    ]);
    let with_http = open(&TempDir::new().unwrap(), &keys, "").unwrap();
    assert_eq!(with_http.missing_http_principal(), None);
    for (version, expected) in [
        (1, (true, true)),
        (2, (true, false)),
        (3, (false, false)),
        (4, (false, false)),
    ] {
        let client = with_key("HTTP/proxy@HOME", version);
        let by_http = testing::negotiate(&with_http, &client.spnego_token(&[KERBEROS]), NOW);
        let found = (by_http.is_ok(), log_in(&with_http, &client).is_ok());
        assert_eq!(found, expected, "version {version}");
    }
    let without = acceptor("");
    assert_eq!(
        without.missing_http_principal().unwrap(),
        "HTTP/broker@HOME"
    );
    assert_eq!(
        testing::negotiate(
            &without,
            &with_key("HTTP/broker@HOME", 2).first_token(),
            NOW
        ),
        Err(KerberosError::NoHttpKey("HTTP/broker".to_owned()))
    );
}

#[test]
fn negotiate_answers_in_the_clients_form_and_refuses_ntlm_and_replays() {
    const OF_WINDOWS: &[u8] = &[0x2a, 0x86, 0x48, 0x82, 0xf7, 0x12, 1, 2, 2];
    const NTLM: &[u8] = &[0x2b, 6, 1, 4, 1, 0x82, 0x37, 2, 2, 10];
    let acceptor = acceptor("");
    let negotiate = |token: &[u8]| acceptor.negotiate(token, Timestamp(0), Timestamp(NOW * 1000));
    for first in [KERBEROS, OF_WINDOWS] {
        let token = alice().spnego_token(&[first, NTLM]);
        let completed = [b"\xa1\x14\x30\x12\xa0\x03\x0a\x01\0\xa1\x0b\x06\x09", first].concat();
        assert_eq!(negotiate(&token), Ok(("alice".to_owned(), Some(completed))));
        assert_eq!(negotiate(&token), Err(KerberosError::Replay));
    }
    let mutual = Client {
        gss_flags: 2,
        ..alice()
    };
    let bare = mutual.first_token();
    assert_eq!(negotiate(&bare).unwrap().1.unwrap()[0], 0x60);
    assert_eq!(exchange(&acceptor, &[bare]), Err(KerberosError::Replay));
    for token in [
        alice().spnego_token(&[NTLM, KERBEROS]),
        b"NTLMSSP\0\x01".to_vec(),
    ] {
        assert_eq!(negotiate(&token), Err(KerberosError::OtherMechanism));
    }
}

proptest! {
    #[test]
    fn a_changed_spnego_token_logs_in_nobody_else(place in any::<prop::sample::Index>(), change in 1..=255_u8) {
        let mut token = alice().spnego_token(&[KERBEROS]);
        *place.get_mut(&mut token) ^= change;
        let outcome = testing::negotiate(&acceptor(""), &token, NOW);
        prop_assert!(outcome.is_err() || outcome == Ok("alice".to_owned()));
    }

    #[test]
    fn a_changed_token_logs_in_nobody_else(place in any::<prop::sample::Index>(), change in 1..=255_u8) {
        let mut first = alice().first_token();
        *place.get_mut(&mut first) ^= change;
        let outcome = exchange(&acceptor(""), &[first, alice().wrap_token(&OFFER)]);
        prop_assert!(outcome.is_err() || outcome == Ok(Some("alice".to_owned())));
    }
}
