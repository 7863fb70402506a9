//! The handshake, performed so that nothing is lost when the session ends and the kernel continues.
//!
//! A client may send its first requests together with the end of its handshake. rustls decrypts those that are there as a
//! whole; the rest stays in `received`.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{CommonState, Error as TlsError, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Bytes read from the socket at once.
const READ_BYTES: usize = 16 * 1024;
/// The longest handshake message that rustls accepts is 64 KiB long, the client's certificates for example.
const MAX_RECEIVED: usize = 128 * 1024;

/// A session from the first byte to the end of the handshake.
pub struct Session {
    pub(super) tls: UnbufferedServerConnection,
    /// Encrypted bytes that are not processed yet.
    pub(super) received: BytesMut,
    /// Requests that arrived with the end of the handshake.
    pub(super) plaintext: BytesMut,
    /// The client has sent `close_notify` already.
    pub(super) ended: bool,
    unsent: Vec<u8>,
}

enum Step {
    Send,
    Receive,
    Done,
}

impl Session {
    /// Perform the handshake on `socket`. `config` has to allow `enable_secret_extraction`.
    ///
    /// # Errors
    /// A violation of the protocol is an [`io::Error`] with a [`TlsError`] inside, as with `tokio_rustls`.
    pub async fn accept(
        socket: &mut (impl AsyncRead + AsyncWrite + Unpin),
        config: Arc<ServerConfig>,
    ) -> io::Result<Self> {
        let mut session = Self {
            tls: UnbufferedServerConnection::new(config).map_err(invalid)?,
            received: BytesMut::new(),
            plaintext: BytesMut::new(),
            ended: false,
            unsent: Vec::new(),
        };
        loop {
            let step = session.advance();
            // After an error this is the alert that tells the client why.
            let sent = socket.write_all(&session.unsent).await;
            session.unsent.clear();
            match step.map_err(invalid)? {
                Step::Send => sent?,
                Step::Receive => session.receive(socket).await?,
                Step::Done => return Ok(session),
            }
        }
    }

    /// What was negotiated, and who the client is.
    pub fn state(&self) -> &CommonState {
        &self.tls
    }

    async fn receive(&mut self, socket: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        if self.received.len() > MAX_RECEIVED {
            return Err(invalid(TlsError::General(
                "handshake message too long".into(),
            )));
        }
        self.received.reserve(READ_BYTES);
        match socket.read_buf(&mut self.received).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }

    /// Process what was received, until there is something to do for the caller.
    fn advance(&mut self) -> Result<Step, TlsError> {
        loop {
            let UnbufferedStatus { discard, state } =
                self.tls.process_tls_records(&mut self.received);
            let step = match state {
                Ok(ConnectionState::EncodeTlsData(record)) => {
                    encode(record, &mut self.unsent)?;
                    None
                }
                Ok(ConnectionState::TransmitTlsData(records)) => {
                    records.done();
                    Some(Step::Send)
                }
                Ok(ConnectionState::ReadTraffic(mut records)) => {
                    while let Some(record) = records.next_record() {
                        self.plaintext.extend_from_slice(record?.payload);
                    }
                    None
                }
                Ok(ConnectionState::PeerClosed) => {
                    self.ended = true;
                    None
                }
                Ok(ConnectionState::BlockedHandshake) => Some(Step::Receive),
                Ok(ConnectionState::WriteTraffic(_)) => Some(Step::Done),
                Ok(_) => return Err(TlsError::HandshakeNotComplete),
                Err(error) => {
                    self.encode_alert();
                    return Err(error);
                }
            };
            self.received.advance(discard);
            if let Some(step) = step {
                return Ok(step);
            }
        }
    }

    /// After an error, take what rustls has queued, which ends with its alert if it has one. Asked for more, it would
    /// process the bad bytes again.
    fn encode_alert(&mut self) {
        while self.tls.wants_write() {
            let state = self.tls.process_tls_records(&mut self.received).state;
            let Ok(ConnectionState::EncodeTlsData(record)) = state else {
                return;
            };
            if encode(record, &mut self.unsent).is_err() {
                return;
            }
        }
    }
}

fn encode<Data>(mut record: EncodeTlsData<'_, Data>, unsent: &mut Vec<u8>) -> Result<(), TlsError> {
    let start = unsent.len();
    if let Err(EncodeError::InsufficientSize(needed)) = record.encode(&mut []) {
        unsent.resize(start + needed.required_size, 0);
        let encoded = record.encode(&mut unsent[start..]);
        encoded.map_err(|error| TlsError::General(error.to_string()))?;
    }
    Ok(())
}

fn invalid(error: TlsError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
