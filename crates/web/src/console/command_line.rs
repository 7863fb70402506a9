//! A command line of `ottla`. What console users type becomes values and names, but never options or shell syntax.

use std::fmt::{self, Display, Write};

use super::previewed::Previewed;

#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(super) struct CommandLine {
    /// Such as `topic create`.
    pub(super) command: &'static str,
    pub(super) options: Vec<(&'static str, Option<String>)>,
    /// The topic or the group.
    pub(super) name: Option<String>,
    pub(super) input: Input,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(super) enum Input {
    None,
    Text(String),
    /// The records that another command prints. If they were previewed, no others are taken.
    Records(Box<CommandLine>, Option<Previewed>),
}

impl CommandLine {
    pub(super) fn new(command: &'static str) -> Self {
        Self {
            command,
            options: Vec::new(),
            name: None,
            input: Input::None,
        }
    }

    /// A command for a topic or a group.
    pub(super) fn on(command: &'static str, name: &str) -> Self {
        Self {
            name: Some(name.to_owned()),
            ..Self::new(command)
        }
    }

    pub(super) fn flag(mut self, name: &'static str, is_set: bool) -> Self {
        self.options.extend(is_set.then_some((name, None)));
        self
    }

    /// Add an option, unless its value is empty.
    pub(super) fn option(mut self, name: &'static str, value: impl Display) -> Self {
        let value = value.to_string();
        self.options
            .extend((!value.is_empty()).then_some((name, Some(value))));
        self
    }

    pub(super) fn options(
        self,
        name: &'static str,
        values: impl IntoIterator<Item: Display>,
    ) -> Self {
        values
            .into_iter()
            .fold(self, |line, value| line.option(name, value))
    }

    pub(super) fn reading(self, input: Input) -> Self {
        Self { input, ..self }
    }

    /// The arguments of the program.
    pub(super) fn words(&self) -> Vec<String> {
        let mut words: Vec<_> = self.command.split(' ').map(str::to_owned).collect();
        for (name, value) in &self.options {
            match value {
                Some(value) if value.starts_with('-') => words.push(format!("--{name}={value}")),
                value => words.extend([format!("--{name}")].into_iter().chain(value.clone())),
            }
        }
        if let Some(name) = &self.name {
            words.extend(name.starts_with('-').then(|| "--".to_owned()));
            words.push(name.clone());
        }
        words
    }
}

/// As it is typed into bash or zsh.
impl Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.input {
            Input::None => {}
            Input::Text(text) => write!(f, "printf %s {} | ", quoted(text))?,
            Input::Records(source, _) => write!(f, "{source} | ")?,
        }
        f.write_str("ottla")?;
        self.words()
            .iter()
            .try_for_each(|word| write!(f, " {}", quoted(word)))
    }
}

fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-:,/@=".contains(it);
    // A terminal would act on these when they are pasted, or a reader would see another order.
    let is_hidden = |it: char| {
        it.is_control() || matches!(it, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    let mut quoted = String::from("'");
    for character in word.chars() {
        match character {
            '\'' => quoted.push_str("'\\''"),
            hidden if is_hidden(hidden) => {
                for byte in hidden.to_string().bytes() {
                    let _ = write!(quoted, "'$'\\x{byte:02x}''");
                }
            }
            other => quoted.push(other),
        }
    }
    quoted + "'"
}

pub(super) fn joined((key, value): &(&str, &str)) -> String {
    format!("{key}={value}")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_and_names_never_become_options() {
        let line =
            CommandLine::on("group reset-offsets", "--execute").option("to", "--command-config=x");
        assert_eq!(
            line.to_string(),
            "ottla group reset-offsets --to=--command-config=x -- --execute"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_shell_reads_the_words_that_the_console_runs(texts in prop::array::uniform3("[-'\"\\\\$`!*~#;= \n\t\u{3}\u{202e}qä%]{0,8}")) {
            let [name, value, input] = texts;
            let line = CommandLine::on("produce", &name).option("key", value).reading(Input::Text(input.clone()));
            prop_assert!(!line.to_string().contains(char::is_control));
            let script = format!("ottla() {{ printf '%s\\0' \"$@\"; cat; }}; {line}");
            let output = Command::new("bash").args(["-c", &script]).output().unwrap();
            prop_assert_eq!(String::from_utf8(output.stdout).unwrap(), line.words().join("\0") + "\0" + &input);
        }
    }
}
