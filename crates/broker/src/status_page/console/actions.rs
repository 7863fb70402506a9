//! What visitors can change: the fields of each form, and the command line that they make.

use serde_json::Value;

use super::command_line::{CommandLine, Input};
use super::fields::Kind::{Checkbox, Hidden, Line, Required, Schema, Text};
use super::fields::{Field, Values};
use super::session::Session;
use crate::security::{Operation, Resource};
use crate::status_page::layout::{group_url, records_url};
use crate::status_page::units::without_grouping;
use crate::telemetry::http::html::{Link, link};

/// What a form is about. The query string names it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum About {
    Cluster,
    Topic,
    Record,
    Group,
}

/// What has to happen before a command runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Guard {
    None,
    /// The visitor types the name of the topic or the group.
    TypedName,
    /// The visitor sees the table of the command, and then confirms the offsets in it.
    Preview,
}

pub(super) struct Action {
    /// Also the label of its button.
    pub(super) title: &'static str,
    pub(super) about: About,
    pub(super) explanation: &'static str,
    pub(super) fields: &'static [Field],
    pub(super) guard: Guard,
    pub(super) command: fn(&Values) -> Result<CommandLine, String>,
    pub(super) done: &'static str,
    /// The page that shows the result.
    pub(super) result: fn(&Values) -> Link,
}

const CONFIGS: Field = Field(
    "configs",
    Text(6),
    "Configs",
    "one KEY=VALUE on each line, such as retention.ms=7d",
);
const PARTITION: Field = Field(
    "to-partition",
    Line,
    "Partition",
    "by default, the key decides",
);
const SCHEMA_HINT: &str = "latest, a subject or an id; then type JSON above";

pub(super) const CREATE_TOPIC: Action = Action {
    title: "Create a topic",
    about: About::Cluster,
    explanation: "Empty fields get the defaults of the broker.",
    fields: &[
        Field("topic", Required, "Name", ""),
        Field("partitions", Line, "Partitions", ""),
        Field("replicas", Line, "Replication factor", ""),
        CONFIGS,
    ],
    guard: Guard::None,
    command: |form| {
        Ok(CommandLine::on("topic create", form.get("topic"))
            .option("partitions", form.get("partitions"))
            .option("replication-factor", form.get("replicas"))
            .options("config", form.pairs("configs")?.iter().map(joined)))
    },
    done: "The topic is created.",
    result: topic_url,
};

pub(super) const CONFIGURE: Action = Action {
    title: "Change configs",
    about: About::Topic,
    explanation: "Remove a line to return to the default. A shorter retention deletes records.",
    fields: &[CONFIGS, Field("before", Hidden, "", "")],
    guard: Guard::None,
    // Only what the visitor has changed, so that the changes of others in the meantime stay.
    command: |form| {
        let (before, now) = (form.pairs("before")?, form.pairs("configs")?);
        if before == now {
            return Err("no config is changed".to_owned());
        }
        let removed = before
            .iter()
            .map(|it| it.0)
            .filter(|key| now.iter().all(|it| it.0 != *key));
        Ok(CommandLine::on("topic alter", form.get("topic"))
            .options(
                "config",
                now.iter().filter(|it| !before.contains(it)).map(joined),
            )
            .options("delete-config", removed))
    },
    done: "The configs are changed.",
    result: topic_url,
};

pub(super) const ADD_PARTITIONS: Action = Action {
    title: "Add partitions",
    about: About::Topic,
    explanation: "The number can only grow. Afterwards, a key may go to another partition than its older records.",
    fields: &[Field("partitions", Required, "Partitions in all", "")],
    guard: Guard::None,
    command: |form| {
        Ok(CommandLine::on("topic alter", form.get("topic"))
            .option("partitions", form.get("partitions")))
    },
    done: "The partitions are added.",
    result: topic_url,
};

pub(super) const EMPTY: Action = Action {
    title: "Delete all records",
    about: About::Topic,
    explanation: "The topic stays. You can get its records back only from a backup. Its cleanup.policy has to include delete.",
    fields: &[],
    guard: Guard::TypedName,
    command: |form| {
        Ok(
            CommandLine::on("topic trim --before end --execute", form.get("topic"))
                .option("id", form.get("id")),
        )
    },
    done: "The records are deleted.",
    result: topic_url,
};

pub(super) const DELETE_TOPIC: Action = Action {
    title: "Delete the topic",
    about: About::Topic,
    explanation: "This deletes its records, its configs and the offsets that groups have in it.",
    fields: &[],
    guard: Guard::TypedName,
    command: |form| {
        Ok(CommandLine::on("topic delete", form.get("topic")).option("id", form.get("id")))
    },
    done: "The topic is deleted.",
    result: |_| link("/topics"),
};

pub(super) const WRITE: Action = Action {
    title: "Write a record",
    about: About::Topic,
    explanation: "",
    fields: &[
        Field("key", Line, "Key", "empty for null"),
        Field("value", Text(8), "Value", ""),
        Field(
            "null",
            Checkbox,
            "Write a null value",
            "in a compacted topic, it deletes the key",
        ),
        Field("headers", Text(2), "Headers", "one KEY=VALUE on each line"),
        PARTITION,
        Field("value-schema", Schema, "Schema of the value", SCHEMA_HINT),
        Field("key-schema", Schema, "Schema of the key", SCHEMA_HINT),
    ],
    guard: Guard::None,
    command: |form| {
        if form.has("null") && form.has("value") {
            return Err("type a value or choose null, but not both".to_owned());
        }
        let key = json_of(form, "key", form.exact("key").is_empty())?;
        let value = json_of(form, "value", form.has("null"))?;
        Ok(CommandLine::on("produce --json", form.get("topic"))
            .options("header", form.pairs("headers")?.iter().map(joined))
            .option("partition", form.get("to-partition"))
            .option("key-schema", form.get("key-schema"))
            .option("value-schema", form.get("value-schema"))
            .reading(Input::Text(format!(r#"{{"key":{key},"value":{value}}}"#))))
    },
    done: "The record is written.",
    result: |form| records_url(form.get("topic")),
};

pub(super) const SEND_AGAIN: Action = Action {
    title: "Send again",
    about: About::Record,
    explanation: "Key, value and headers are copied byte for byte, also if the transaction of the record was aborted.",
    fields: &[
        Field("to-topic", Required, "To the topic", ""),
        PARTITION,
        Field(
            "keeps-time",
            Checkbox,
            "Keep its timestamp",
            "retention then counts from that time",
        ),
    ],
    guard: Guard::None,
    command: |form| {
        let number = |name| {
            form.get(name)
                .parse::<u64>()
                .map_err(|_| format!("the {name} of the record is missing"))
        };
        let source = CommandLine::on("consume --json --uncommitted", form.get("topic"))
            .option("partition", number("partition")?)
            .option("from", number("offset")?)
            .option("until", number("offset")?.saturating_add(1));
        Ok(CommandLine::on("produce --json", form.get("to-topic"))
            .flag("now", !form.has("keeps-time"))
            .flag("repartition", !form.has("to-partition"))
            .option("partition", form.get("to-partition"))
            .reading(Input::Record(Box::new(source))))
    },
    done: "The record is written.",
    result: |form| records_url(form.get("to-topic")),
};

pub(super) const RESET_OFFSETS: Action = Action {
    title: "Reset offsets",
    about: About::Group,
    explanation: "Stop the group's consumers first.",
    fields: &[
        Field(
            "to",
            Required,
            "Continue at",
            "beginning, end, an offset, -10 for the last ten records, -2h, or a time in UTC",
        ),
        Field(
            "topics",
            Line,
            "Only in",
            "topics or partitions, such as orders, refunds:3; by default all of the group",
        ),
    ],
    guard: Guard::Preview,
    command: |form| {
        Ok(CommandLine::on("group reset-offsets", form.exact("group"))
            .option("to", without_grouping(form.get("to")))
            .options("topic", form.list("topics", &[',', ' '])?))
    },
    done: "The offsets are reset.",
    result: |form| group_url(form.exact("group")),
};

pub(super) const DELETE_GROUP: Action = Action {
    title: "Delete the group",
    about: About::Group,
    explanation: "This deletes its committed offsets. Stop its consumers first.",
    fields: &[],
    guard: Guard::TypedName,
    command: |form| Ok(CommandLine::on("group delete", form.exact("group"))),
    done: "The group is deleted.",
    result: |_| link("/groups"),
};

impl About {
    /// The parameters of the query string. The first is the name.
    pub(super) fn parameters(self) -> &'static [&'static str] {
        match self {
            Self::Cluster => &[],
            Self::Topic => &["topic"],
            Self::Record => &["topic", "partition", "offset"],
            Self::Group => &["group"],
        }
    }

    /// Add what a new form shows of its topic.
    pub(super) fn fill(self, session: &Session, form: &mut Values) -> Result<(), String> {
        if matches!(self, Self::Cluster | Self::Group) {
            return Ok(());
        }
        let topic = session.topic(form.get("topic"))?;
        form.set("id", topic.id());
        form.set("partitions", topic.partition_count() + 1);
        form.set("to-topic", topic.name());
        if session
            .visitor
            .may(Operation::DescribeConfigs, Resource::Topic(topic.name()))
        {
            let configs = session.image.configs.topic(topic.name()).iter();
            let lines: String = configs
                .map(|(key, value)| format!("{key}={value}\n"))
                .collect();
            form.set("configs", &lines);
            form.set("before", &lines);
        }
        Ok(())
    }

    /// The topic has to be the one for which the form was opened. And a write must not create a misspelt topic.
    pub(super) fn check(self, session: &Session, form: &Values) -> Result<(), String> {
        if matches!(self, Self::Topic | Self::Record)
            && session.topic(form.get("topic"))?.id().to_string() != form.get("id")
        {
            return Err(
                "the topic was created again after you opened this form. Open it anew".to_owned(),
            );
        }
        if self == Self::Record {
            session.topic(form.get("to-topic"))?;
        }
        Ok(())
    }
}

/// The command that commits the offsets of a preview. A place such as `end` may have moved since then.
pub(super) fn previewed_reset(form: &Values) -> CommandLine {
    CommandLine::on("group reset-offsets", form.exact("group"))
        .option("offsets", form.get("previewed"))
        .flag("execute", true)
}

fn topic_url(form: &Values) -> Link {
    link("/topics").part(form.get("topic"))
}

fn joined((key, value): &(&str, &str)) -> String {
    format!("{key}={value}")
}

/// The key or the value of a record for `ottla produce --json`: a string, or the typed JSON if it has a schema.
fn json_of(form: &Values, side: &str, is_null: bool) -> Result<String, String> {
    let text = form.exact(side);
    if is_null {
        return Ok("null".to_owned());
    }
    if !form.has(&format!("{side}-schema")) {
        return Ok(Value::from(text).to_string());
    }
    serde_json::from_str::<Value>(text)
        .map_err(|error| format!("with a schema, the {side} must be JSON: {error}"))?;
    // The text is kept, because parsing rounds long numbers.
    Ok(text.replace(['\n', '\t'], " "))
}
