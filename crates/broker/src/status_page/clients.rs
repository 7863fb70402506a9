//! The list of connected clients.

use std::net::IpAddr;

use ottla_protocol::declared::ottla_status::ClientStatus;

use super::html::Html;
use super::table::{self, Column, Listing, ROWS, Row};
use super::units::{count, duration, signed};

/// The columns of the list.
pub(super) const COLUMNS: &[Column<ClientStatus>] = &[
    Column::text("name", "Client id").sorted(|a, b| a.id.cmp(&b.id)),
    Column::text("library", "Library").sorted(|a, b| a.software.cmp(&b.software)),
    Column::text("address", "Address").sorted(|a, b| address(a).cmp(&address(b))),
    Column::text("listener", "Listener").sorted(|a, b| a.listener.cmp(&b.listener)),
    Column::number("connections", "Connections").sorted(|a, b| b.connections.cmp(&a.connections)),
    Column::number("age", "Connected for").sorted(|a, b| b.age_ms.cmp(&a.age_ms)),
    Column::number("idle", "Last request").sorted(|a, b| a.idle_ms.cmp(&b.idle_ms)),
];

fn address(client: &ClientStatus) -> Option<IpAddr> {
    client.address.parse().ok()
}

/// Write that there are no clients. Unless `is_complete`, some brokers have not told theirs.
pub(super) fn none(is_complete: bool, html: &mut Html) {
    html.markup(match is_complete {
        true => "<p>No client is connected.</p>",
        false => "<p>No client is connected to the brokers that have answered.</p>",
    });
}

/// Write the rows of the list.
pub(super) fn table(rows: &[ClientStatus], listing: Option<&Listing>, html: &mut Html) {
    table::open(COLUMNS, listing, html);
    for client in rows {
        let named = |name: &str, html: &mut Html| match name {
            "" => _ = html.markup("–"),
            name => _ = html.name(name),
        };
        Row::new(COLUMNS, html)
            .cell(|html| named(&client.id, html))
            .cell(|html| named(&client.software, html))
            .value(&client.address)
            .value(&client.listener)
            .value(&signed(client.connections))
            .value(&duration(client.age_ms))
            .value(&format!("{} ago", duration(client.idle_ms)));
    }
    table::close(html);
}

fn matching(mut rows: Vec<ClientStatus>, listing: &Listing) -> Vec<ClientStatus> {
    rows.retain(|row| {
        let texts = [&row.id, &row.software, &row.address];
        texts.into_iter().any(|text| listing.matches(text))
    });
    rows
}

/// The table of `rows`, or why there are none.
fn list(rows: &[ClientStatus], is_complete: bool, listing: &Listing, sorts: bool, html: &mut Html) {
    if !rows.is_empty() {
        table(rows, sorts.then_some(listing), html);
    } else if listing.filter.is_empty() {
        none(is_complete, html);
    } else {
        html.markup("<p>No connected client is called this.</p>");
    }
}

/// The first connections, below the table of what the clients do.
pub(super) fn section(
    rows: Vec<ClientStatus>,
    is_complete: bool,
    listing: &Listing,
    html: &mut Html,
) {
    let rows = matching(rows, listing);
    html.markup("<section id=\"rows\" data-live><h2>Connections <a href=\"/clients/connections?q=")
        .url_part(&listing.filter)
        .markup("\">all ")
        .text(count(rows.len() as u64))
        .markup("</a></h2>");
    list(
        &rows[..rows.len().min(ROWS)],
        is_complete,
        listing,
        false,
        html,
    );
    html.markup("</section>");
}

/// The page with all connections.
pub(super) fn page(rows: Vec<ClientStatus>, is_complete: bool, listing: &Listing, html: &mut Html) {
    html.markup("<h1>Connections</h1>");
    listing.form("client id, library or address", COLUMNS, html);
    html.markup("<section id=\"rows\" data-live>");
    let selection = listing.select(matching(rows, listing), COLUMNS);
    selection.pages(listing, html);
    list(&selection.rows, is_complete, listing, true, html);
    selection.pages(listing, html);
    html.markup("</section>");
}
