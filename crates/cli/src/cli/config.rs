//! `ottla config check | print | docs`.

use std::path::PathBuf;
use std::sync::Arc;

use super::exit::{Exit, fail};
use super::{ConfigArgs, load, print as write};
use crate::clock::{Clock, SystemClock};
use crate::config::{HTTP_LISTENER, docs as text};
use crate::security::sasl::oauthbearer::SigningKeys;
use crate::security::tls::SslContexts;
use node_logins::Fault;

mod node_logins;

/// Prints the notable keys, the keys without effect, and a summary, one per line.
pub(super) fn check(file: PathBuf, strict: bool) -> Exit {
    let name = file.display().to_string();
    let loaded = match load::only_file(file, strict) {
        Ok(loaded) => loaded,
        Err(error) => return fail(Exit::Failure, &error),
    };
    let report = &loaded.report;
    let mut lines: String = report
        .notable()
        .chain(report.without_effect())
        .map(|finding| format!("{finding}\n"))
        .collect();
    let mut is_valid = loaded.config.is_ok();
    if let Ok(config) = &loaded.config {
        let certificates = SslContexts::check(config);
        let certificates = certificates.map_err(|(name, error)| (name, error.to_string()));
        let keys = SigningKeys::open(config).map(drop);
        let keys = keys.map_err(|(name, error)| {
            let key = "sasl.oauthbearer.jwks.endpoint.url";
            (name, format!("{key}: {error}"))
        });
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let http = match config.is_https() {
            true => SslContexts::of_http(&Arc::new(config.clone()), &clock).map(drop),
            false => Ok(()),
        };
        let http = http.map_err(|error| (HTTP_LISTENER.to_owned(), error.to_string()));
        for (listener, error) in [certificates, keys, http]
            .into_iter()
            .filter_map(Result::err)
        {
            lines.push_str(&format!("listener {listener}: {error}\n"));
            is_valid = false;
        }
        if let Some(warning) = config.http_password_warning() {
            lines.push_str(&format!("{warning}\n"));
        }
        for fault in node_logins::faults(config) {
            is_valid &= !strict && matches!(fault, Fault::Refused(_));
            let (Fault::Unusable(text) | Fault::Refused(text)) = fault;
            lines.push_str(&format!("{text}\n"));
        }
    }
    lines.push_str(&format!("{name}: {}\n", report.summary()));
    match write(&lines) {
        Exit::Success if !is_valid => Exit::Failure,
        written => written,
    }
}

/// Prints every key with its value and source.
pub(super) fn print(args: &ConfigArgs) -> Exit {
    match load::of_running_node(args)
        .and_then(|loaded| loaded.config.map_err(|error| error.to_string()))
    {
        Ok(config) => write(&text::effective(&config)),
        Err(error) => fail(Exit::Config, &error),
    }
}

/// Prints the reference of all keys.
pub(super) fn docs() -> Exit {
    write(&text::markdown())
}
