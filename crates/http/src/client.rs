//! hyper-util's client, with the caller's TLS settings and proxy.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::PROXY_AUTHORIZATION;
use hyper::http::uri::Scheme;
use hyper::{Request, Response, Uri};
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use crate::error::{Error, root_cause};
use crate::proxy::{self, Proxy, ProxyProtocol};
use crate::stream::{Socket, Stream};

/// Sends HTTP/1 requests, and keeps its connections open until it is dropped. It follows no redirect and has no time
/// limit. It works only in the runtime of its first request.
pub struct Client {
    pool: legacy::Client<Connector, Full<Bytes>>,
    connector: Connector,
}

impl Client {
    /// `tls` is for `https:` URLs; with `None`, no certificate is trusted.
    pub fn new(tls: Option<Arc<ClientConfig>>, proxy: Option<Proxy>) -> Self {
        let connector = Connector {
            tls,
            proxy,
            has_connected: Arc::default(),
        };
        let pool = legacy::Client::builder(TokioExecutor::new()).build(connector.clone());
        Self { pool, connector }
    }

    /// Sends a request with a whole URL, and waits for the head of the response, which may have any status.
    pub async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Incoming>, Error> {
        let proxy = self.connector.forwarding_proxy(request.uri());
        if let Some(login) = proxy.and_then(|proxy| proxy.authorization.clone()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login);
        }
        Ok(self.pool.request(request.map(Full::new)).await?)
    }

    /// Whether it has ever had a connection. If not, no server has received any of its requests.
    pub fn has_connected(&self) -> bool {
        self.connector.has_connected.load(Ordering::Relaxed)
    }
}

/// Reads the rest of a response, and fails if its body has more than `max` bytes.
pub async fn read_body(response: Response<Incoming>, max: usize) -> Result<Response<Bytes>, Error> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, max).collect().await;
    let body = body.map_err(|error| Error::Response(root_cause(&*error)))?;
    Ok(Response::from_parts(head, body.to_bytes()))
}

#[derive(Clone)]
struct Connector {
    tls: Option<Arc<ClientConfig>>,
    proxy: Option<Proxy>,
    has_connected: Arc<AtomicBool>,
}

impl Connector {
    /// An HTTP proxy gets an unencrypted request itself, because many allow tunnels only to port 443.
    fn forwarding_proxy(&self, to: &Uri) -> Option<&Proxy> {
        let proxy = self.proxy.as_ref()?;
        (proxy.protocol == ProxyProtocol::Http && to.scheme() == Some(&Scheme::HTTP))
            .then_some(proxy)
    }

    async fn connect(self, to: Uri) -> Result<TokioIo<Stream>, Error> {
        let is_encrypted = match to.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => {
                return Err(Error::Connect(
                    "the URL must begin with http: or https:".to_owned(),
                ));
            }
        };
        let forwarding = self.forwarding_proxy(&to);
        let tcp = match forwarding {
            Some(through) => proxy::connect(proxy::tcp_connector(), None, through.address.clone()),
            None => proxy::connect(proxy::tcp_connector(), self.proxy.clone(), to.clone()),
        };
        let tcp = tcp
            .await
            .map_err(|error| Error::Connect(root_cause(&*error)))?;
        let mut socket: Box<dyn Socket> = Box::new(tcp.into_inner());
        if is_encrypted {
            socket = self
                .encrypt(socket, &to)
                .await
                .map_err(|error| Error::Tls(Arc::new(error)))?;
        }
        self.has_connected.store(true, Ordering::Relaxed);
        Ok(TokioIo::new(Stream {
            socket,
            is_forwarded: forwarding.is_some(),
        }))
    }

    async fn encrypt(&self, socket: Box<dyn Socket>, to: &Uri) -> io::Result<Box<dyn Socket>> {
        let tls = self
            .tls
            .clone()
            .ok_or_else(|| io::Error::other("no certificate is trusted"))?;
        let host = to.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_ascii_lowercase()).map_err(io::Error::other)?;
        Ok(Box::new(
            TlsConnector::from(tls).connect(name, socket).await?,
        ))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        Box::pin(self.clone().connect(to))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    fn get(url: String) -> Request<Bytes> {
        Request::get(url).body(Bytes::new()).unwrap()
    }

    #[tokio::test]
    async fn a_body_is_read_up_to_the_limit() {
        for (max, expected) in [(5, Some("hello")), (4, None)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}/", listener.local_addr().unwrap());
            tokio::spawn(async move {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap());
                }
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\n\r\nhello")
                    .await
                    .unwrap();
            });
            let client = Client::new(None, None);
            let response = client.send(get(url)).await.unwrap();
            let body = read_body(response, max).await.ok().map(Response::into_body);
            assert_eq!(body, expected.map(Bytes::from));
            assert!(client.has_connected());
        }
    }

    #[tokio::test]
    async fn a_refused_connection_and_missing_trust_send_nothing() {
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let open = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::new(None, None);
        let refused = client
            .send(get(format!("http://{}/", closed.local_addr().unwrap())))
            .await;
        assert!(matches!(refused, Err(Error::Connect(_))), "{refused:?}");
        let untrusted = client
            .send(get(format!("https://{}/", open.local_addr().unwrap())))
            .await;
        assert!(matches!(untrusted, Err(Error::Tls(_))), "{untrusted:?}");
        assert!(!client.has_connected());
    }
}
