//! Confluent's REST API as a function of a request and the state.
//!
//! A change is decided here, but takes effect only when its records have been written right after those that the state
//! was read from. Otherwise the caller reads on, and asks again.

mod call;
mod compatibility;
mod contract;
mod deletion;
mod queries;
mod registration;
mod settings;

use percent_encoding::percent_decode_str;

use crate::error::{Code, Error};
use crate::json::{Json, object};
use crate::record::Setting::{Config, Mode};
use crate::schema::Format;
use crate::state::State;
use crate::subject::DEFAULT_CONTEXT;
use call::Call;
pub use call::{Action, Answer, Host};

/// An HTTP request.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Such as `GET`.
    pub method: String,
    /// The path with its escapes.
    pub path: String,
    /// The query with its escapes, and without the question mark.
    pub query: String,
    /// The body.
    pub body: Vec<u8>,
}

impl Request {
    /// Whether it asks for the stored text of a schema by its id or guid. That is quick, and the answer never changes
    /// unless it [is provisional](Answer::is_provisional).
    pub fn is_plain_lookup(&self) -> bool {
        let parts: Vec<_> = self.path.split('/').collect();
        let is_plain =
            |part: &str| part.starts_with("subject=") || matches!(part, "" | "fetchMaxId=false");
        self.method == "GET"
            && matches!(parts[..], ["", "schemas", "ids" | "guids", _])
            && self.query.split('&').all(is_plain)
    }
}

/// Answer a request.
pub fn handle(state: &State, request: &Request, host: &Host<'_>) -> Result<Answer, Error> {
    let parts = request.path.split('/').filter(|it| !it.is_empty());
    let parts: Result<Vec<_>, _> = parts
        .map(|it| percent_decode_str(it).decode_utf8())
        .collect();
    let parts = parts.map_err(|_| Code::BadRequest.because("The path is not UTF-8"))?;
    let parts: Vec<&str> = parts.iter().map(AsRef::as_ref).collect();
    let (context, path) = match &parts[..] {
        ["contexts", name, rest @ ..] if !rest.is_empty() => (
            format!(".{}", name.trim_matches(':').trim_start_matches('.')),
            rest,
        ),
        path => (DEFAULT_CONTEXT.to_owned(), path),
    };
    if context.contains(':') {
        return Err(Code::InvalidSubject.because("The name of a context cannot have a colon"));
    }
    let parameters = url::form_urlencoded::parse(request.query.as_bytes())
        .into_owned()
        .collect();
    let call = Call {
        state,
        host,
        context,
        parameters,
        body: &request.body,
    };
    match (request.method.as_str(), path) {
        ("GET", ["schemas", "ids", id]) => call.schema_by_id(queries::id(id)?),
        ("GET", ["schemas", "ids", id, "schema"]) => call
            .text_of(call.holder(queries::id(id)?)?)
            .map(Answer::text),
        ("GET", ["subjects", subject, "versions", version, "schema"]) => call
            .text_of(call.readable(subject, version)?)
            .map(Answer::text),
        ("GET", _) => get(&call, path).map(Answer::from),
        ("POST", []) => Ok(object([]).into()),
        ("POST", ["subjects", subject]) => call.look_up(subject).map(Answer::from),
        ("POST", ["subjects", subject, "versions"]) => call.register(subject),
        (
            "POST",
            [
                "compatibility",
                "subjects",
                subject,
                "versions",
                version @ ..,
            ],
        ) if version.len() <= 1 => call
            .test(subject, version.first().copied())
            .map(Answer::from),
        ("DELETE", ["subjects", subject]) => call.delete_subject(subject),
        ("DELETE", ["subjects", subject, "versions", version]) => {
            call.delete_version(subject, version)
        }
        ("PUT", ["config"] | ["config", _]) => call.put_config(&call.scope(path)),
        ("PUT", ["mode"] | ["mode", _]) => call.put_mode(&call.scope(path)),
        ("DELETE", ["config"] | ["config", _]) => call.delete_setting(Config, &call.scope(path)),
        ("DELETE", ["mode"] | ["mode", _]) => call.delete_setting(Mode, &call.scope(path)),
        (method, _) => {
            Err(Code::MethodNotAllowed
                .because(format!("This registry has no {method} for this path")))
        }
    }
}

fn get(call: &Call<'_>, path: &[&str]) -> Result<Json, Error> {
    match path {
        [] => Ok(object([])),
        ["v1", "metadata", "id"] => {
            let clusters = object([
                ("kafka-cluster", call.host.cluster_id.into()),
                ("schema-registry-cluster", "schema-registry".into()),
            ]);
            Ok(object([(
                "scope",
                object([("path", Json::Array(Vec::new())), ("clusters", clusters)]),
            )]))
        }
        // Serializers ask this before they choose a subject. None can be created here.
        ["associations", ..] => Ok(Json::Array(Vec::new())),
        ["contexts"] => call.contexts(),
        ["config"] | ["config", _] => call.get_setting(Config, &call.scope(path)),
        ["mode"] | ["mode", _] => call.get_setting(Mode, &call.scope(path)),
        ["schemas"] => call.schemas(),
        ["schemas", "deleted-ids"] => call.deleted_ids(),
        ["schemas", "types"] => Ok(Format::ALL.map(Format::name).into_iter().collect()),
        ["schemas", "ids", id, "subjects"] => call.subjects_of(queries::id(id)?),
        ["schemas", "ids", id, "versions"] => call.versions_of(queries::id(id)?),
        ["schemas", "guids", guid] => call.schema(queries::guid(guid)?),
        ["schemas", "guids", guid, "ids"] => call.ids_of(queries::guid(guid)?),
        ["subjects"] => call.subjects(),
        ["subjects", subject, "metadata"] => call.with_metadata(subject),
        ["subjects", subject, "versions"] => call.versions(subject),
        ["subjects", subject, "versions", version] => {
            call.describe(call.readable(subject, version)?)
        }
        ["subjects", subject, "versions", version, "referencedby"] => {
            call.referrers(call.readable_in(&call.subject(subject), version)?)
        }
        _ => Err(Code::NoRoute.because("This registry has no such path")),
    }
}
