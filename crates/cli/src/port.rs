//! `ottla serve --port`: the overrides with which a broker runs beside another one.

use std::net::TcpListener;

use ottla_config::{BrokerConfig, Origin};

use super::load;
use super::node_command::ServeArgs;

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const HTTP_LISTENER: &str = "ottla.http.listener";

/// The overrides that move the broker of `args` to `port`.
pub(super) fn overrides(args: &ServeArgs, port: u16) -> Result<Vec<String>, String> {
    if args.ephemeral {
        return Ok(vec![format!("{LISTENERS}=PLAINTEXT://127.0.0.1:{port}")]);
    }
    let config = load::from_args(&args.config)?.config;
    let config = config.map_err(|error| error.to_string())?;
    let mut overrides = listener_overrides(&config, port)?;
    // The other broker may have the port of the status page too.
    if !is_chosen(&config, HTTP_LISTENER)
        && let Some(page) = config.http_listener().map(|it| it.local())
        && TcpListener::bind((page.host.as_str(), page.port)).is_err()
    {
        let address = &config.ottla.ottla_http_listener;
        overrides.push(format!("{HTTP_LISTENER}={}", with_port(address, 0)));
    }
    Ok(overrides)
}

/// Only the port of a default listener is changed. Listeners that the user has set may have TLS or authentication, and
/// clients may know their addresses.
fn listener_overrides(config: &BrokerConfig, port: u16) -> Result<Vec<String>, String> {
    let mut overrides = Vec::new();
    for key in [ADVERTISED, LISTENERS] {
        let value = config.get(key).unwrap_or_default();
        if let Some(setting) = config.setting(key)
            && (is_chosen(config, key) || value.contains(','))
        {
            return Err(format!(
                "--port cannot be used, because {key} is set ({}). Change the port there",
                setting.origin
            ));
        }
        if !value.is_empty() {
            overrides.push(format!("{key}={}", with_port(&value, port)));
        }
    }
    Ok(overrides)
}

/// Whether the user has set `key`.
fn is_chosen(config: &BrokerConfig, key: &str) -> bool {
    let setting = config.setting(key);
    setting.is_some_and(|it| !matches!(it.origin, Origin::Image(_) | Origin::Derived(_)))
}

fn with_port(address: &str, port: u16) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    format!("{host}:{port}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::load::{Input, load};

    fn moved(file: Option<&str>, variables: &[(&str, &str)]) -> Result<String, String> {
        let variables = variables.iter();
        let (_, config) = load(&Input {
            file: file.map(|text| ("server.properties".into(), text.into())),
            environment: variables
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            ..Input::default()
        });
        listener_overrides(&config.unwrap(), 19092).map(|all| all.join(" "))
    }

    #[test]
    fn only_the_port_changes() {
        assert_eq!(
            moved(None, &[]).unwrap(),
            "listeners=PLAINTEXT://127.0.0.1:19092"
        );
        assert_eq!(
            moved(Some("num.partitions=3"), &[]).unwrap(),
            "listeners=PLAINTEXT://:19092"
        );
        let image = [
            ("OTTLA_DEFAULT_LISTENERS", "PLAINTEXT://:9092"),
            (
                "OTTLA_DEFAULT_ADVERTISED_LISTENERS",
                "PLAINTEXT://localhost:9092",
            ),
        ];
        assert_eq!(
            moved(None, &image).unwrap(),
            "advertised.listeners=PLAINTEXT://localhost:19092 listeners=PLAINTEXT://:19092"
        );
    }

    #[test]
    fn listeners_of_the_user_are_not_replaced() {
        let error = moved(Some("listeners=PLAINTEXT://:9092"), &[]).unwrap_err();
        assert!(error.contains("server.properties:1"), "{error}");
        let variable = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:9092");
        let error = moved(None, &[variable]).unwrap_err();
        assert!(error.contains(variable.0), "{error}");
    }
}
