//! The output of commands that list something: a table with aligned columns, or one JSON object a line.
//!
//! A table is for people and for tools such as awk: cells have no line breaks, and an empty cell is `-`.
//!
//! A table crate is not used: padding to the widths from `unicode-width` is all that these columns need.

use std::io::{self, IsTerminal, Write, stdout};

use serde_json::Value;
use unicode_width::UnicodeWidthStr;

use super::printable::printable;
use super::surroundings;

/// Rows with the same columns. The names of the columns are the fields of the JSON objects.
pub(super) struct Table {
    columns: &'static [&'static str],
    /// The number of columns, from the first, that the text has.
    shown: usize,
    json: bool,
    rows: Vec<Vec<Value>>,
}

impl Table {
    /// An empty table, to be printed as JSON lines or as text.
    pub(super) fn new(json: bool, columns: &'static [&'static str]) -> Self {
        Self {
            columns,
            shown: columns.len(),
            json,
            rows: Vec::new(),
        }
    }

    /// Leaves the last `count` columns out of the text.
    pub(super) fn with_json_only(mut self, count: usize) -> Self {
        self.shown -= count;
        self
    }

    /// Adds a row with a value for each column.
    pub(super) fn row<const N: usize>(&mut self, values: [Value; N]) {
        debug_assert_eq!(N, self.columns.len(), "a value for each column");
        self.rows.push(values.into());
    }

    /// Writes the table to standard output.
    pub(super) fn print(self) -> io::Result<()> {
        let rows = self
            .rows
            .iter()
            .map(|row| row.iter().map(|it| cell(it, false)).collect());
        if surroundings::console(|_, printed| printed.rows.extend(rows)).is_some() {
            return Ok(());
        }
        let text = match self.json {
            true => self.json_lines(),
            false => self.text(stdout().is_terminal()),
        };
        let mut out = stdout().lock();
        out.write_all(text.as_bytes())?;
        out.flush()
    }

    fn json_lines(&self) -> String {
        let mut text = String::new();
        for row in &self.rows {
            text += &format!("{}\n", self.object(row));
        }
        text
    }

    /// The rows as JSON objects.
    pub(super) fn objects(&self) -> Vec<Value> {
        self.rows.iter().map(|row| self.object(row)).collect()
    }

    fn object(&self, row: &[Value]) -> Value {
        let names = self.columns.iter().map(|name| (*name).to_owned());
        let mut object = serde_json::Map::new();
        object.extend(names.zip(row.iter().cloned()));
        Value::Object(object)
    }

    /// Whether there are no rows.
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The table as text. Escape sequences in it do nothing on a terminal.
    pub(super) fn text(&self, to_terminal: bool) -> String {
        let head = self.columns.iter().map(|name| heading(name)).collect();
        let body = self.rows.iter().map(|row| {
            let cells = row.iter().map(|value| cell(value, to_terminal));
            cells.collect::<Vec<_>>()
        });
        let lines: Vec<Vec<String>> = std::iter::once(head).chain(body).collect();
        let width = |column: usize| {
            let cells = lines.iter().map(|line| line[column].width());
            cells.max().unwrap_or_default()
        };
        let widths: Vec<usize> = (0..self.shown).map(width).collect();
        let mut text = String::new();
        for line in &lines {
            let cells = line.iter().zip(&widths);
            let padded =
                cells.map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.width()));
            text += padded.collect::<Vec<_>>().join("  ").trim_end();
            text.push('\n');
        }
        text
    }
}

/// Prints what a command has done, as a JSON object or as a line.
pub(super) fn report(json: bool, object: &Value, line: &str) -> io::Result<()> {
    match json {
        true => writeln!(surroundings::output(), "{object}"),
        false => writeln!(surroundings::output(), "{line}"),
    }
}

/// `replicationFactor` as `REPLICATION FACTOR` with a hyphen, so that a heading is one word.
fn heading(name: &str) -> String {
    let mut heading = String::new();
    for character in name.chars() {
        if character.is_uppercase() {
            heading.push('-');
        }
        heading.extend(character.to_uppercase());
    }
    heading
}

fn cell(value: &Value, to_terminal: bool) -> String {
    let text = match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            let items = items.iter().map(|item| cell(item, to_terminal));
            items.collect::<Vec<_>>().join(",")
        }
        Value::Object(fields) => {
            let fields = fields.iter();
            let fields = fields.map(|(name, value)| format!("{name}={}", cell(value, to_terminal)));
            fields.collect::<Vec<_>>().join(",")
        }
        other => other.to_string(),
    };
    // A line break would look like another row.
    let text = text.replace('\n', "\\n").replace('\r', "\\r");
    match text.as_str() {
        "" => "-".to_owned(),
        _ if to_terminal => printable(&text).into_owned(),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn table(json: bool) -> Table {
        let mut table = Table::new(json, &["name", "partitionCount", "configs"]);
        table.row([json!("long name"), json!(3), json!({"a": "1", "b": "2"})]);
        table.row([json!("x\u{1b}[2J\ny"), Value::Null, json!({})]);
        table
    }

    #[test]
    fn columns_are_aligned_and_cells_harmless() {
        let shown = table(false).text(true);
        assert_eq!(
            shown,
            "NAME         PARTITION-COUNT  CONFIGS\n\
             long name    3                a=1,b=2\n\
             x\\x1b[2J\\ny  -                -\n"
        );
        assert!(table(false).text(false).contains("x\u{1b}[2J\\ny"));
    }

    #[test]
    fn columns_are_as_wide_as_a_terminal_shows_them() {
        let mut table = Table::new(false, &["name", "n"]);
        table.row([json!("注文注"), json!(1)]);
        table.row([json!("e\u{301}"), json!(2)]);
        assert_eq!(table.text(true), "NAME    N\n注文注  1\ne\u{301}       2\n");
    }

    #[test]
    fn json_has_one_object_a_line() {
        let lines = table(true).json_lines();
        let objects: Vec<Value> = lines
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(objects[0]["partitionCount"], 3);
        assert_eq!(objects[1]["name"], "x\u{1b}[2J\ny");
    }
}
