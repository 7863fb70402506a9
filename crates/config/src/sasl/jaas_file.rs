//! The JAAS file that `-Djava.security.auth.login.config` names: sections with login modules (Java's `ConfigFile`).
//!
//! ```text
//! KafkaServer {
//!     org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="${alice.password}";
//! };
//! ```
//!
//! The modules and comments are those of `jaas.rs`. `${key}` in a value is the system property `key`. Errors name a
//! line and never quote the text, which contains passwords.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use thiserror::Error;

use super::jaas;
use super::jaas::{JaasError, LoginModule, Token, Tokens};
use crate::{Password, SystemProperties};

/// The system property with the path of the file.
pub(crate) const PROPERTY: &str = "java.security.auth.login.config";

/// Why a JAAS file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {reason}")]
pub struct JaasFileError {
    /// The line, counted from 1.
    pub line: usize,
    /// What is wrong there.
    pub reason: &'static str,
}

/// The login modules of each section. A section with a value that cannot be expanded is an error for its users only:
/// those of other programs may refer to properties that only a JVM has.
pub type Sections = BTreeMap<String, Result<Vec<LoginModule>, JaasFileError>>;

/// Parses a file; `property` returns a system property. Comments may be in any encoding.
pub fn parse(
    bytes: &[u8],
    property: &dyn Fn(&str) -> Option<String>,
) -> Result<Sections, JaasFileError> {
    let text = ottla_text::decode(bytes)
        .lenient()
        .map_err(|error| JaasFileError {
            line: 1,
            reason: error.message(),
        })?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let line_ends = text.chars().enumerate().filter(|(_, next)| *next == '\n');
    let mut parser = Parser {
        tokens: Tokens::for_file(&text),
        line_ends: line_ends.map(|(index, _)| index + 1).collect(),
        property,
    };
    parser.sections()
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    /// The positions of the line feeds.
    line_ends: Vec<usize>,
    property: &'a dyn Fn(&str) -> Option<String>,
}

impl Parser<'_> {
    fn sections(&mut self) -> Result<Sections, JaasFileError> {
        let mut sections = Sections::new();
        while let Some((at, token)) = self.token()? {
            let (Token::Text(name), Some((_, Token::Open))) = (token, self.token()?) else {
                let reason = "a section must begin as in `KafkaServer {`, and a comment with //";
                return Err(self.error(at, reason));
            };
            self.check_decoded(&name, at)?;
            let modules = self.modules(at)?;
            if sections.insert(name, modules).is_some() {
                return Err(self.error(at, "there is already a section with this name"));
            }
        }
        Ok(sections)
    }

    /// The rest of the section that begins at `start`.
    fn modules(
        &mut self,
        start: usize,
    ) -> Result<Result<Vec<LoginModule>, JaasFileError>, JaasFileError> {
        let mut modules = Vec::new();
        loop {
            match self.token()? {
                Some((at, Token::Text(class))) => {
                    let module = jaas::module(&mut self.tokens, class);
                    let module = module.map_err(|error| self.in_module(&error, at))?;
                    modules.push(self.expanded(module, at));
                }
                Some((at, Token::Close)) => {
                    return match self.token()? {
                        Some((_, Token::Semicolon)) => Ok(modules.into_iter().collect()),
                        _ => Err(self.error(at, "a semicolon must follow the closing brace")),
                    };
                }
                Some((at, _)) => {
                    return Err(self.error(at, "a login module or `};` must be here"));
                }
                None => return Err(self.error(start, "this section does not end with `};`")),
            }
        }
    }

    fn expanded(&self, mut module: LoginModule, at: usize) -> Result<LoginModule, JaasFileError> {
        for (name, value) in &mut module.options {
            self.check_decoded(name, at)?;
            self.check_decoded(value.reveal(), at)?;
            let reason = "a value of this login module has `${...}` with a system property that is not set or empty";
            let expanded = expand(value.reveal(), self.property);
            let expanded = expanded.filter(|text| text.is_empty() == value.reveal().is_empty());
            *value = Password::new(expanded.ok_or_else(|| self.error(at, reason))?);
        }
        Ok(module)
    }

    fn check_decoded(&self, text: &str, at: usize) -> Result<(), JaasFileError> {
        ottla_text::check_decoded(text).map_err(|error| self.error(at, error.message()))
    }

    fn token(&mut self) -> Result<Option<(usize, Token)>, JaasFileError> {
        let token = self.tokens.next();
        token.map_err(|error| self.in_module(&error, 0))
    }

    /// The error for the login module that begins at `start`.
    fn in_module(&self, error: &JaasError, start: usize) -> JaasFileError {
        let (at, reason) = match *error {
            JaasError::ControlFlag(at) => (
                at,
                "`required` must follow the class of a login module; only its last option ends with a semicolon",
            ),
            JaasError::Option(at) => (
                at,
                "an option name=\"value\" or a semicolon must be here; a comment begins with //",
            ),
            JaasError::Quote(at) => (at, "a quote is not closed"),
            _ => (start, "this login module does not end with a semicolon"),
        };
        self.error(at, reason)
    }

    fn error(&self, at: usize, reason: &'static str) -> JaasFileError {
        let line = self.line_ends.partition_point(|end| *end < at) + 1;
        JaasFileError { line, reason }
    }
}

/// Replaces each `${key}`; `None` if a property is not set. `${{...}}` stays as it is (Java's `PropertyExpander`).
fn expand(text: &str, property: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    let (mut expanded, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("${") {
        let is_literal = after.starts_with('{');
        let Some((key, after)) = after.split_once(if is_literal { "}}" } else { "}" }) else {
            break;
        };
        expanded.push_str(before);
        match key {
            _ if is_literal => expanded.extend(["${", key, "}}"]),
            "/" => expanded.push('/'),
            key => expanded.push_str(&property(key)?),
        }
        rest = after;
    }
    Some(expanded + rest)
}

/// A file that has been read. As in Java, what is wrong with it only matters once a section is needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JaasFile {
    path: String,
    sections: Result<Sections, String>,
}

impl JaasFile {
    /// The path in the system property, which can also be a `file:` URL.
    pub fn path(
        properties: &SystemProperties,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Option<String> {
        let text = properties.get(PROPERTY)?;
        // A second `=` tells Java to read no other files.
        let text = text.strip_prefix('=').unwrap_or(text);
        let expanded = expand(text, &|key| property(key, properties, variable));
        let text = expanded.as_deref().unwrap_or(text);
        Some(match text.strip_prefix("file:") {
            Some(path) => {
                let path = path.strip_prefix("//localhost").unwrap_or(path);
                path.strip_prefix("//").unwrap_or(path).replace("%20", " ")
            }
            None => text.to_owned(),
        })
    }

    pub fn read(
        path: String,
        properties: &SystemProperties,
        variable: &dyn Fn(&str) -> Option<String>,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Self {
        let sections = match read(Path::new(&path)) {
            Ok(bytes) => parse(&bytes, &|key| property(key, properties, variable))
                .map_err(|error| format!("{path} ({PROPERTY}), {error}")),
            Err(error) => Err(format!("cannot read {path} ({PROPERTY}): {error}")),
        };
        Self { path, sections }
    }

    /// Why no section can be used.
    pub(crate) fn fault(&self) -> Option<&str> {
        self.sections.as_ref().err().map(String::as_str)
    }

    /// The first of the sections `names` that has login modules: words for its place, and the modules.
    pub(crate) fn section(
        &self,
        names: &[&str],
    ) -> Result<Option<(String, Vec<LoginModule>)>, String> {
        let (path, sections) = (&self.path, self.sections.as_ref().map_err(String::clone)?);
        for name in names {
            match sections.get(*name) {
                Some(Ok(modules)) if !modules.is_empty() => {
                    return Ok(Some((format!("{name} in {path}"), modules.clone())));
                }
                Some(Err(error)) => return Err(format!("{path} ({PROPERTY}), {error}")),
                _ => {}
            }
        }
        Ok(None)
    }

    /// The names before `.KafkaServer` of the sections for single listeners, however that is spelt.
    pub(crate) fn listener_sections(&self) -> impl Iterator<Item = (&str, &str)> {
        let names = self.sections.iter().flat_map(Sections::keys);
        names.filter_map(|name| {
            let (listener, end) = name.rsplit_once('.')?;
            let is_of_server = end.eq_ignore_ascii_case("KafkaServer");
            is_of_server.then_some((name.as_str(), listener))
        })
    }
}

/// A system property, or one of those that every JVM has.
fn property(
    key: &str,
    properties: &SystemProperties,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Option<String> {
    let given = properties.get(key).map(str::to_owned);
    given.or_else(|| match key {
        "user.home" => variable("HOME"),
        "user.name" => variable("USER"),
        "user.dir" => variable("PWD"),
        "file.separator" => Some("/".to_owned()),
        "java.io.tmpdir" => Some("/tmp".to_owned()),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn property(key: &str) -> Option<String> {
        match key {
            "secret" => Some("s${3}".to_owned()),
            "empty" => Some(String::new()),
            _ => None,
        }
    }

    /// The sections as `name: class option=value ...;` in one line.
    fn parsed(bytes: &[u8]) -> Result<String, JaasFileError> {
        let mut text = String::new();
        for (name, modules) in parse(bytes, &property)? {
            text += &format!("{name}:");
            for module in modules? {
                text += &format!(" {}", module.class);
                for (name, value) in &module.options {
                    text += &format!(" {name}={}", value.reveal());
                }
                text += ";";
            }
        }
        Ok(text)
    }

    #[test]
    fn files_are_read_however_they_were_saved() {
        let clean = "// users\nS {\n  M required /* a=\"1\"\n */ a=\"ä\" // b=\"2\"\n  c=d;\n  N optional;\n};\nx.S{};";
        let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [
            clean.as_bytes(),
            format!("\u{feff}{}", clean.replace('\n', "\r\n")).as_bytes(),
            clean.replace('\n', "\r").as_bytes(),
            &utf16(&format!("\u{feff}{clean}")),
            &[&b"// f\xfcr\n"[..], clean.as_bytes()].concat(),
        ] {
            assert_eq!(parsed(bytes).unwrap(), "S: M a=ä c=d; N;x.S:");
        }
        let latin1: Vec<u8> = clean.chars().map(|next| next as u8).collect();
        let error = parse(&latin1, &property).unwrap()["S"].clone().unwrap_err();
        assert!(
            error.line == 3 && error.reason.contains("Latin-1"),
            "{error}"
        );
        assert!(parsed(&utf16(clean)).unwrap_err().reason.contains("UTF-16"));
        assert_eq!(parsed(b"").unwrap(), "");
    }

    #[test]
    fn values_are_expanded_as_java_does_it() {
        for (value, expected) in [
            ("a${secret}b${/}${secret}", Some("as${3}b/s${3}")),
            ("${{secret}}${secret}", Some("${{secret}}s${3}")),
            ("$secret ${secret", Some("$secret ${secret")),
            ("${{secret}", Some("${{secret}")),
            ("a${empty}", Some("a")),
            ("", Some("")),
            ("${empty}", None),
            ("${hunter2}", None),
        ] {
            let found = parsed(format!("S {{ M required a=\"{value}\"; }};").as_bytes());
            let expected = expected.map(|value| format!("S: M a={value};"));
            assert_eq!(found.ok(), expected, "{value}");
        }
        let two = parse(
            b"A { M required a=\"${x}\"; }; B { M required; };",
            &property,
        )
        .unwrap();
        assert!(two["A"].is_err() && two["B"].is_ok());
    }

    #[test]
    fn errors_name_the_line_and_no_secret() {
        for (text, line, words) in [
            ("# hunter2\nS { M required; };", 1, "a comment with //"),
            ("S {\nM required\n# a=\"hunter2\";\n};", 3, "an option"),
            ("S {\nM required\na=\"hunter2\"\n};", 4, "or a semicolon"),
            (
                "S {\r\nM required a=b;\r\nc=\"hunter2\";\r\n};",
                3,
                "only its last option",
            ),
            ("S {\nM required a=\"hunter2;\n};", 2, "quote"),
            (
                "S {\nM required a=hunter2",
                2,
                "does not end with a semicolon",
            ),
            ("\nS {\nM required;\n", 2, "does not end with `};`"),
            ("S {\nM required;\n}\n", 3, "closing brace"),
            ("S {\nM required;;\n};", 2, "a login module or"),
            ("S { };\nS { };", 2, "already"),
            ("S {\nM required a=\"${hunter2}\"; };", 2, "system property"),
        ] {
            let error = parsed(text.as_bytes()).unwrap_err();
            assert!(
                error.line == line && error.reason.contains(words),
                "{text}: {error}"
            );
        }
    }

    #[test]
    fn the_path_can_be_a_url_and_have_properties() {
        for (text, path) in [
            ("/a/b", "/a/b"),
            ("=/a/b", "/a/b"),
            ("file:/a/b%20c", "/a/b c"),
            ("file:///a/b", "/a/b"),
            ("file:b", "b"),
            ("${user.home}/b", "/home/a/b"),
        ] {
            let variable = |name: &str| match name {
                "KAFKA_OPTS" => Some(format!("-D{PROPERTY}={text}")),
                "HOME" => Some("/home/a".to_owned()),
                _ => None,
            };
            let found = JaasFile::path(&SystemProperties::read(&variable), &variable);
            assert_eq!(found.as_deref(), Some(path));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

        #[test]
        fn errors_are_within_the_file(text in "(S|M| required| |=|\"|;|\\{|\\}|\\$|/|\\*|\\\\|\n|ä){0,30}") {
            if let Err(error) = parsed(text.as_bytes()) {
                prop_assert!((1..=text.split('\n').count()).contains(&error.line));
            }
        }

        #[test]
        fn quoted_values_come_back(value in "[^\r\n$\0\u{fffd}]{0,24}") {
            let text = format!("S {{ M required a={}; }};", jaas::quoted(&value));
            prop_assert_eq!(parsed(text.as_bytes()), Ok(format!("S: M a={value};")));
        }
    }
}
