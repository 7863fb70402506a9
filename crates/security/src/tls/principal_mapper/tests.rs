use ottla_protocol::testing::add_to_corpus;
use proptest::prelude::*;

use super::*;

fn user(rules: &str, name: &str) -> Option<String> {
    add_to_corpus(
        "principal_rules",
        &[rules.as_bytes(), b"\n", name.as_bytes()],
    );
    PrincipalMapper::new(rules).unwrap().user(name).ok()
}

/// What Apache Kafka's `SslPrincipalMapper` returns.
#[test]
fn names_are_mapped_as_in_kafka() {
    let service =
        "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/,RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/L, DEFAULT";
    for (rules, name, mapped) in [
        ("DEFAULT", "CN=a", Some("CN=a")),
        (" DEFAULT ", "CN=a", Some("CN=a")),
        (service, "CN=kafka,OU=ServiceUsers,O=Org", Some("kafka")),
        (service, "CN=Adam,OU=Admin,O=Org", Some("adam@admin")),
        (service, "CN=x", Some("CN=x")),
        ("RULE:.*/x/", "CN=a", Some("xx")),
        ("RULE:.*/$0-/L", "CN=A", Some("cn=a--")),
        ("RULE:CN=(.*)/$2$1/", "CN=A", Some("$2A")),
        (r"RULE:CN=(.*)/a\$b$1/U", "CN=a", Some("A$BA")),
        ("RULE:(.)(.)/$12/", "ab", Some("a2")),
        ("RULE:(?<n>a)/${n}x/", "a", Some("ax")),
        (r"RULE:a\/b/\/x/", "a/b", Some("/x")),
        ("RULE:a//", "a", Some("")),
        ("RULE:a/b/ ,DEFAULT", "z", Some("z")),
        (",,DEFAULT", "z", Some("z")),
        ("RULE:a/b/", "ab", None),
        (r"RULE:(\w+)/$1/", "é", None),
        ("", "CN=a", None),
    ] {
        assert_eq!(user(rules, name).as_deref(), mapped, "{rules} {name}");
    }
}

/// What `Pattern.matches` returns in Java 17.
#[test]
fn patterns_mean_what_they_mean_in_java() {
    for (pattern, matching, other) in [
        (r"\p{L}+", "Jürgen", "R2"),
        (r"\pL\P{L}{2}", "é12", "é1a"),
        (r"\p{Alpha}+", "Jo", "Jö"),
        (r"(?U)\p{Alpha}\w+", "öß", "ö-"),
        (r"\p{IsAlphabetic}\p{IsLatin}\p{IsLu}", "яéÄ", "яяÄ"),
        (r"\p{InGreek}\p{sc=Han}", "α中", "a中"),
        (r"\p{Punct}\p{XDigit}", "$f", "¿f"),
        (r"\p{javaLowerCase}\p{javaWhitespace}", "é ", "é\u{a0}"),
        (r"\h\V\R", "\u{a0}a\r\n", "\na\n"),
        ("(?i)kafka", "KAFKA", "\u{212a}afka"),
        ("(?i)[a-c]é", "Bé", "BÉ"),
        ("(?iu)é", "É", "e"),
        ("(?i)[^a]", "b", "A"),
        ("((?i)a)b", "Ab", "AB"),
        (r"\Qa.+\E+", "a.++", "ab+"),
        (r"\<a\>", "<a>", "a"),
        ("[[:alpha:]]", ":", "b"),
        (r"[]\w-.]+", "]a-.", ","),
        ("[+--~~]", ",", "a"),
        ("[a-z&&[^b]]", "a", "b"),
        (r"\x41\u00e9\0101\cI\uD83D\uDE00", "AéA\t😀", "A"),
        ("(?x) a b # c", "ab", "a b"),
        ("a}+.", "a}}b", "a}\u{2028}"),
    ] {
        let rules = format!("RULE:{pattern}/x/");
        assert!(user(&rules, matching).is_some(), "{pattern} {matching}");
        assert!(user(&rules, other).is_none(), "{pattern} {other}");
    }
}

#[test]
fn invalid_rules_are_rejected_at_the_start() {
    for rules in [
        "foo",
        "DEFAULT DEFAULT",
        "default",
        "RULE:a/b/Lx",
        "RULE:a/b/L/",
        "RULE:a/b/l",
        "RULE:a/b",
        r"RULE:a/b\/",
        "RULE:(/b/",
        "RULE:a(?=b)/b/",
        "RULE:a*+/b/",
        r"RULE:\p{L}{2}+/b/",
        r"RULE:(a)\1/b/",
        r"RULE:\p{Nothing}/b/",
        "RULE:[a/b/",
        // Kafka accepts these, and then rejects every client.
        "RULE:CN=.*/$1/",
        "RULE:CN=(.*)/a$b/",
        "RULE:a/${n}/",
    ] {
        assert!(PrincipalMapper::new(rules).is_err(), "{rules}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn any_text_is_parsed_or_rejected(
        rules in r"(DEFAULT|RULE:|[a-c$\\/,. *()LU0-2]){0,12}", name in r"[a-cA-C,=é]{0,8}"
    ) {
        if let Ok(mapper) = PrincipalMapper::new(&rules) {
            // The result does not matter, only that there is one.
            let _ = mapper.user(&name);
        }
    }

    #[test]
    fn quoted_text_matches_only_itself(text in "[ -.0-\\[\\]-~é]{1,8}") {
        let rules = format!(r"RULE:(?x)\Q{text}\E/x/");
        prop_assert_eq!(user(&rules, &text), Some("x".to_owned()));
        prop_assert_eq!(user(&rules, &format!("{text}a")), None);
    }

    #[test]
    fn the_first_attribute_is_extracted(
        user_name in "[A-Za-z0-9 ._-]{1,12}", rest in "(,[A-Z]{1,2}=[a-z]{0,5}){0,4}"
    ) {
        let name = format!("CN={user_name}{rest}");
        let rules = "RULE:^CN=([^,]+).*$/$1/";
        prop_assert_eq!(user(rules, &name), Some(user_name.clone()));
        prop_assert_eq!(user(&format!("{rules}L"), &name), Some(user_name.to_lowercase()));
        prop_assert_eq!(user(&format!("RULE:x/y/,{rules}U"), &name), Some(user_name.to_uppercase()));
        prop_assert_eq!(user("RULE:x/y/,DEFAULT", &name), Some(name));
    }
}
