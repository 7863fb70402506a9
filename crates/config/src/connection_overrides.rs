//! The value of `max.connections.per.ip.overrides`.

use std::collections::HashMap;
use std::net::IpAddr;

/// Parses `address:count` pairs. Host names are rejected because their addresses may change while connections are open.
pub(super) fn parse_overrides(text: &str) -> Result<HashMap<IpAddr, usize>, String> {
    let entries = text
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty());
    entries.map(entry).collect()
}

fn entry(text: &str) -> Result<(IpAddr, usize), String> {
    let invalid = || format!("max.connections.per.ip.overrides: {text} is not address:count");
    let (host, count) = text.rsplit_once(':').ok_or_else(invalid)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let address: IpAddr = host.parse().map_err(|_| invalid())?;
    Ok((
        address.to_canonical(),
        count.trim().parse().map_err(|_| invalid())?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_set_limits_per_address() {
        let limits = parse_overrides("10.0.0.1:5, [::1]:7,").unwrap();
        assert_eq!(limits.len(), 2);
        assert_eq!(limits[&"10.0.0.1".parse::<IpAddr>().unwrap()], 5);
        assert_eq!(limits[&"::1".parse::<IpAddr>().unwrap()], 7);
        for wrong in ["10.0.0.1", "host:5", "10.0.0.1:-1", ":5"] {
            assert!(
                parse_overrides(wrong)
                    .unwrap_err()
                    .contains("is not address:count"),
                "{wrong}"
            );
        }
    }
}
