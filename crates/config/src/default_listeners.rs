//! The default of `listeners`, which depends on the other settings.
//!
//! | set | listeners |
//! |---|---|
//! | nothing | the default of the key: loopback only |
//! | a properties file without `listeners` and `advertised.listeners` | `PLAINTEXT://:9092`, as in Apache Kafka |
//! | `advertised.listeners` | `PLAINTEXT://:9092` if that has all advertised names, otherwise one per name |
//! | `KAFKA_ADVERTISED_LISTENERS` | one per name, on the advertised port (`environment.rs`), as in Kafka's images |
//!
//! A container image can replace `PLAINTEXT://:9092` by its own default. Its defaults for `listeners` and
//! `advertised.listeners` belong together: setting either key replaces both.

use std::collections::BTreeMap;

use super::value::Value;
use super::{Origin, Setting};

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
/// Apache Kafka's default for `listeners`.
const KAFKA_DEFAULT: &str = "PLAINTEXT://:9092";

type Settings = BTreeMap<String, Setting>;

/// Adds `listeners` to `settings` if it is not set but follows from the others. Returns a note if the broker becomes
/// reachable from other machines. `image` is the image's default for `listeners`.
pub(super) fn complete(
    settings: &mut Settings,
    has_file: bool,
    image: Option<&str>,
) -> Option<String> {
    let is_set = |key: &str| {
        let setting = settings.get(key);
        setting.is_some_and(|setting| !matches!(setting.origin, Origin::Image(_)))
    };
    let default = image.unwrap_or(KAFKA_DEFAULT);
    let (listeners, from) = match (is_set(LISTENERS), is_set(ADVERTISED)) {
        (true, is_advertised) => {
            if !is_advertised {
                settings.remove(ADVERTISED);
            }
            add_exposed_port(settings, image?);
            return None;
        }
        (false, true) => (for_advertised(settings, default), ADVERTISED),
        (false, false) if has_file && image.is_none() => {
            (vec![default.to_owned()], "Apache Kafka's default")
        }
        (false, false) => return None,
    };
    let note = format!(
        "listeners is not set: the broker listens on {} and accepts connections from other machines; \
         set listeners=PLAINTEXT://127.0.0.1:9092 to accept only local connections",
        listeners.join(",")
    );
    set(settings, LISTENERS, listeners, Origin::Derived(from));
    Some(note)
}

/// `default` if all advertised listeners have its name, otherwise one listener per advertised name.
fn for_advertised(settings: &Settings, default: &str) -> Vec<String> {
    let advertised = list(settings, ADVERTISED);
    let has_default = |entry: &String| name(entry).eq_ignore_ascii_case(name(default));
    if advertised.iter().all(has_default) {
        return vec![default.to_owned()];
    }
    let listen = |entry: &String| {
        let port = entry.rsplit_once(':').map_or("", |(_, port)| port);
        format!("{}://:{port}", name(entry))
    };
    advertised.iter().map(listen).collect()
}

/// With `KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://host:19092` alone, Kafka's images listen on port 19092, and users
/// publish that port as it is. Others publish the exposed port of the image as 19092. This adds a second listener, on
/// the exposed port, for the latter.
fn add_exposed_port(settings: &mut Settings, image: &str) {
    let Some(Origin::Environment(variable)) = settings.get(LISTENERS).map(|s| s.origin.clone())
    else {
        return;
    };
    let (listeners, advertised) = (list(settings, LISTENERS), list(settings, ADVERTISED));
    let ([listener], [advertised]) = (&listeners[..], &advertised[..]) else {
        return;
    };
    let port = |entry: &str| entry.rsplit_once(':').map(|(_, port)| port.to_owned());
    let is_derived = variable.ends_with("ADVERTISED_LISTENERS");
    let (Some(exposed), Some((_, address))) = (port(image), advertised.split_once("://")) else {
        return;
    };
    let is_default = name(listener).eq_ignore_ascii_case(name(image));
    if !is_derived || !is_default || port(listener).as_ref() == Some(&exposed) {
        return;
    }
    let second = format!("{}_{exposed}", name(image));
    let protocols = match settings.get(PROTOCOLS) {
        Some(setting) => setting.value.to_string(),
        None => super::NetworkSettings::default().listener_security_protocol_map,
    };
    let origin = Origin::Derived(ADVERTISED);
    let listeners = vec![listener.clone(), format!("{second}://:{exposed}")];
    let advertised = vec![advertised.clone(), format!("{second}://{address}")];
    set(settings, LISTENERS, listeners, origin.clone());
    set(settings, ADVERTISED, advertised, origin.clone());
    let value = Value::String(format!("{protocols},{second}:PLAINTEXT"));
    settings.insert(PROTOCOLS.to_owned(), Setting { value, origin });
}

pub(super) fn set(settings: &mut Settings, key: &str, items: Vec<String>, origin: Origin) {
    let value = Value::List(items);
    settings.insert(key.to_owned(), Setting { value, origin });
}

pub(super) fn list(settings: &Settings, key: &str) -> Vec<String> {
    match settings.get(key).map(|setting| &setting.value) {
        Some(Value::List(items)) => items.clone(),
        _ => Vec::new(),
    }
}

/// The name in `NAME://host:port`.
pub(super) fn name(entry: &str) -> &str {
    entry.split("://").next().unwrap_or(entry)
}
