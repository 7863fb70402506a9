//! The pages that need nothing of the broker's state.

use maud::html;
use ottla_config::BrokerConfig;

use super::HttpContext;
use super::html::{document, link, other_paths, under};

/// A page that says why something is not shown or done.
pub(crate) fn refusal(config: &BrokerConfig, title: &str, reason: &str) -> String {
    under(&config.http_path_prefix(), || {
        let body = html! {
            header {
                nav { strong { "Ottla" } " " a href=(link("/")) { "Overview" } " " a href=(link("/topics")) { "Topics" } }
            }
            main { h1 { (title) } p { (reason) } }
        };
        document(&format!("{title} · Ottla"), &html! {}, &body)
    })
}

/// The page of a broker that starts or stops.
pub(super) fn starting(
    HttpContext {
        telemetry, config, ..
    }: &HttpContext,
) -> String {
    let listeners = config.listeners.all.iter();
    let listeners: Vec<_> = listeners
        .map(|it| format!("{}://{}", it.name, it.endpoint))
        .collect();
    let node = config.node.node_id;
    under(&config.http_path_prefix(), || {
        let body = html! {
            header { strong { "Ottla" } " " span { (env!("CARGO_PKG_VERSION")) ", node " (node) } }
            main {
                h1 { "The broker is " @if !telemetry.is_running() { "not " } "running" }
                @for reason in telemetry.health.failures() {
                    p.state.bad { "It is not ready: " (reason) "." }
                }
                p { "Listeners: " (listeners.join(", ")) }
                p { (other_paths()) }
            }
        };
        let reload = html! { meta http-equiv="refresh" content="1"; };
        document(&format!("Ottla, node {node}"), &reload, &body)
    })
}
