//! Regular expressions from clients. They match whole names (KIP-848, KIP-1152).
//!
//! Apache Kafka compiles them with RE2/J. The `regex` crate matches in the same way and also in linear time, but has a
//! different syntax: see `syntax.rs`.

use std::time::Duration;

use regex::bytes::{Regex, RegexBuilder};

use crate::clock::{Clock, SystemClock};
use crate::computation;

mod syntax;

/// Maximum length of an expression, bytes: that of a string in Kafka's protocol.
const MAX_LEN: usize = 32767;
/// Maximum size of a compiled expression, bytes. The longest list of prefixes fits, also for names beyond ASCII.
const MAX_COMPILED: usize = 16 << 20;
/// Maximum product of the size of a compiled expression and the length of a name. The time for one name is in proportion
/// to it in the worst case, about a second.
const MAX_WORK: usize = 4_000_000_000;
/// Maximum size of the automaton that is built while names are matched, bytes.
const MAX_AUTOMATON: usize = 8 << 20;
/// Maximum time for matching all names.
pub const MAX_MATCH_TIME: Duration = Duration::from_secs(2);

/// Why an expression cannot be used. The text continues a sentence that begins with its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExpressionError {
    /// RE2/J does not accept it either.
    #[error("is not a valid regular expression")]
    Invalid,
    /// It is beyond a limit.
    #[error("is too large: {0}")]
    TooLarge(&'static str),
}

/// Check that an expression can be used. Other tasks of the runtime go on in the meantime.
pub fn check(expression: &str) -> Result<(), ExpressionError> {
    computation::run_long(|| compile(expression, false, MAX_COMPILED).map(|_| ()))
}

/// The names that an expression matches as a whole. Other tasks of the runtime go on in the meantime.
pub fn matching<'a, N: AsRef<str>>(
    expression: &str,
    names: &'a [N],
) -> Result<Vec<&'a N>, ExpressionError> {
    computation::run_long(|| matching_within(expression, names, MAX_MATCH_TIME))
}

fn matching_within<'a, N: AsRef<str>>(
    expression: &str,
    names: &'a [N],
    time: Duration,
) -> Result<Vec<&'a N>, ExpressionError> {
    let is_ascii = names.iter().all(|name| name.as_ref().is_ascii());
    let longest = names.iter().map(|name| name.as_ref().len()).max();
    let max_compiled = MAX_COMPILED.min(MAX_WORK / longest.unwrap_or(0).max(1));
    let regex = compile(expression, is_ascii, max_compiled)?;
    let (deadline, mut matching) = (SystemClock.monotonic() + time, Vec::new());
    for name in names {
        if SystemClock.monotonic() >= deadline {
            let reason = "matching it takes more than 2 seconds";
            return Err(ExpressionError::TooLarge(reason));
        }
        if regex.is_match(name.as_ref().as_bytes()) {
            matching.push(name);
        }
    }
    Ok(matching)
}

/// Compile an expression that matches whole names. For names in ASCII, `.` and classes take far less memory.
fn compile(
    expression: &str,
    is_ascii: bool,
    max_compiled: usize,
) -> Result<Regex, ExpressionError> {
    if expression.len() > MAX_LEN {
        return Err(ExpressionError::TooLarge("it has more than 32767 bytes"));
    }
    let compiled = RegexBuilder::new(&format!("^(?:{})$", syntax::rewrite(expression, is_ascii)?))
        .size_limit(max_compiled)
        .dfa_size_limit(MAX_AUTOMATON)
        .build();
    compiled.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => {
            ExpressionError::TooLarge("its compiled form takes too much memory")
        }
        // The rewritten expression, which the text quotes, has no spaces.
        regex::Error::Syntax(text) if text.contains("maximum number of nested") => {
            ExpressionError::TooLarge("it is nested too deeply")
        }
        _ => ExpressionError::Invalid,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_names_match() {
        for (expression, name, matches) in [
            ("a", "a", true),
            ("a", "ab", false),
            ("a|ab", "ab", true),
            ("a.*", "abc", true),
            ("(?i)ABC", "abc", true),
            (r"\Qa.b\E", "a.b", true),
            (r"\Qa.b\E", "axb", false),
            (r"\Qa.b\E.*", "a.bcd", true),
            (r"x\Q.", "x.", true),
            (r"\Q(\E[ab]\Q)", "(b)", true),
            (r"\\Q.", r"\Qx", true),
            (r"\dé", "1é", true),
            // RE2/J and the `regex` crate parse these differently.
            (r"[\w-.]+", "a-b.c", true),
            ("[a&&b]+", "a&b", true),
            ("[[]x", "[x", true),
            ("[^]x]", "]", false),
            ("a{,3}", "a{,3}", true),
            (r"\101|\x{62}", "A", true),
            (r"\w", "é", false),
            ("(?<name>a)", "a", true),
            (".{1,249}", "ab", true),
            (".", "é", true),
            (".", "\n", false),
            ("(?s).", "\n", true),
            ("(?i)[^a]", "A", false),
            (r"(?i)[\x{212A}]", "k", true),
            (r"[é]|\pL\W\PL", "a.1", true),
        ] {
            // With a name that is not in ASCII, the expression is compiled for all characters.
            for names in [&[name][..], &[name, "\n€"]] {
                let found = matching(expression, names).expect(expression);
                assert_eq!(found.contains(&&name), matches, "{expression} on {name}");
            }
        }
    }

    #[test]
    fn invalid_expressions_are_rejected() {
        for bad in [
            "[",
            "a{2,1}",
            "(?=a)",
            r"a\",
            r"a\E",
            "a)|(?:b",
            "a**",
            "a++",
            "a{1001}",
            "(?x)a",
            "[[:letter:]]",
            r"(a)\1",
        ] {
            assert_eq!(check(bad), Err(ExpressionError::Invalid), "{bad}");
        }
    }

    #[test]
    fn the_longest_list_of_prefixes_works() {
        let mut expression = "(^t0[.].*)".to_owned();
        let mut last = 0;
        while expression.len() < MAX_LEN - 16 {
            last += 1;
            expression += &format!("|(^t{last}[.].*)");
        }
        let names = [format!("t{last}.a"), format!("t{last}0.a"), "t7.b".into()];
        let found = matching(&expression, &names);
        assert_eq!(found, Ok(vec![&names[0], &names[2]]));
        assert_eq!(check(&expression), Ok(()));
    }

    #[test]
    fn valid_expressions_beyond_a_limit_are_too_large() {
        let is_too_large = |error| matches!(error, Some(ExpressionError::TooLarge(_)));
        for large in [
            "a".repeat(MAX_LEN + 1),
            "(((a{100}){100}){100}){100}".to_owned(),
            format!("{}a{}", "(".repeat(300), ")".repeat(300)),
            format!("(?i){}", r"[!-\x{10FFFF}]".repeat(100)),
            r"\pL".repeat(5_000),
        ] {
            assert!(is_too_large(check(&large).err()), "{large}");
        }
        let late = matching_within("a", &["a"], Duration::ZERO);
        assert!(is_too_large(late.err()));
        let long = ["a".repeat(MAX_LEN)];
        assert!(is_too_large(matching("(a{0,100}){100}", &long).err()));
        assert_eq!(matching("a.*", &long), Ok(vec![&long[0]]));
    }
}
