//! A direct connection to a server, for one request after the other.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::url::Target;
use super::{HttpError, encrypt};

/// It works only in the runtime that has opened it.
pub struct Connection(http1::SendRequest<Full<Bytes>>);

fn invalid() -> HttpError {
    HttpError::Connect(io::ErrorKind::InvalidInput.into())
}

impl Connection {
    pub async fn open(url: &Uri, tls: Option<&Arc<ClientConfig>>) -> Result<Self, HttpError> {
        let target = Target::new(url).ok_or_else(invalid)?;
        let stream = TcpStream::connect((target.name(), target.port))
            .await
            .map_err(HttpError::Connect)?;
        stream.set_nodelay(true).map_err(HttpError::Connect)?;
        match target.is_https {
            true => Self::over(encrypt(stream, &target, tls).await?).await,
            false => Self::over(stream).await,
        }
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Self, HttpError> {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// The response to a request with a whole URL, with any status.
    pub async fn send(
        &mut self,
        mut request: Request<Bytes>,
        max_body: usize,
    ) -> Result<Response<Bytes>, HttpError> {
        let target = Target::new(request.uri()).ok_or_else(invalid)?;
        *request.uri_mut() = target.path.parse().map_err(|_| invalid())?;
        let host = target.authority().parse().map_err(|_| invalid())?;
        request.headers_mut().insert(HOST, host);
        self.0.ready().await?;
        let (head, body) = self
            .0
            .send_request(request.map(Full::new))
            .await?
            .into_parts();
        let collected = Limited::new(body, max_body).collect().await;
        Ok(Response::from_parts(
            head,
            collected.map_err(HttpError::Answer)?.to_bytes(),
        ))
    }
}
