//! The byte stream under a connection: TCP, or TLS over TCP.
//!
//! Only the sender of responses treats them differently, because plain TCP can send files without reading them.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll};

use ottla_security::Principal;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::TcpStream;

use tls::TlsStream;

pub(crate) mod handshake;
pub mod tls;

/// The stream of one client connection.
#[derive(Debug)]
pub enum Transport {
    /// Bytes as they are.
    Tcp(TcpStream),
    /// Encrypted in user space, before the bytes are sent.
    Tls(Box<TlsStream>),
    /// Encrypted by the kernel. Sending is the same as with TCP.
    KernelTls(Box<TlsStream>),
}

impl From<TcpStream> for Transport {
    fn from(stream: TcpStream) -> Self {
        Self::Tcp(stream)
    }
}

impl Transport {
    /// The socket underneath.
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Tcp(socket) => socket,
            Self::Tls(stream) => stream.socket(),
            Self::KernelTls(stream) => stream.socket(),
        }
    }

    pub(super) fn socket_mut(&mut self) -> &mut TcpStream {
        match self {
            Self::Tcp(socket) => socket,
            Self::Tls(stream) | Self::KernelTls(stream) => stream.socket_mut(),
        }
    }

    /// The principal that the client proved in the handshake, if it has a certificate.
    pub fn principal(&self) -> Option<&Principal> {
        match self {
            Self::Tcp(_) => None,
            Self::Tls(stream) => stream.principal(),
            Self::KernelTls(stream) => stream.principal(),
        }
    }

    /// See [`TcpStream::set_nodelay`].
    ///
    /// # Errors
    /// Fails when the socket is closed.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        self.socket().set_nodelay(nodelay)
    }

    /// See [`TcpStream::local_addr`].
    ///
    /// # Errors
    /// Fails when the socket is closed.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket().local_addr()
    }

    /// Ready when reading may make progress.
    pub(crate) fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tls(stream) if stream.has_received() => Poll::Ready(Ok(())),
            Self::KernelTls(stream) if stream.has_received() => Poll::Ready(Ok(())),
            _ => self.socket().poll_read_ready(context),
        }
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Tls(stream) => stream.poll_read(context, buffer),
            Self::KernelTls(stream) => stream.poll_read(context, buffer),
        }
    }
}

impl AsFd for Transport {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket().as_fd()
    }
}

#[cfg(test)]
mod tests;
