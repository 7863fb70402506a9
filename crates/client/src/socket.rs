//! Opens the TCP connection to a host, which may have [an alias](ottla_config::host_aliases).

use std::io;
use std::io::ErrorKind;
use std::time::Duration;

use ottla_config::Endpoint;
use ottla_config::host_aliases::alias_of;
use tokio::net::TcpStream;
use tokio::time::sleep;

/// How long an alias is tried alone. Some networks do not let a pod reach itself through a Service.
const HEAD_START: Duration = Duration::from_secs(1);

/// Connects to the first address that accepts.
pub(super) async fn connect(endpoint: &Endpoint) -> io::Result<TcpStream> {
    connect_with(alias_of(&endpoint.host), endpoint).await
}

async fn connect_with(alias: Option<&str>, endpoint: &Endpoint) -> io::Result<TcpStream> {
    let by_name = || TcpStream::connect((endpoint.host.as_str(), endpoint.port));
    let Some(alias) = alias else {
        return by_name().await;
    };
    let later = async {
        sleep(HEAD_START).await;
        by_name().await
    };
    let by_alias = tokio::select! {
        by_alias = TcpStream::connect((alias, endpoint.port)) => by_alias,
        Ok(socket) = later => return Ok(socket),
    };
    match by_alias {
        // After a refusal the node is known to be down, and its name may lead to an address that never answers.
        Err(error) if error.kind() != ErrorKind::ConnectionRefused => by_name().await,
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_alias_comes_first_and_the_name_replaces_one_that_is_unknown() {
        // No resolver is asked for a name with a NUL.
        const UNKNOWN: &str = "\0";
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for (alias, host) in [("127.0.0.1", UNKNOWN), (UNKNOWN, "127.0.0.1")] {
            let (host, port) = (host.to_owned(), address.port());
            let socket = connect_with(Some(alias), &Endpoint { host, port }).await;
            assert_eq!(socket.unwrap().peer_addr().unwrap(), address);
        }
    }
}
