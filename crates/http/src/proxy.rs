//! Opens TCP connections, directly or through a proxy.

use hyper::Uri;
use hyper::header::{HeaderMap, HeaderValue, USER_AGENT};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::error::BoxError;

/// A proxy server.
#[derive(Clone, Debug)]
pub struct Proxy {
    pub(crate) protocol: ProxyProtocol,
    pub(crate) address: Uri,
    pub(crate) authorization: Option<HeaderValue>,
}

impl Proxy {
    /// `address` is an `http:` URL with its host and port. Only an HTTP proxy gets `authorization`, as the value of
    /// `Proxy-Authorization`.
    pub fn new(protocol: ProxyProtocol, address: Uri, authorization: Option<&str>) -> Self {
        let mut authorization = authorization.and_then(|value| HeaderValue::from_str(value).ok());
        if let Some(value) = &mut authorization {
            value.set_sensitive(true);
        }
        Self {
            protocol,
            address,
            authorization,
        }
    }
}

/// How a proxy is asked for a connection. In both cases, the proxy resolves the name of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyProtocol {
    /// `CONNECT`.
    Http,
    /// SOCKS 5 without a login.
    Socks5,
}

/// A connector for URLs of any scheme, without a time limit.
pub(crate) fn tcp_connector() -> HttpConnector {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp
}

/// A connection to the host of `to`, tunnelled through `proxy` if there is one.
pub(crate) async fn connect(
    mut tcp: HttpConnector,
    proxy: Option<Proxy>,
    to: Uri,
) -> Result<TokioIo<TcpStream>, BoxError> {
    let Some(proxy) = proxy else {
        return Ok(tcp.call(to).await?);
    };
    match proxy.protocol {
        ProxyProtocol::Socks5 => Ok(SocksV5::new(proxy.address, tcp).call(to).await?),
        ProxyProtocol::Http => {
            let headers = HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static("ottla"))]);
            let mut tunnel = Tunnel::new(proxy.address, tcp).with_headers(headers);
            if let Some(login) = proxy.authorization {
                tunnel = tunnel.with_auth(login);
            }
            Ok(tunnel.call(to).await?)
        }
    }
}
