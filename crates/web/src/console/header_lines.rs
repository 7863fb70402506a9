//! The headers of a record in a text area, one on each line: `KEY=VALUE`, or else as `ottla consume --json` prints it.

use serde_json::{Value, json};

/// The line of a header.
pub(super) fn line(header: &Value) -> String {
    let is_plain = |text: &&str| *text == text.trim() && !text.contains(char::is_control);
    let key = header["key"].as_str().filter(is_plain);
    let key = key.filter(|it| !it.contains('=') && !it.starts_with('{'));
    match key.zip(header["value"].as_str().filter(is_plain)) {
        Some((key, value)) => format!("{key}={value}\n"),
        None => format!("{header}\n"),
    }
}

/// The header in a line, for `ottla produce --json`.
pub(super) fn parse(line: &str) -> Result<Value, String> {
    if let Ok(header @ Value::Object(_)) = serde_json::from_str(line) {
        return Ok(header);
    }
    match line.split_once('=').filter(|_| !line.starts_with("{\"")) {
        Some((key, value)) => Ok(json!({"key": key.trim(), "value": value.trim()})),
        None => Err(format!(
            r#"write each line of the headers as KEY=VALUE or as {{"key":"KEY","value":"VALUE"}}, also '{line}'"#
        )),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn every_header_comes_back_from_its_line() {
        let pieces = [
            "a", "=", " ", "\n", "\r", "{", "}", "\"", "\0", "\u{85}", "\u{a0}", "ä",
        ];
        for seed in seeds(2000) {
            let mut random = Random(seed);
            let [key, value] = [random.index(4), random.index(4)]
                .map(|len| String::from_iter((0..len).map(|_| random.one_of(&pieces))));
            let header = match random.index(6) {
                0 => json!({"key": key, "value": null}),
                1 => json!({"key": key, "valueBase64": "gA=="}),
                2 => json!({"keyBase64": "gA==", "value": value}),
                _ => json!({"key": key, "value": value}),
            };
            let line = line(&header);
            assert!(!line.trim_end_matches('\n').contains(['\n', '\r', '\0']));
            assert_eq!(parse(line.trim()), Ok(header));
        }
        assert!(parse("name").is_err() && parse(r#"{"key":"a","valueBase64":"gA==}"#).is_err());
    }
}
