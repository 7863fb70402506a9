//! Asks a proxy for a connection to a host: by `CONNECT` (RFC 9110) or by SOCKS 5 (RFC 1928). The proxy resolves the name.

use std::io;
use std::net::IpAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::proxy::{Protocol, Proxy};
use super::url::Target;

/// Largest answer to `CONNECT`, bytes.
const MAX_HEAD: usize = 16 * 1024;

/// After this, `stream` leads through `proxy` to `target`.
pub(super) async fn open(stream: &mut TcpStream, proxy: &Proxy, target: &Target) -> io::Result<()> {
    match proxy.protocol {
        Protocol::Http => connect(stream, proxy, target).await,
        Protocol::Socks5 => socks5(stream, target).await,
    }
}

async fn connect(stream: &mut TcpStream, proxy: &Proxy, target: &Target) -> io::Result<()> {
    let to = format!("{}:{}", target.host, target.port);
    let login = proxy.authorization.as_ref();
    let login = login.map(|value| format!("Proxy-Authorization: {}\r\n", value.reveal()));
    let login = login.unwrap_or_default();
    let request =
        format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\nUser-Agent: ottla\r\n{login}\r\n");
    stream.write_all(request.as_bytes()).await?;
    // Byte by byte, as what follows the empty line is the host's.
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() == MAX_HEAD {
            return Err(io::Error::other("its answer has no end"));
        }
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head);
    let status = head
        .strip_prefix("HTTP/")
        .and_then(|rest| rest.split_whitespace().nth(1));
    match status.and_then(|status| status.parse::<u16>().ok()) {
        Some(200..300) => Ok(()),
        Some(status) => Err(io::Error::other(format!(
            "it answered {status} to CONNECT {to}"
        ))),
        None => Err(io::Error::other("its answer is not HTTP")),
    }
}

async fn socks5(stream: &mut TcpStream, target: &Target) -> io::Result<()> {
    const VERSION: u8 = 5;
    const NO_LOGIN: u8 = 0;
    const CONNECT: u8 = 1;
    // The kinds of addresses.
    const IPV4: u8 = 1;
    const NAME: u8 = 3;
    const IPV6: u8 = 4;

    stream.write_all(&[VERSION, 1, NO_LOGIN]).await?;
    if stream.read_u16().await?.to_be_bytes() != [VERSION, NO_LOGIN] {
        return Err(io::Error::other(
            "it does not offer SOCKS 5 without a login",
        ));
    }
    let address = match target.name().parse() {
        Ok(IpAddr::V4(address)) => [&[IPV4][..], &address.octets()].concat(),
        Ok(IpAddr::V6(address)) => [&[IPV6][..], &address.octets()].concat(),
        Err(_) => {
            let length = u8::try_from(target.host.len()).map_err(io::Error::other)?;
            [&[NAME, length][..], target.host.as_bytes()].concat()
        }
    };
    let request = [
        &[VERSION, CONNECT, 0][..],
        &address,
        &target.port.to_be_bytes(),
    ]
    .concat();
    stream.write_all(&request).await?;
    // The answer ends with the proxy's own address and port.
    let length = match stream.read_u32().await?.to_be_bytes() {
        [VERSION, 0, _, IPV4] => 4,
        [VERSION, 0, _, IPV6] => 16,
        [VERSION, 0, _, NAME] => stream.read_u8().await?.into(),
        [_, code, ..] => {
            return Err(io::Error::other(format!(
                "it answered with the code {code}"
            )));
        }
    };
    let mut rest = vec![0; length + 2usize];
    stream.read_exact(&mut rest).await.map(drop)
}
