//! Parses the value of `sasl.jaas.config`: one login module, as in a JAAS file.
//!
//! ```text
//! org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret" user_bob="secret";
//! ```
//!
//! The syntax is that of Kafka's `JaasConfig`, a Java `StreamTokenizer`: values can be in single or double quotes, with
//! the escapes of Java. Outside quotes a slash begins a comment. Errors name a position and never quote the text, which
//! contains passwords.

use std::collections::BTreeMap;

use thiserror::Error;

use crate::Password;

/// A login module and its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginModule {
    /// The Java class.
    pub class: String,
    /// The options; if one occurs twice, the last value applies.
    pub options: BTreeMap<String, Password>,
}

/// Why a JAAS configuration is invalid. Positions count characters from 1.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JaasError {
    /// There is no login module.
    #[error("it is empty; it must be `LoginModuleClass required option=\"value\";`")]
    Empty,
    /// The word after the login module is not a control flag.
    #[error("character {0}: `required` must follow the class of the login module")]
    ControlFlag(usize),
    /// An option is not followed by `=` and a value.
    #[error("character {0}: this option is not of the form name=\"value\"")]
    Option(usize),
    /// A quote is never closed.
    #[error("the quote that is opened at character {0} is not closed")]
    Quote(usize),
    /// The semicolon at the end is missing.
    #[error("the semicolon at the end is missing")]
    Semicolon,
    /// The semicolon at the end is in a comment.
    #[error(
        "the semicolon at the end is missing: the slash at character {0} begins a comment, put the value in quotes"
    )]
    Comment(usize),
    /// There are several login modules.
    #[error("character {0}: only one login module is allowed")]
    Several(usize),
}

/// Parse the value of a `sasl.jaas.config`.
pub fn parse(text: &str) -> Result<LoginModule, JaasError> {
    let mut tokens = Tokens::new(text);
    let class = match tokens.next()? {
        Some((_, Token::Text(class))) => class,
        Some((at, _)) => return Err(JaasError::Option(at)),
        None => return Err(JaasError::Empty),
    };
    let module = module(&mut tokens, class)?;
    match tokens.next()? {
        None => Ok(module),
        Some((at, _)) => Err(JaasError::Several(at)),
    }
}

/// `text` in quotes, as a name or value.
pub(crate) fn quoted(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{}\"", escaped.replace('\n', "\\n").replace('\r', "\\r"))
}

/// Parse what follows the class of a login module, up to its semicolon.
pub(super) fn module(tokens: &mut Tokens<'_>, class: String) -> Result<LoginModule, JaasError> {
    match tokens.next()? {
        Some((_, Token::Text(flag))) if is_control_flag(&flag) => {}
        Some((at, _)) => return Err(JaasError::ControlFlag(at)),
        None => return Err(JaasError::ControlFlag(tokens.at)),
    }
    let mut options = BTreeMap::new();
    loop {
        match tokens.next()? {
            Some((_, Token::Semicolon)) => return Ok(LoginModule { class, options }),
            Some((at, Token::Text(name))) => {
                let value = match (tokens.next()?, tokens.next()?) {
                    (Some((_, Token::Equals)), Some((_, Token::Text(value)))) => value,
                    _ => return Err(JaasError::Option(at)),
                };
                options.insert(name, Password::new(value));
            }
            Some((at, _)) => return Err(JaasError::Option(at)),
            None => {
                let comment = tokens.comment.map(JaasError::Comment);
                return Err(comment.unwrap_or(JaasError::Semicolon));
            }
        }
    }
}

fn is_control_flag(word: &str) -> bool {
    ["required", "requisite", "sufficient", "optional"]
        .iter()
        .any(|flag| flag.eq_ignore_ascii_case(word))
}

#[derive(Debug)]
pub(super) enum Token {
    Text(String),
    Equals,
    Semicolon,
    /// `{`, in a file.
    Open,
    /// `}`, in a file.
    Close,
}

/// Splits text into tokens.
pub(super) struct Tokens<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    /// Position of the latest character taken.
    at: usize,
    /// Where the latest comment begins.
    comment: Option<usize>,
    /// Whether braces are tokens.
    is_file: bool,
}

impl<'a> Tokens<'a> {
    fn new(text: &'a str) -> Self {
        Self {
            rest: text.chars().peekable(),
            at: 0,
            comment: None,
            is_file: false,
        }
    }

    pub(super) fn for_file(text: &'a str) -> Self {
        Self {
            is_file: true,
            ..Self::new(text)
        }
    }

    fn take(&mut self) -> Option<char> {
        let next = self.rest.next()?;
        self.at += 1;
        Some(next)
    }

    /// The next token and its position.
    pub(super) fn next(&mut self) -> Result<Option<(usize, Token)>, JaasError> {
        loop {
            let Some(first) = self.take() else {
                return Ok(None);
            };
            let at = self.at;
            let token = match first {
                ..=' ' => continue,
                '/' => {
                    self.skip_comment();
                    continue;
                }
                ';' => Token::Semicolon,
                '=' => Token::Equals,
                '{' if self.is_file => Token::Open,
                '}' if self.is_file => Token::Close,
                '"' | '\'' => Token::Text(self.quoted(first)?),
                first => Token::Text(self.word(first)),
            };
            return Ok(Some((at, token)));
        }
    }

    fn word(&mut self, first: char) -> String {
        let mut word = String::from(first);
        let is_file = self.is_file;
        let ends = |next: char| match next {
            '{' | '}' => is_file,
            _ => next <= ' ' || matches!(next, ';' | '=' | '"' | '\'' | '/'),
        };
        while self.rest.peek().is_some_and(|next| !ends(*next)) {
            word.extend(self.take());
        }
        word
    }

    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let opened = self.at;
        let mut text = String::new();
        loop {
            match self.take() {
                None | Some('\n' | '\r') => return Err(JaasError::Quote(opened)),
                Some('\\') => text.push(self.escaped().ok_or(JaasError::Quote(opened))?),
                Some(next) if next == quote => return Ok(text),
                Some(next) => text.push(next),
            }
        }
    }

    /// The character that an escape stands for.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.take()? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                let max = if first <= '3' { 3 } else { 2 };
                let mut value = first.to_digit(8)?;
                for _ in 1..max {
                    let Some(digit) = self.rest.peek().and_then(|next| next.to_digit(8)) else {
                        break;
                    };
                    self.take();
                    value = value * 8 + digit;
                }
                char::from_u32(value)?
            }
            other => other,
        })
    }

    /// Skip `//` and `/` up to the end of the line, and `/*` up to `*/`.
    fn skip_comment(&mut self) {
        self.comment = Some(self.at);
        if self.rest.peek() != Some(&'*') {
            while self.take().is_some_and(|next| !matches!(next, '\n' | '\r')) {}
            return;
        }
        self.take();
        let mut previous = ' ';
        while let Some(next) = self.take() {
            if (previous, next) == ('*', '/') {
                return;
            }
            previous = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn options(text: &str) -> Vec<(String, String)> {
        let module = parse(text).unwrap();
        let options = module.options.into_iter();
        options
            .map(|(name, value)| (name, value.reveal().to_owned()))
            .collect()
    }

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn what_people_write_is_read() {
        let module = parse(
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" password=\"a;b=c\" ;",
        );
        let class = module.unwrap().class;
        assert_eq!(
            class,
            "org.apache.kafka.common.security.plain.PlainLoginModule"
        );
        for (text, expected) in [
            ("M required;", &[][..]),
            ("M REQUIRED user_a='b c' ;\r\n", &[("user_a", "b c")]),
            ("M required a=b c=d;", &[("a", "b"), ("c", "d")]),
            ("M required a = \"1\"\n\t a=\"2\";", &[("a", "2")]),
            (r#"M required a="\"\\\x\101\7";"#, &[("a", "\"\\xA\u{7}")]),
            ("M required // a=\"b\"\n a=\"c\" /* ; */;", &[("a", "c")]),
            (
                "M required a=\"ü€\" user_jörg=x;",
                &[("a", "ü€"), ("user_jörg", "x")],
            ),
        ] {
            assert_eq!(options(text), pairs(expected), "{text}");
        }
    }

    #[test]
    fn errors_name_the_fault_and_no_secret() {
        for (text, error) in [
            ("", JaasError::Empty),
            ("  // nothing", JaasError::Empty),
            ("M", JaasError::ControlFlag(1)),
            ("M username=\"hunter2\";", JaasError::ControlFlag(3)),
            ("M required a=\"hunter2\"", JaasError::Semicolon),
            ("M required a=hunter/2;", JaasError::Comment(20)),
            ("M required a=\"hunter2;", JaasError::Quote(14)),
            ("M required a=\"hunter2\\", JaasError::Quote(14)),
            ("M required a=\"hun\"ter2;", JaasError::Option(19)),
            ("M required a \"hunter2\";", JaasError::Option(12)),
            ("M required a=;", JaasError::Option(12)),
            ("M required =a;", JaasError::Option(12)),
            ("M required; N required;", JaasError::Several(13)),
            ("M required;;", JaasError::Several(12)),
        ] {
            assert_eq!(parse(text), Err(error.clone()), "{text}");
            assert!(!error.to_string().contains("hunter"));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

        #[test]
        fn any_text_gives_a_result(text in "\\PC{0,40}|[M ='\";/*\\\\0-9\n]{0,40}") {
            let _ = parse(&text);
        }

        #[test]
        fn quoted_values_come_back(name in "[a-zA-Z_.@-]{1,12}", value in "[^\r\n]{0,24}") {
            let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
            let text = format!("M required {name}=\"{quoted}\";");
            prop_assert_eq!(options(&text), vec![(name, value)]);
        }
    }
}
