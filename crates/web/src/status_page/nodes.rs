//! The tables of the brokers and of the voters, with links to the pages of the other nodes.

use maud::{Html, html};
use ottla_config::Endpoint;
use ottla_health::{Controllers, Standing, Voter};
use ottla_protocol::declared::ottla_status::{DirectoryStatus, HttpListener, NodeStatus};

use super::figure::{UNKNOWN, number};
use super::table;
use super::table::{Column, cells};
use super::units::{bytes, bytes_per_second, count};

/// A broker in the table.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerRow {
    pub(super) id: i32,
    /// What its first listener advertises; `None` if it is not registered.
    pub(super) address: Option<Endpoint>,
    pub(super) standing: Standing,
    /// Numbers of its replicas and of the partitions that it leads.
    pub(super) counts: [usize; 2],
    /// What it has reported about itself.
    pub(super) reported: Option<NodeStatus>,
}

/// How a browser gets to the page of another node.
#[derive(Debug, PartialEq, Eq)]
enum Link {
    Url(String),
    /// The page is on this loopback address of another machine.
    OnItsMachine(Endpoint),
    TurnedOff,
    Unknown,
}

const BROKERS: &[Column<BrokerRow>] = &[
    Column::text("broker", "Broker"),
    Column::text("address", "Address"),
    Column::text("state", "State"),
    Column::number("replicas", "Replicas"),
    Column::number("leaders", "Leaders"),
    Column::number("in", "In"),
    Column::number("out", "Out"),
    Column::text("used", "Disk used"),
    Column::number("free", "Disk free"),
    Column::text("page", "Status page"),
];

const VOTERS: &[Column<Voter>] = &[
    Column::text("voter", "Voter"),
    Column::text("address", "Address"),
    Column::text("state", "State"),
    Column::number("lag", "Metadata lag"),
];

fn endpoint(listener: &HttpListener) -> Endpoint {
    Endpoint {
        host: listener.host.clone(),
        port: listener.port,
    }
}

/// The link from the page of `own` to that of `other`.
fn link(own: Option<&BrokerRow>, other: &BrokerRow) -> Link {
    let (Some(reported), Some(advertised)) = (&other.reported, &other.address) else {
        return Link::Unknown;
    };
    let Some(listener) = &reported.http else {
        return Link::TurnedOff;
    };
    let mut at = endpoint(listener);
    if at.is_wildcard() {
        at.host.clone_from(&advertised.host);
    }
    // If this page is on loopback too, the browser is on this machine. That helps if the other node is.
    let is_beside = own.is_some_and(|own| {
        let http = own
            .reported
            .as_ref()
            .and_then(|reported| reported.http.as_ref());
        http.is_some_and(|http| endpoint(http).is_loopback() && endpoint(http) != at)
            && (own.address.as_ref()).is_some_and(|own| own.host == advertised.host)
    });
    match at.is_loopback() && !advertised.is_loopback() && !is_beside {
        true => Link::OnItsMachine(at),
        false if listener.is_https => Link::Url(format!("https://{at}/")),
        false => Link::Url(format!("http://{at}/")),
    }
}

/// The table of the brokers, as node `own` shows it.
pub(super) fn brokers(rows: &[BrokerRow], own: i32) -> Html {
    let this = rows.iter().find(|row| row.id == own);
    let row = |row: &BrokerRow| {
        let reported = |text: &dyn Fn(&NodeStatus) -> String| {
            row.reported.as_ref().map_or(UNKNOWN.to_owned(), text)
        };
        let is_well = matches!(row.standing, Standing::Running | Standing::Cordoned);
        let page = match link(this, row) {
            _ if row.id == own => html! { "this node" },
            Link::Url(url) => html! { a href=(url) { "node " (row.id) } },
            Link::OnItsMachine(at) => html! { (at) " (local only)" },
            Link::TurnedOff => html! { "disabled" },
            Link::Unknown => html! { (UNKNOWN) },
        };
        cells![
            row.id,
            (row.address.as_ref()).map_or(UNKNOWN.to_owned(), Endpoint::to_string),
            state(row.standing.word(), is_well),
            count(row.counts[0] as u64),
            count(row.counts[1] as u64),
            reported(&|node| bytes_per_second(node.traffic.bytes_in)),
            reported(&|node| bytes_per_second(node.traffic.bytes_out)),
            row.reported.as_ref().map_or(html! { (UNKNOWN) }, fills),
            reported(&free_space),
            page,
        ]
    };
    html! { section #brokers { h2 { "Brokers" } (table::render(BROKERS, None, rows.iter().map(row))) } }
}

fn used_percent(directory: &DirectoryStatus) -> f64 {
    100.0 * (1.0 - directory.free as f64 / directory.total.max(1) as f64)
}

/// Shows how full the disk of a directory is.
pub(super) fn fill_bar(directory: &DirectoryStatus) -> Html {
    let used = used_percent(directory);
    html! {
        svg.bar role="img" preserveAspectRatio="none" viewBox="0 0 100 1" aria-label=(format!("{used:.0} % used")) {
            rect width=(format!("{used:.1}")) height="1" {}
        }
    }
}

/// A line for each data directory.
fn fills(node: &NodeStatus) -> Html {
    html! {
        div {
            @for directory in &node.directories {
                div.fill title=(directory.path) {
                    @if directory.is_failed {
                        (state("offline", false))
                    } @else if directory.free < 0 {
                        (UNKNOWN)
                    } @else {
                        (fill_bar(directory)) (format!("{:.0} %", used_percent(directory)))
                    }
                }
            }
        }
    }
}

/// The free space of each data directory.
fn free_space(node: &NodeStatus) -> String {
    let spaces = node.directories.iter().map(|dir| match dir.free {
        ..0 => UNKNOWN.to_owned(),
        free => bytes(free as f64),
    });
    spaces.collect::<Vec<_>>().join(", ")
}

pub(super) fn voters(controllers: &Controllers) -> Html {
    let row = |voter: &Voter| {
        cells![
            voter.id,
            voter.address.as_deref().unwrap_or(UNKNOWN),
            state(voter.word(), !voter.is_behind),
            number(voter.lag.unwrap_or(-1)),
        ]
    };
    html! {
        section #voters {
            h2 { "Voters" }
            @if let Controllers::Active(voters) = controllers {
                (table::render(VOTERS, None, voters.iter().map(row)))
            } @else {
                p { "The voters are unknown, because no active controller has described them." }
            }
        }
    }
}

fn state(word: &str, is_well: bool) -> Html {
    html! { @if is_well { (word) } @else { span.tag.warning { (word) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker that advertises `host`, with this value of `ottla.http.listener`.
    fn broker(host: &str, http: &str) -> BrokerRow {
        let at = Endpoint::parse(http.trim_start_matches("https://")).ok();
        let http = at.map(|at| HttpListener {
            is_https: http.starts_with("https"),
            host: at.host,
            port: at.port,
        });
        BrokerRow {
            address: Endpoint::parse(&format!("{host}:9092")).ok(),
            reported: Some(NodeStatus {
                http,
                ..NodeStatus::default()
            }),
            ..BrokerRow::default()
        }
    }

    #[test]
    fn a_link_is_made_only_if_a_browser_can_follow_it() {
        let own = broker("a.test", "127.0.0.1:9404");
        for (host, http, url) in [
            ("b.test", ":9404", "http://b.test:9404/"),
            ("b.test", "https://0.0.0.0:1", "https://b.test:1/"),
            ("[2001:db8::2]", "[::]:1", "http://[2001:db8::2]:1/"),
            ("b.test", "admin.test:1", "http://admin.test:1/"),
            ("localhost", "127.0.0.1:1", "http://127.0.0.1:1/"),
            ("a.test", "127.0.0.1:1", "http://127.0.0.1:1/"),
        ] {
            let expected = Link::Url(url.to_owned());
            assert_eq!(link(Some(&own), &broker(host, http)), expected);
        }
        for (own, host, http) in [
            (&own, "b.test", "127.0.0.1:9404"),
            // Two containers that advertise the same host.
            (&own, "a.test", "127.0.0.1:9404"),
            (&broker("a.test", ":9404"), "a.test", "localhost:1"),
        ] {
            let expected = Link::OnItsMachine(Endpoint::parse(http).unwrap());
            assert_eq!(link(Some(own), &broker(host, http)), expected);
        }
        assert_eq!(link(Some(&own), &broker("b.test", "")), Link::TurnedOff);
        assert_eq!(link(Some(&own), &BrokerRow::default()), Link::Unknown);
    }
}
