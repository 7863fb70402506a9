//! The page of a schema: `/schemas/ID?subject=NAME`. It shows the versions of the subject, and what each has changed.
//!
//! It asks through Confluent's API, so it works with this broker's registry and with any other.

use ottla_schema::{Code, Error};
use serde_json::Value;
use uuid::Uuid;

use super::html::Html;
use super::indent::indent;
use super::layout::schema_link;
use super::url::parameter;
use crate::client::schema_decoder::SchemaSource;
use crate::client::schema_registry::{escaped, versions_path};
use diff::Edit;

mod diff;

/// Number of versions that are shown on each side of the one that was asked for.
const AROUND: usize = 5;
/// Number of unchanged lines that are shown around a change.
const CONTEXT: usize = 3;

/// A version of a subject.
struct Version {
    number: i64,
    id: i64,
    format: String,
    is_deleted: bool,
    /// With a member on each line.
    text: String,
}

/// A part of the versions of a subject.
struct History {
    subject: String,
    /// The version that was asked for.
    wanted: i64,
    /// The oldest first. The first is only there to be compared with, if `older` is not 0.
    versions: Vec<Version>,
    /// The numbers of versions that are not shown.
    older: usize,
    newer: usize,
}

/// Write the page. Returns false if the schema is known not to exist.
pub(super) fn page(
    registry: Option<&dyn SchemaSource>,
    id: &str,
    query: &str,
    html: &mut Html,
) -> bool {
    let subject = parameter(query, "subject").unwrap_or_default();
    let no_registry = || Code::SchemaNotFound.because("this broker has no schema registry");
    let history = registry
        .ok_or_else(no_registry)
        .and_then(|it| history(it, id, &subject));
    let history = match history {
        Ok(history) => history,
        Err(error) => {
            html.markup("<h1>Schema ").name(id);
            html.markup("</h1><p class=\"state\">It cannot be shown: ")
                .text(&error)
                .markup(".</p>");
            return error.code == Code::Store;
        }
    };
    html.markup("<h1>").name(&history.subject).markup("</h1>");
    for (index, version) in history.versions.iter().enumerate().rev() {
        let before = index.checked_sub(1).map(|at| &history.versions[at]);
        if before.is_some() || history.older == 0 {
            write(version, before, &history, html);
        }
    }
    if history.older + history.newer > 0 {
        html.markup("<p class=\"note\">")
            .text(format_args!(
                "There are {} older and {} newer versions. ",
                history.older, history.newer
            ))
            .markup("Click a version to see those around it.</p>");
    }
    true
}

/// The versions around the schema `id`, of the subject `hint` if that has it.
fn history(registry: &dyn SchemaSource, id: &str, hint: &str) -> Result<History, Error> {
    let unknown = || Code::SchemaNotFound.because("no subject has this schema");
    let id = match (id.parse::<i32>(), id.parse::<Uuid>()) {
        (Ok(id), _) => i64::from(id),
        (_, Ok(guid)) => registry.look_up(&format!("/schemas/guids/{guid}/ids"))?[0]["id"]
            .as_i64()
            .ok_or_else(unknown)?,
        _ => return Err(unknown()),
    };
    let path = format!("/schemas/ids/{id}/versions?deleted=true");
    let places = registry.look_up(&format!("{path}&subject={}", escaped(hint)));
    // Some registries find an id only if it is in the subject that is named.
    let places = places.or_else(|_| registry.look_up(&path))?;
    let places = places.as_array().ok_or_else(unknown)?;
    let place = places
        .iter()
        .rfind(|it| it["subject"] == hint)
        .or(places.first());
    let place = place.and_then(|it| it["subject"].as_str().zip(it["version"].as_i64()));
    let (subject, wanted) = place.ok_or_else(unknown)?;
    let numbers = registry.look_up(&format!("{}?deleted=true", versions_path(subject)))?;
    let mut numbers: Vec<_> = numbers
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_i64)
        .collect();
    numbers.sort_unstable();
    let at = numbers.partition_point(|number| *number < wanted);
    let (older, end) = (
        at.saturating_sub(AROUND),
        numbers.len().min(at + AROUND + 1),
    );
    let versions = numbers[older.saturating_sub(1)..end].iter().map(|number| {
        let found =
            registry.look_up(&format!("{}/{number}?deleted=true", versions_path(subject)))?;
        let text = found["schema"].as_str().unwrap_or_default();
        let format = found["schemaType"].as_str().unwrap_or("AVRO");
        Ok(Version {
            number: *number,
            id: found["id"].as_i64().unwrap_or_default(),
            format: format.to_owned(),
            is_deleted: found["deleted"] == true,
            text: (format != "PROTOBUF")
                .then(|| indent(text))
                .flatten()
                .unwrap_or_else(|| text.to_owned()),
        })
    });
    Ok(History {
        subject: subject.to_owned(),
        wanted,
        versions: versions.collect::<Result<_, Error>>()?,
        older,
        newer: numbers.len() - end,
    })
}

fn write(version: &Version, before: Option<&Version>, history: &History, html: &mut Html) {
    let is_wanted = version.number == history.wanted;
    schema_link(
        version.id,
        &history.subject,
        html.markup("<article class=\"record\"><p class=\"about\">"),
    );
    html.text(format_args!("Version {}", version.number))
        .markup("</a> <span>")
        .text(format_args!("schema {}", version.id))
        .markup("</span> <span>")
        .text(&version.format)
        .markup("</span>")
        .markup(if version.is_deleted {
            " <span class=\"tag bad\">deleted</span>"
        } else {
            ""
        })
        .markup(if is_wanted {
            " <span class=\"tag\">this schema</span></p>"
        } else {
            "</p>"
        });
    if let Some(before) = before {
        html.markup("<p class=\"note\">")
            .text(format_args!("Changes since version {}", before.number));
        changes(
            &diff::lines(&before.text, &version.text),
            html.markup("</p>"),
        );
    }
    html.markup(if is_wanted {
        "<details open>"
    } else {
        "<details>"
    });
    html.markup("<summary>The whole schema</summary><pre>");
    for line in version.text.lines() {
        html.text(line.replace('\t', "    ")).markup("\n");
    }
    html.markup("</pre></details></article>");
}

fn changes(lines: &[(Edit, &str)], html: &mut Html) {
    if lines.iter().all(|(edit, _)| *edit == Edit::Kept) {
        html.markup("<p>The text is the same. Its references, rules or metadata may differ.</p>");
        return;
    }
    html.markup("<pre class=\"diff\">");
    let mut is_skipping = false;
    for (at, (edit, line)) in lines.iter().enumerate() {
        let around = &lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT + 1)];
        let was_skipping = std::mem::replace(
            &mut is_skipping,
            around.iter().all(|(edit, _)| *edit == Edit::Kept),
        );
        let (open, line, close) = match edit {
            _ if is_skipping && was_skipping => continue,
            _ if is_skipping => ("<span>  ", "…", "</span>"),
            Edit::Kept => ("<span>  ", *line, "</span>"),
            Edit::Removed => ("<del>- ", *line, "</del>"),
            Edit::Added => ("<ins>+ ", *line, "</ins>"),
        };
        html.markup(open)
            .text(line.replace('\t', "    "))
            .markup(close);
    }
    html.markup("</pre>");
}
