//! A TLS connection after its handshake. The kernel encrypts responses (kTLS), so that files leave by `sendfile`; where it
//! cannot, a [`RecordWriter`] does.
//!
//! rustls performs the handshake and derives the keys; the kernel gets the key for sending. Requests are decrypted in user
//! space, where they are read anyway. So a client may change its own key under every kernel; only when it asks the broker
//! to do the same (`update_requested`), the kernel has to be able to, which Linux is since 6.14.

use std::future::Future;
use std::io;
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use ottla_runtime::platform;
use ottla_security::Principal;
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{AlertDescription, ContentType, Error as TlsError, SupportedCipherSuite};
use tokio::io::{AsyncReadExt, Interest, ReadBuf};
use tokio::net::TcpStream;

use crate::expected_bytes::ExpectedBytes;
use control::KeyUpdate;
use record_writer::{CONTENT_BYTES, RECORD_BYTES, RecordWriter};
use records::RecordReader;
use session::Session;
use support::KernelTls;

mod control;
mod keys;
pub(crate) mod record_writer;
pub mod records;
pub mod session;
pub mod support;
#[cfg(test)]
mod tests;

/// The most bytes that are read from the socket at once.
const READ_BYTES: usize = 64 * 1024;
/// The limits of a key are numbers of records of this length.
const FULL_RECORD: u64 = 1 << 14;

/// Levels of alerts.
const WARNING: u8 = 1;
const FATAL: u8 = 2;

/// An established TLS connection.
pub struct TlsStream {
    socket: TcpStream,
    principal: Option<Principal>,
    suite: SupportedCipherSuite,
    secrets: KernelConnection<ServerConnectionData>,
    records: RecordReader,
    /// Encrypts responses, if the kernel does not. Only the connection's own task uses it, but through shared references.
    writer: Option<Mutex<RecordWriter>>,
    /// How much the socket returns next.
    expected: ExpectedBytes,
    /// Decrypted bytes that the reader has not taken yet.
    plaintext: BytesMut,
    /// The client has sent `close_notify`.
    ended: bool,
    /// The broker has to change its key before it sends anything else.
    new_key_due: bool,
    /// Bytes sent with the current key.
    sent: AtomicU64,
    /// Whether the client has been told why the connection ends.
    alerted: bool,
    /// Records are encrypted, but not sent yet. The client could not decrypt one that takes their place.
    has_unsent: AtomicBool,
}

impl std::fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsStream")
            .field("socket", &self.socket)
            .finish_non_exhaustive()
    }
}

impl TlsStream {
    /// Continue `session` on `socket`; `principal` is that of the client's certificate.
    ///
    /// # Errors
    /// Fails when the kernel rejects the key.
    pub fn new(
        socket: TcpStream,
        session: Session,
        principal: Option<Principal>,
    ) -> io::Result<Self> {
        let kernel_encrypts = KernelTls::for_this_machine().encrypts();
        Self::with_encryption(socket, session, principal, kernel_encrypts)
    }

    fn with_encryption(
        socket: TcpStream,
        session: Session,
        principal: Option<Principal>,
        kernel_encrypts: bool,
    ) -> io::Result<Self> {
        let (keys, secrets) = (session.tls.dangerous_into_kernel_connection()).map_err(invalid)?;
        let suite = secrets.negotiated_cipher_suite();
        let writer = if kernel_encrypts {
            platform::current().enable_tls(socket.as_fd())?;
            let (sequence, key) = keys.tx;
            platform::current().set_tls_key(socket.as_fd(), suite, sequence, &key)?;
            None
        } else {
            Some(Mutex::new(RecordWriter::new(suite, keys.tx)?))
        };
        Ok(Self {
            socket,
            principal,
            suite,
            secrets,
            records: RecordReader::new(suite, keys.rx, session.received)?,
            writer,
            expected: ExpectedBytes::new(READ_BYTES),
            plaintext: session.plaintext,
            ended: session.ended,
            new_key_due: false,
            sent: AtomicU64::new(0),
            alerted: false,
            has_unsent: AtomicBool::new(false),
        })
    }

    pub(super) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    pub(super) fn socket_mut(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    pub(super) fn principal(&self) -> Option<&Principal> {
        self.principal.as_ref()
    }

    /// The position of the content in a record for [`Self::seal`], and the length of a full record.
    pub(crate) fn record_layout(&self) -> (usize, usize) {
        let writer = self.writer();
        writer.map_or((0, 0), |writer| {
            (writer.content_at(), writer.full_record_bytes())
        })
    }

    /// Encrypt a record that is sent next. See [`RecordWriter::seal`].
    ///
    /// # Errors
    /// Fails when the kernel encrypts.
    pub(crate) fn seal(&self, record: &mut [u8], length: usize) -> io::Result<usize> {
        let writer = self.writer().ok_or(io::ErrorKind::Unsupported);
        self.has_unsent.store(true, Relaxed);
        writer?.seal(record, length, ContentType::ApplicationData)
    }

    /// All records of [`Self::seal`] are sent.
    pub(crate) fn all_sent(&self) {
        self.has_unsent.store(false, Relaxed);
    }

    /// Encrypt and send `bytes`, which fit into a record, without waiting.
    #[cfg(test)]
    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.send_record(ContentType::ApplicationData, bytes)?;
        Ok(bytes.len())
    }

    fn writer(&self) -> Option<MutexGuard<'_, RecordWriter>> {
        let writer = self.writer.as_ref()?;
        Some(writer.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Send `message` as a record of the type `kind`, without waiting.
    fn send_record(&self, kind: ContentType, message: &[u8]) -> io::Result<()> {
        let Some(mut writer) = self.writer() else {
            return platform::current().send_tls_record(self.socket.as_fd(), kind, message);
        };
        let mut record = vec![0; message.len() + RECORD_BYTES - CONTENT_BYTES];
        let start = writer.content_at();
        record[start..start + message.len()].copy_from_slice(message);
        let length = writer.seal(&mut record, message.len(), kind)?;
        match platform::current().send(self.socket.as_fd(), &record[..length], false) {
            Ok(sent) if sent == length => Ok(()),
            Ok(_) => Err(io::ErrorKind::WriteZero.into()),
            Err(error) => {
                writer.take_back();
                Err(error)
            }
        }
    }

    /// Whether there may be something to read without waiting for the socket.
    pub(super) fn has_received(&self) -> bool {
        self.ended || self.new_key_due || !self.plaintext.is_empty() || self.records.is_ready()
    }

    /// Count `bytes` that were sent. A key must not encrypt more than its cipher allows.
    pub(crate) fn count_sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Relaxed);
    }

    /// Read decrypted bytes. The end of the stream is the same with and without `close_notify`: a request that is cut
    /// short is detected by its length.
    pub(super) fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            let taken = self.plaintext.len().min(buffer.remaining());
            buffer.put_slice(&self.plaintext[..taken]);
            self.plaintext.advance(taken);
            if self.ended || buffer.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            if self.new_key_due || self.is_key_used_up() {
                let changed = self.poll_new_key(context);
                if buffer.filled().len() > before && !matches!(changed, Poll::Ready(Ok(()))) {
                    // The requests before that are handled first.
                    self.new_key_due = true;
                    return Poll::Ready(Ok(()));
                }
                ready!(changed)?;
            }
            match self.records.next_record() {
                Ok(Some(record)) => self.process(record, buffer)?,
                Ok(None) if buffer.filled().len() > before => return Poll::Ready(Ok(())),
                Ok(None) => {
                    if ready!(self.poll_receive(context))? == 0 {
                        return Poll::Ready(Ok(()));
                    }
                }
                Err(error) => return Poll::Ready(Err(self.fail(error))),
            }
        }
    }

    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let received = &mut self.records.received;
        if received.is_empty() {
            // An idle connection keeps no buffers.
            *received = BytesMut::new();
            self.plaintext = BytesMut::new();
            ready!(self.socket.poll_read_ready(context))?;
            received.reserve(self.expected.get());
        } else {
            received.reserve(READ_BYTES);
        }
        let read = ready!(pin!(self.socket.read_buf(received)).poll(context))?;
        self.expected.learn(received.len());
        Poll::Ready(Ok(read))
    }

    fn process(&mut self, mut record: BytesMut, buffer: &mut ReadBuf<'_>) -> io::Result<()> {
        let plain = match self.records.decrypt(&mut record) {
            Ok(plain) => plain,
            Err(error) => return Err(self.fail(error)),
        };
        match (plain.typ, plain.payload) {
            (ContentType::ApplicationData, data) => {
                let (now, later) = data.split_at(data.len().min(buffer.remaining()));
                buffer.put_slice(now);
                self.plaintext.extend_from_slice(later);
            }
            (ContentType::Alert, &[level, alert]) => match AlertDescription::from(alert) {
                AlertDescription::CloseNotify => self.ended = true,
                AlertDescription::UserCanceled => {}
                _ if level == WARNING && self.suite.tls13().is_none() => {}
                alert => {
                    self.alerted = true;
                    return Err(invalid(TlsError::AlertReceived(alert)));
                }
            },
            (ContentType::Handshake, message) if self.suite.tls13().is_some() => {
                match KeyUpdate::read(message) {
                    Some(update) => {
                        let key = self.secrets.update_rx_secret().map_err(invalid)?;
                        self.records.change_key(key)?;
                        self.new_key_due |= update == KeyUpdate::Requested;
                    }
                    None => return Err(self.fail(unexpected(ContentType::Handshake))),
                }
            }
            (kind, _) => return Err(self.fail(unexpected(kind))),
        }
        Ok(())
    }

    fn is_key_used_up(&self) -> bool {
        let records = match self.suite {
            SupportedCipherSuite::Tls12(suite) => suite.common.confidentiality_limit,
            SupportedCipherSuite::Tls13(suite) => suite.common.confidentiality_limit,
        };
        self.sent.load(Relaxed) >= records.saturating_mul(FULL_RECORD)
    }

    /// Tell the client that the next record has another key, and give that to the kernel.
    fn poll_new_key(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let can_change = self.writer.is_some() || KernelTls::for_this_machine().changes_keys();
        if !can_change || self.suite.tls13().is_none() {
            return Poll::Ready(Err(io::Error::other(
                "the connection needs a new key, which needs TLS 1.3 and Linux 6.14: the client has to connect again",
            )));
        }
        let message = KeyUpdate::NotRequested.message();
        loop {
            let send = || self.send_record(ContentType::Handshake, &message);
            match self.socket.try_io(Interest::WRITABLE, send) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(self.socket.poll_write_ready(context))?;
                }
                sent => break sent?,
            }
        }
        let (sequence, key) = self.secrets.update_tx_secret().map_err(invalid)?;
        match &mut self.writer {
            Some(writer) => *writer = Mutex::new(RecordWriter::new(self.suite, (sequence, key))?),
            None => {
                platform::current().set_tls_key(self.socket.as_fd(), self.suite, sequence, &key)?
            }
        }
        self.new_key_due = false;
        self.sent.store(0, Relaxed);
        Poll::Ready(Ok(()))
    }

    /// Tell the client why the connection ends.
    fn fail(&mut self, error: TlsError) -> io::Error {
        let alert = match error {
            TlsError::DecryptError => AlertDescription::BadRecordMac,
            TlsError::PeerSentOversizedRecord => AlertDescription::RecordOverflow,
            _ => AlertDescription::UnexpectedMessage,
        };
        self.alerted = true;
        // Best effort: the connection is closed in any case.
        drop(self.send_record(ContentType::Alert, &[FATAL, alert.into()]));
        invalid(error)
    }
}

/// Clients report an error when a connection ends without `close_notify`.
impl Drop for TlsStream {
    fn drop(&mut self) {
        if !self.alerted && !self.has_unsent.load(Relaxed) {
            let alert = [WARNING, AlertDescription::CloseNotify.into()];
            // Best effort: the socket is closed in any case.
            drop(self.send_record(ContentType::Alert, &alert));
        }
    }
}

fn unexpected(got_type: ContentType) -> TlsError {
    TlsError::InappropriateMessage {
        expect_types: vec![ContentType::ApplicationData],
        got_type,
    }
}

fn invalid(error: TlsError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
