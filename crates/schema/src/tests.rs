//! Tests of the whole crate. Avro's texts and verdicts are compared with Java's in `compat-tests/registry/avro`.

mod admission;
mod api;
mod avro;
mod contexts;
mod equality;
mod json_evolution;
mod json_schema;
mod mutations;
mod protobuf;
mod records;
mod references;
mod values;

use ottla_protocol::testing::add_to_corpus;
use serde_json::{Value, json};

use crate::api::{Action, Host, Request, handle};
use crate::{Code, Format, Record, Schema, State};

#[track_caller]
fn parse(format: Format, text: &str) -> Schema {
    add_to_corpus("schema", &[text.as_bytes()]);
    Schema::parse(format, text, &[]).unwrap_or_else(|error| panic!("{error} in {text}"))
}

#[track_caller]
fn assert_invalid(format: Format, text: &str, words: &str) {
    let error = Schema::parse(format, text, &[]).err().expect(text);
    assert!(
        error.code == Code::InvalidSchema && error.message.contains(words),
        "{text}: {error}"
    );
}

/// Whether the new schema reads the old one, and the old one the new.
fn directions(format: Format, old: &str, new: &str) -> (bool, bool) {
    let [old, new] = [old, new].map(|it| parse(format, it));
    (
        new.cannot_read(&old).unwrap().is_none(),
        old.cannot_read(&new).unwrap().is_none(),
    )
}

/// A state with the log that it was read from.
#[derive(Default)]
struct Registry {
    state: State,
    log: Vec<Record>,
    /// If it is set, the client has all rights on this topic, and no others.
    own_topic: Option<&'static str>,
    are_configs_locked: bool,
}

impl Registry {
    fn append(&mut self, record: Record) {
        let value = record.value.as_deref().map(str::as_bytes);
        self.state
            .apply(self.log.len() as i64, record.key.as_bytes(), value)
            .unwrap();
        self.log.push(record);
        if self.log.len() <= 10 {
            let lines =
                |it: &Record| format!("{}\n{}\n", it.key, it.value.as_deref().unwrap_or(""));
            let log: String = self.log.iter().map(lines).collect();
            add_to_corpus("registry_record", &[log.as_bytes()]);
        }
    }

    /// `line` has the method and the path.
    fn send(&mut self, line: &str, body: Value) -> Result<Value, Code> {
        let (method, target) = line.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request = Request {
            method: method.into(),
            path: path.into(),
            query: query.into(),
            body: body.to_string().into(),
        };
        let allows = |action: Action<'_>| match action {
            Action::Administer => self.own_topic.is_none(),
            Action::Configure(_) if self.are_configs_locked => false,
            Action::Read(it)
            | Action::Register(it)
            | Action::Delete(it)
            | Action::Configure(it) => self.own_topic.is_none_or(|own| own == it.topic()),
        };
        let host = Host {
            allows: &allows,
            denial: &|_| String::new(),
            is_late: &|| false,
            cluster_id: "c",
            first_id: 1,
            max_bytes: 1 << 20,
        };
        let answer = handle(&self.state, &request, &host).map_err(|error| error.code)?;
        answer.records.into_iter().for_each(|it| self.append(it));
        Ok(serde_json::from_str(&answer.body).unwrap())
    }

    fn ask(&mut self, line: &str) -> Result<Value, Code> {
        self.send(line, Value::Null)
    }

    fn post(&mut self, subject: &str, body: Value) -> Result<i64, Code> {
        Ok(
            self.send(&format!("POST /subjects/{subject}/versions"), body)?["id"]
                .as_i64()
                .unwrap(),
        )
    }

    fn register(&mut self, subject: &str, schema: Value) -> Result<i64, Code> {
        self.post(subject, json!({"schema": schema.to_string()}))
    }

    /// A new node that reads the log after compaction has removed old values and tombstones.
    fn compacted(&self) -> Self {
        let mut new = Self::default();
        for (index, record) in self.log.iter().enumerate() {
            if record.value.is_some() && self.log[index + 1..].iter().all(|it| it.key != record.key)
            {
                new.append(record.clone());
            }
        }
        new
    }
}

fn fixed(size: u64) -> Value {
    json!({"type": "fixed", "name": "F", "size": size})
}
