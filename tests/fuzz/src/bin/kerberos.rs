//! Kerberos: the tokens of SASL and SPNEGO, what is encrypted in them, and the keytab, `krb5.conf` and rules of a node.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_security::sasl::gssapi::{Acceptor, testing};
use ottla_security::sasl::gssapi::testing::{Client, KERBEROS, SERVICE};

const NOW: i64 = 1_800_000_000;
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

static ACCEPTOR: LazyLock<Acceptor> = LazyLock::new(|| {
    let dir = tempfile::tempdir().expect("a directory");
    testing::acceptor(dir.path(), &keytab(), "").expect("a service")
});

fn keytab() -> Vec<u8> {
    testing::keytab(SERVICE, &[(1, 17), (1, 18), (1, 19), (1, 20)])
}

/// This type has the cheapest keys.
fn alice() -> Client {
    Client {
        encryption_type: 19,
        ..Client::new("alice@HOME", NOW)
    }
}

fn fill_corpus() {
    let conf = b"includedir /a\n[libdefaults]\ndefault_realm = A\nclockskew = 5m\npermitted_enctypes = aes -aes128-cts\nB = {\n}";
    let rules = b"RULE:[2:$1@$0](.*@B)s/@.*/$0/g/L\nDEFAULT\nalice/app@B";
    let client = alice();
    for (part, content) in [
        (0, client.first_token()),
        (1, client.ticket()),
        (2, client.authenticator()),
        (3, client.wrap_token(&NO_LAYER)),
        (4, client.spnego_token(&[KERBEROS])),
        (5, keytab()),
        (5, conf.to_vec()),
        (5, rules.to_vec()),
    ] {
        add_to_corpus("kerberos", &[&[part], &content]);
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

/// The first byte chooses the part that the others are.
fn check(data: &[u8]) {
    let Some((part, content)) = data.split_first() else {
        return;
    };
    let client = alice();
    let last = client.wrap_token(&NO_LAYER);
    let tokens = match part % 6 {
        0 => [content.to_vec(), last],
        1 => [
            client.first_token_with(content, &client.authenticator()),
            last,
        ],
        2 => [client.first_token_with(&client.ticket(), content), last],
        3 => [client.first_token(), content.to_vec()],
        4 => {
            if let Ok(user) = testing::negotiate(&ACCEPTOR, content, NOW) {
                assert_eq!(user, "alice");
            }
            return;
        }
        _ => return testing::read_as_files(content),
    };
    // Ticket and authenticator must agree, and one of them is always that of alice.
    if let Ok(Some(user)) = testing::exchange(&ACCEPTOR, &tokens, NOW) {
        assert_eq!(user, "alice");
    }
}
