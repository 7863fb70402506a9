//! Whether the schema that a key or value names is registered for its topic. The content is not looked at.

use crate::schema::RecordName;
use crate::state::{IndexKey, State, Version};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use crate::wire::SchemaId;

/// How serializers name the subject of a key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    TopicName,
    /// The full name of the Avro record or of the Protobuf message, or the title of the JSON Schema.
    RecordName,
    /// The topic, a hyphen, and that name.
    TopicRecordName,
}

impl State {
    /// Checks the `part` of a record, which is `key` or `value`. `rest` follows its id. Returns how many bytes of that have
    /// mattered, or else the reason for the refusal. A version that is soft-deleted still counts.
    pub fn admit(
        &self,
        id: SchemaId,
        rest: &[u8],
        topic: &str,
        part: &str,
        strategy: SubjectStrategy,
    ) -> Result<usize, String> {
        let check = |name: String| {
            let subject = self.without_alias(Subject::new(&name));
            if self.has_id_in(id, &subject) {
                return Ok(());
            }
            Err(format!(
                "the {part} has the schema id {id}, which is not registered in the subject {subject}"
            ))
        };
        let prefix = match strategy {
            SubjectStrategy::TopicName => return check(format!("{topic}-{part}")).map(|()| 0),
            SubjectStrategy::RecordName => String::new(),
            SubjectStrategy::TopicRecordName => format!("{topic}-"),
        };
        let mut versions = self.with(IndexKey::Named(id));
        let version = versions.find(|it| it.subject.context() == DEFAULT_CONTEXT);
        let version = version
            .ok_or_else(|| format!("the {part} has the schema id {id}, which is not registered"))?;
        let mut verdict = Err(format!(
            "the {part} has the schema id {id}, but that schema has no name for it"
        ));
        for (start, name) in self.record_names(version) {
            if verdict.is_err() && rest.starts_with(start) {
                verdict = check(format!("{prefix}{name}")).map(|()| start.len());
            }
        }
        verdict
    }

    fn record_names<'a>(&self, version: &'a Version) -> &'a [RecordName] {
        if let Some(names) = version.record_names.get() {
            return names;
        }
        // A schema that it refers to may still arrive, so a failure is not kept.
        match self.parse(version) {
            Ok(schema) => version.record_names.get_or_init(|| schema.record_names()),
            Err(_) => &[],
        }
    }
}
