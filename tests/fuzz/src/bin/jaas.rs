//! JAAS configurations and files: arbitrary text, and options that have to come back as they were written.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_config::sasl::{jaas, jaas_file};
use ottla_config::sasl::jaas::JaasError;
use ottla_fuzz::add_to_corpus;

fn fill_corpus() {
    let module = r#"a.PlainLoginModule required /* a */ username="a\"b" user_c='${pd}' e=f;"#;
    let file = format!(
        "// a\nKafkaServer {{\n  {module}\n  b.Module optional;\n}};\nKafkaClient {{ {module} }};"
    );
    for text in [module, &file, "password=a\\b\""] {
        add_to_corpus("jaas", &[text.as_bytes()]);
    }
}

fuzz_target!(init: fill_corpus(), |bytes: &[u8]| check(bytes));

fn check(bytes: &[u8]) {
    let property = |key: &str| key.strip_prefix('p').map(str::to_owned);
    let lines = bytes.split(|byte| matches!(byte, b'\n' | b'\r')).count();
    let errors: Vec<_> = match jaas_file::parse(bytes, &property) {
        Ok(sections) => sections.into_values().filter_map(Result::err).collect(),
        Err(error) => vec![error],
    };
    assert!(errors.iter().all(|error| (1..=lines).contains(&error.line)));
    let Ok(text) = str::from_utf8(bytes) else {
        return;
    };
    if let Err(error) = jaas::parse(text) {
        // Errors are logged, so they only have positions from the text.
        let known = [
            JaasError::Empty,
            JaasError::ControlFlag(0),
            JaasError::Option(0),
            JaasError::Quote(0),
            JaasError::Semicolon,
            JaasError::Comment(0),
            JaasError::Several(0),
        ];
        let wording =
            |error: &JaasError| error.to_string().replace(|c: char| c.is_ascii_digit(), "");
        assert!(
            known.iter().any(|known| wording(known) == wording(&error)),
            "{error}"
        );
    }
    let (name, value) = text.split_once('=').unwrap_or(("password", text));
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    // A line cannot end within quotes.
    if !is_name || value.contains(['\n', '\r']) {
        return;
    }
    let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
    let module = jaas::parse(&format!("Module required a='b' {name}=\"{quoted}\";"));
    let module = module.expect("a login module");
    assert_eq!(module.options[name].reveal(), value);
    // In a file the same module has the same options, unless they refer to properties or look wrongly decoded.
    if !value.contains("${") && !value.contains(['\0', '\u{fffd}']) {
        let file = format!("S {{\r\nModule required a='b' {name}=\"{quoted}\";\r\n}};");
        let sections = jaas_file::parse(file.as_bytes(), &property).expect("a file");
        assert_eq!(sections["S"], Ok(vec![module]));
    }
}
