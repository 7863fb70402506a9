//! For the fuzz target `console_forms`: what the console makes of a form before it runs anything.

use std::collections::BTreeSet;

use super::action::Guard;
use super::command_line::{CommandLine, Input};
use super::fields::Values;
use super::routes::Route;

/// A form with the values of a console user.
pub struct Form {
    /// Its fields, as they are shown again.
    pub html: String,
    /// The link to the result.
    pub result: String,
    /// The commands that it can run. There are none if its values are refused.
    pub commands: Vec<Command>,
}

/// A command line of `ottla`.
pub struct Command {
    /// The arguments that are run.
    pub words: Vec<String>,
    /// The text that is shown for a shell.
    pub shown: String,
    /// The options that it is meant to have.
    pub options: BTreeSet<&'static str>,
    /// The topic or the group that it is meant for.
    pub name: String,
    /// Its standard input, if that is typed.
    pub input: Option<String>,
}

/// `None` unless `path` is that of a form.
pub fn fill_in(path: &str, body: &[u8]) -> Option<Form> {
    let Route::Form(action) = Route::find(path)? else {
        return None;
    };
    let values = Values::from_form(body);
    let mut lines = Vec::from_iter((action.command)(&values));
    if let Some(Input::Records(source, _)) = lines.first().map(|line| line.input.clone()) {
        lines.push(*source);
    }
    if action.guard == Guard::Preview {
        lines.push(action.previewed(&values));
    }
    let fields = action.fields.iter().map(|it| it.render(&values, false));
    Some(Form {
        html: fields.map(|it| it.into_string()).collect(),
        result: (action.result)(&values).as_str().to_owned(),
        commands: lines.into_iter().map(describe).collect(),
    })
}

fn describe(line: CommandLine) -> Command {
    let fixed = line.command.split(" --").skip(1);
    let fixed = fixed.filter_map(|option| option.split(' ').next());
    Command {
        words: line.words(),
        shown: line.to_string(),
        options: fixed.chain(line.options.iter().map(|it| it.0)).collect(),
        name: line.name.unwrap_or_default(),
        input: match line.input {
            Input::Text(text) => Some(text),
            Input::None | Input::Records(..) => None,
        },
    }
}
