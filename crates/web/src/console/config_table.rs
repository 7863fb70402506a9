//! The configs of a topic as a part of a form: a row for each, with its default and a field for the topic's own value.

use maud::{Html, html};
use ottla_config::check::Check;
use ottla_config::dynamic::effective_text;
use ottla_config::topic::topic_key;
use ottla_config::{ConfigType, Key, TOPIC_KEYS, schema_validation};
use ottla_security::{Operation, Resource};

use super::fields::Values;
use super::session::Session;
use crate::status_page::table;
use crate::status_page::table::{Column, cells};

/// The name of a row's field is this and the key.
const PREFIX: &str = "set.";
/// These come first. So do those that the topic sets.
const USUAL: [&str; 7] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "min.insync.replicas",
    "max.message.bytes",
    "compression.type",
    "confluent.value.schema.validation",
];
const COLUMNS: &[Column<()>] = &[
    Column::text("config", "Config"),
    Column::text("default", "Default"),
    Column::text("value", "This topic"),
];

/// The keys that have a row, the usual ones first.
fn keys() -> impl Iterator<Item = &'static Key> {
    let usual = USUAL.into_iter().filter_map(topic_key);
    let all = TOPIC_KEYS.iter().chain(schema_validation::KEYS);
    usual.chain(all.filter(|key| !USUAL.contains(&key.name)))
}

fn field(key: &Key) -> String {
    format!("{PREFIX}{}", key.name)
}

/// Puts a topic's own configs into the form. Those without a row go into the field `configs`.
pub(super) fn fill<'a>(form: &mut Values, configs: impl Iterator<Item = (&'a String, &'a String)>) {
    let mut all = String::new();
    let mut others = String::new();
    for (name, value) in configs {
        let line = format!("{name}={value}\n");
        match keys().find(|key| key.name == name && !value.is_empty()) {
            Some(key) => form.set(&field(key), value),
            None => others += &line,
        }
        all += &line;
    }
    form.set("configs", others);
    form.set("before", all);
}

/// The configs that a form sets. A line of the field `configs` wins over a row.
pub(super) fn chosen(form: &Values) -> Result<Vec<(&str, &str)>, String> {
    let mut chosen = form.pairs("configs")?;
    for key in keys().filter(|key| form.has(&field(key))) {
        if chosen.iter().all(|(name, _)| *name != key.name) {
            chosen.push((key.name, form.get(&field(key))));
        }
    }
    Ok(chosen)
}

pub(super) fn render(session: &Session, form: &Values) -> Html {
    let layers = session.image.configs.layers(&session.config, &());
    let shows_defaults = (session.console_user).may(
        Operation::DescribeConfigs,
        Resource::Topic(form.get("topic")),
    );
    let row = |key: &Key| {
        let default = effective_text(key, &layers).filter(|_| shows_defaults);
        cells![
            html! { span title=(key.doc()) { (key.name) } },
            html! { bdi { (default.unwrap_or_default()) } },
            input(key, form.get(&field(key))),
        ]
    };
    // A row must keep its place while the form is open, or a browser would restore the values into other rows.
    let before = form.pairs("before").unwrap_or_default();
    let is_first =
        |key: &&Key| USUAL.contains(&key.name) || before.iter().any(|(name, _)| *name == key.name);
    let (first, further): (Vec<_>, Vec<_>) = keys().partition(is_first);
    html! {
        div.configs {
            (table::render(COLUMNS, None, first.into_iter().map(row)))
            details open[further.iter().any(|key| form.has(&field(key)))] {
                summary { (further.len()) " more configs" }
                (table::render(COLUMNS, None, further.into_iter().map(row)))
            }
        }
    }
}

/// A choice if the key has few values.
fn input(key: &Key, value: &str) -> Html {
    let choices: &[&str] = match (key.kind, key.check) {
        _ if key.name == "cleanup.policy" => &["delete", "compact", "compact,delete"],
        (ConfigType::Boolean, _) => &["true", "false"],
        (_, Check::OneOf(choices)) => choices,
        _ => {
            return html! { input name=(field(key)) value=(value) aria-label=(key.name) autocapitalize="off" spellcheck="false"; };
        }
    };
    html! {
        select name=(field(key)) aria-label=(key.name) autofocus[key.name == USUAL[0]] {
            option value="" { "default" }
            @for choice in choices { option value=(choice) selected[*choice == value] { (choice) } }
            @if !value.is_empty() && !choices.contains(&value) { option value=(value) selected { (value) } }
        }
    }
}
