//! `ssl.principal.mapping.rules`: the first line of the input is the rules, and the rest the name in a certificate.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::tls::PrincipalMapper;

fuzz_target!(|data: &[u8]| {
    let text = &*String::from_utf8_lossy(data);
    let (rules, name) = text.split_once('\n').unwrap_or((text, "CN=alice,O=Acme"));
    let Ok(mapper) = PrincipalMapper::new(rules) else {
        return;
    };
    let user = mapper.user(name);
    if let Ok(with_default) = PrincipalMapper::new(&format!("{rules},DEFAULT")) {
        // A rule in front of it wins.
        let expected = user.unwrap_or_else(|_| name.to_owned());
        assert_eq!(with_default.user(name), Ok(expected));
    }
});
