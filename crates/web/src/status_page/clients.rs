//! The list of connected clients.

use std::net::IpAddr;

use maud::{Html, html};
use ottla_protocol::declared::ottla_status::ClientStatus;

use super::layout::name_or_dash;
use super::table;
use super::table::{Column, Listing, ROWS, cells};
use super::units::{count, duration, signed};
use crate::listener::html::link;

/// The columns of the list.
pub(super) const COLUMNS: &[Column<ClientStatus>] = &[
    Column::text("name", "Client ID").sorted(|a, b| a.id.cmp(&b.id)),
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

/// Says that there are no clients. Unless `is_complete`, some brokers have not told theirs.
pub(super) fn none(is_complete: bool) -> Html {
    html! { p { "No clients are connected" @if !is_complete { " to the brokers that responded" } "." } }
}

pub(super) fn table(rows: &[ClientStatus], listing: Option<&Listing>) -> Html {
    let row = |client: &ClientStatus| {
        cells![
            name_or_dash(&client.id),
            name_or_dash(&client.software),
            client.address,
            client.listener,
            signed(client.connections),
            duration(client.age_ms),
            format!("{} ago", duration(client.idle_ms)),
        ]
    };
    table::render(COLUMNS, listing, rows.iter().map(row))
}

fn matching(mut rows: Vec<ClientStatus>, listing: &Listing) -> Vec<ClientStatus> {
    rows.retain(|row| {
        let texts = [&row.id, &row.software, &row.address];
        texts.into_iter().any(|text| listing.matches(text))
    });
    rows
}

/// The table of `rows`, or why there are none.
fn list(rows: &[ClientStatus], is_complete: bool, listing: &Listing, sorts: bool) -> Html {
    if !rows.is_empty() {
        table(rows, sorts.then_some(listing))
    } else if listing.filter.is_empty() {
        none(is_complete)
    } else {
        html! { p { "No connected clients match." } }
    }
}

/// The first connections, below the table of what the clients do.
pub(super) fn section(rows: Vec<ClientStatus>, is_complete: bool, listing: &Listing) -> Html {
    let rows = matching(rows, listing);
    let all = link("/clients/connections").with("q", &listing.filter);
    html! {
        section #rows data-live {
            h2 { "Connections " a href=(all) { "all " (count(rows.len() as u64)) } }
            (list(&rows[..rows.len().min(ROWS)], is_complete, listing, false))
        }
    }
}

/// The page with all connections.
pub(super) fn page(rows: Vec<ClientStatus>, is_complete: bool, listing: &Listing) -> Html {
    let selection = listing.select(matching(rows, listing), COLUMNS);
    html! {
        h1 { "Connections" }
        (listing.form("client id, library or address", COLUMNS))
        section #rows data-live {
            (selection.pages(listing))
            (list(&selection.rows, is_complete, listing, true))
            (selection.pages(listing))
        }
    }
}
