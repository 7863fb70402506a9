//! The frame of every page, and what several pages share.

use std::fmt::Display;

use ottla_protocol::declared::ottla_status::OffsetStatus;

use super::events::Events;
use super::html::Html;

/// The broker, for the head of every page.
#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    /// Node id.
    pub(super) node_id: i32,
    /// Cluster id.
    pub(super) cluster_id: String,
}

/// The sections, with the path and title of each.
const SECTIONS: [(&str, &str); 5] = [
    ("/", "Overview"),
    ("/topics", "Topics"),
    ("/groups", "Groups"),
    ("/clients", "Clients"),
    ("/events", "Events"),
];

/// A whole document. `section` is the path of its section, `content` writes the main part. The script replaces elements
/// with the attribute `data-live` every few seconds.
pub(super) fn document(
    identity: &Identity,
    section: &str,
    title: &str,
    content: impl FnOnce(&mut Html),
) -> String {
    let mut html = Html::default();
    html.markup(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<title>",
    )
    .text(title)
    .markup(" · Ottla node ")
    .text(identity.node_id)
    .markup(
        "</title>\n<link rel=\"icon\" href=\"/status.svg\">\n\
         <link rel=\"stylesheet\" href=\"/status.css\">\n\
         <script src=\"/status.js\" defer></script>\n</head>\n<body>\n<header><nav><strong>Ottla</strong>",
    );
    for (path, title) in SECTIONS {
        html.markup(" <a href=\"").text(path).markup("\"");
        if path == section {
            html.markup(" aria-current=\"page\"");
        }
        html.markup(">").text(title).markup("</a>");
    }
    html.markup("</nav><p title=\"cluster ")
        .text(&identity.cluster_id)
        .markup("\">node ")
        .text(identity.node_id)
        .markup(
            "</p></header>\n<p id=\"stale\" role=\"status\" hidden>\
             The broker does not answer. This is how it was before.</p>\n<main>\n",
        );
    content(&mut html);
    html.markup("\n</main>\n<footer>Ottla ")
        .text(env!("CARGO_PKG_VERSION"))
        .markup(
            " · <a href=\"/metrics\">metrics</a> · <a href=\"/readyz?verbose\">readiness</a> · \
             <a href=\"/config\">configuration</a> · <a href=\"/version\">version</a></footer>\n\
             </body>\n</html>\n",
        );
    html.finish()
}

/// A page that says that something does not exist. `events` may say what has become of it.
pub(super) fn not_found(
    identity: &Identity,
    section: &str,
    what: &str,
    name: &str,
    events: &Events,
) -> String {
    document(identity, section, "Not found", |html| {
        html.markup("<h1>Not found</h1><p>There is no ")
            .text(what)
            .markup(" ")
            .name(name)
            .markup(".</p>");
        events.section(html);
    })
}

/// A link to a topic.
pub(super) fn topic_link(name: &str, html: &mut Html) {
    html.markup("<a href=\"/topics/")
        .url_part(name)
        .markup("\">")
        .name(name)
        .markup("</a>");
}

/// A link to a group. Browsers resolve `.` and `..` in a path even if they are encoded, so these are in the query.
pub(super) fn group_link(id: &str, html: &mut Html) {
    html.markup("<a href=\"/groups/");
    if matches!(id, "" | "." | "..") {
        html.markup("?id=");
    }
    html.url_part(id).markup("\">");
    match id {
        "" => html.markup("(empty id)"),
        id => html.name(id),
    }
    .markup("</a>");
}

/// Begin a link to the record at a committed offset. The caller writes its text and `</a>`.
pub(super) fn record_link(offset: &OffsetStatus, html: &mut Html) {
    html.markup("<a href=\"/topics/")
        .url_part(&offset.topic)
        .markup("/records?partition=")
        .text(offset.partition)
        .markup("&amp;from=")
        .text(offset.committed)
        .markup("\">");
}

/// Begin a link to a schema, which is probably a version of `subject`. The caller writes its text and `</a>`.
pub(super) fn schema_link(id: impl Display, subject: &str, html: &mut Html) {
    html.markup("<a href=\"/schemas/")
        .text(id)
        .markup("?subject=")
        .url_part(subject)
        .markup("\">");
}

/// A line of a definition list.
pub(super) fn fact(title: &'static str, html: &mut Html, write: impl FnOnce(&mut Html)) {
    html.markup("<div><dt>").markup(title).markup("</dt><dd>");
    write(html);
    html.markup("</dd></div>");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_id_has_a_link_that_browsers_keep() {
        let link = |id| {
            let mut html = Html::default();
            group_link(id, &mut html);
            html.finish()
        };
        assert_eq!(link("a/b"), "<a href=\"/groups/a%2Fb\"><bdi>a/b</bdi></a>");
        assert!(link("..").starts_with("<a href=\"/groups/?id=..\">"));
        assert!(link("").starts_with("<a href=\"/groups/?id=\">(empty id)"));
    }
}
