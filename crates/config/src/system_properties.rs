//! Java's system properties: the options `-Dkey=value` that Apache Kafka's scripts and the JVM take from variables.
//!
//! Some settings of Apache Kafka exist only in this form, such as the JAAS file and the proxy. The scripts split their
//! variables at white space, and the JVM also knows quotes in its own. If a key occurs twice, the last value applies.

use std::collections::BTreeMap;

use super::Password;
use super::sasl::strimzi_options;

/// Who splits a variable into options.
#[derive(Clone, Copy)]
enum Reader {
    Jvm,
    Shell,
}

/// The variables with options for the JVM, in the order in which it gets them.
const VARIABLES: [(&str, Reader); 11] = [
    ("JAVA_TOOL_OPTIONS", Reader::Jvm),
    ("JDK_JAVA_OPTIONS", Reader::Jvm),
    ("KAFKA_HEAP_OPTS", Reader::Shell),
    ("KAFKA_JVM_PERFORMANCE_OPTS", Reader::Shell),
    ("KAFKA_GC_LOG_OPTS", Reader::Shell),
    ("KAFKA_JMX_OPTS", Reader::Shell),
    ("KAFKA_LOG4J_OPTS", Reader::Shell),
    ("KAFKA_OPTS", Reader::Shell),
    ("STRIMZI_JAVA_SYSTEM_PROPERTIES", Reader::Shell),
    ("EXTRA_ARGS", Reader::Shell),
    ("_JAVA_OPTIONS", Reader::Jvm),
];

/// The system properties that a JVM of Apache Kafka would have. `Debug` shows no values, as some are passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SystemProperties {
    /// Each value with the variable that sets it.
    properties: BTreeMap<String, (&'static str, Password)>,
    /// The options that Strimzi's library takes from variables of their own.
    strimzi_variables: BTreeMap<&'static str, Password>,
}

impl SystemProperties {
    /// Reads `KAFKA_OPTS` and the other variables; `variable` returns the value of one.
    pub fn read(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let mut properties = BTreeMap::new();
        for (name, reader) in VARIABLES {
            let text = variable(name).unwrap_or_default();
            let options = match reader {
                Reader::Jvm => split_with_quotes(&text),
                Reader::Shell => split(&text),
            };
            for property in options.iter().filter_map(|one| one.strip_prefix("-D")) {
                let (key, value) = property.split_once('=').unwrap_or((property, ""));
                properties.insert(key.to_owned(), (name, Password::new(value.to_owned())));
            }
        }
        let of_strimzi = strimzi_options::options_from_variables(variable);
        Self {
            properties,
            strimzi_variables: (of_strimzi.map(|(name, text)| (name, Password::new(text))))
                .collect(),
        }
    }

    /// The value of a property; empty for `-Dkey`.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|(_, value)| value.reveal())
    }

    /// An option of Strimzi's library, from its property or else its variable.
    pub(super) fn strimzi_option(&self, option: &str) -> Option<&str> {
        let of_variable = || Some(self.strimzi_variables.get(option)?.reveal());
        self.get(option).or_else(of_variable)
    }

    /// The keys in alphabetical order, each with the variable that sets it.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &'static str)> {
        let entries = self.properties.iter();
        entries.map(|(key, (variable, _))| (key.as_str(), *variable))
    }
}

/// Splits at white space. Quotes around the whole text or a whole value are removed: they are meant for a shell, and
/// files of variables pass them on.
fn split(text: &str) -> Vec<String> {
    let option = |word: &str| match unquoted(word).split_once('=') {
        Some((key, value)) => format!("{key}={}", unquoted(value)),
        None => unquoted(word).to_owned(),
    };
    let words = unquoted(text.trim()).split_ascii_whitespace();
    words.map(option).collect()
}

fn unquoted(text: &str) -> &str {
    let within = |quote: char| {
        let inner = text.strip_prefix(quote)?.strip_suffix(quote)?;
        (!inner.contains(quote)).then_some(inner)
    };
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

/// Splits at white space outside quotes, and removes the quotes.
fn split_with_quotes(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for next in text.chars() {
        match quote {
            Some(open) if next == open => quote = None,
            None if matches!(next, '"' | '\'') => quote = Some(next),
            None if next.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(next),
        }
    }
    words.push(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> SystemProperties {
        SystemProperties::read(&|name| {
            let found = variables.iter().find(|(variable, _)| *variable == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn options_are_split_as_the_shell_and_the_jvm_do_it() {
        for (variable, text, value) in [
            ("KAFKA_OPTS", "-Xmx1g\n\t-Da=b=c -Dz", Some("b=c")),
            ("KAFKA_OPTS", "-Da=1 -Da=2", Some("2")),
            ("KAFKA_OPTS", "-Da", Some("")),
            ("KAFKA_OPTS", "-Da=it's -Db=it's", Some("it's")),
            ("KAFKA_OPTS", "\"-Db=1 -Da=2\"", Some("2")),
            ("KAFKA_OPTS", "'-Db=1' '-Da=2'", Some("2")),
            ("KAFKA_OPTS", "-Da=\"x|y\"", Some("x|y")),
            ("KAFKA_OPTS", "Da=1 -da=1", None),
            ("JAVA_TOOL_OPTIONS", "-Da='b c'\"d\" -Dz", Some("b cd")),
            ("OTHER_OPTS", "-Da=1", None),
        ] {
            assert_eq!(read(&[(variable, text)]).get("a"), value, "{text}");
        }
    }

    #[test]
    fn later_variables_win_and_values_are_not_shown() {
        let properties = read(&[
            ("KAFKA_OPTS", "-Da=hunter2 -Db=2"),
            ("JAVA_TOOL_OPTIONS", "-Da=1"),
            ("_JAVA_OPTIONS", "-Db=3"),
        ]);
        let keys: Vec<_> = properties.keys().collect();
        assert_eq!(keys, [("a", "KAFKA_OPTS"), ("b", "_JAVA_OPTIONS")]);
        assert_eq!(properties.get("a"), Some("hunter2"));
        assert!(!format!("{properties:?}").contains("hunter2"));
    }
}
