//! Limits what the kernel holds for the sockets of connections (`ottla.socket.memory.bytes`). A container is charged for it.
//!
//! *Sending*: a socket takes more bytes only while few of them wait to be sent (`TCP_NOTSENT_LOWAT`). Bytes in flight do
//! not count, so a long round trip costs no throughput. A low mark costs system calls.
//!
//! *Receiving*: the kernel enlarges the buffer of a fast sender to megabytes, which fill up when the broker makes it wait.
//! A fixed buffer prevents that, but limits what can be in flight.
//!
//! Without a limit, all connections have the high mark and a growing buffer. With one, they borrow memory for these
//! while they have a backlog. Nobody waits for that: when all is lent, the others get about the buffers of Apache Kafka.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_runtime::platform;
use socket2::SockRef;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::NetworkLimits;

/// With the packet that exceeds it, a consumer that has stopped reading holds less than 1 MiB.
const HIGH_MARK: u32 = 896 << 10;
/// At least two packets of the loopback device. The socket is writable below half of the mark, and a corked one holds
/// back a packet that is not full.
const LOW_MARK: u32 = 128 << 10;
/// What a connection with the high mark counts for, with its TLS records.
const SENDER_BYTES: usize = 1 << 20;
/// A connection needs a loan during a long request, and while more than this many bytes wait to be read.
const BACKLOG_BYTES: u64 = 32 << 10;
/// What a growing receive buffer counts for then.
const RECEIVER_BYTES: usize = 4 << 20;
/// The size of other receive buffers. Smaller ones stall on delayed acknowledgements.
const FIXED_RECEIVE_BYTES: usize = 128 << 10;

/// The large buffers that connections can borrow: half of the limit for each direction.
#[derive(Debug)]
pub(super) struct SocketMemory {
    senders: Option<Arc<Semaphore>>,
    receivers: Option<Arc<Semaphore>>,
}

impl SocketMemory {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        let limit = config
            .ottla
            .ottla_socket_memory_bytes
            .map(|bytes| bytes as usize);
        let places = |each| limit.map(|limit| Arc::new(Semaphore::new(limit / 2 / each)));
        // With -1, the operator asks for the kernel's sizes.
        let may_fix = config.network.socket_receive_buffer_bytes != -1;
        Self {
            senders: places(SENDER_BYTES),
            receivers: places(RECEIVER_BYTES).filter(|_| may_fix),
        }
    }

    /// Set up the socket of a new connection. Sizes that the operator has chosen stay as they are.
    pub(super) fn set_up(
        &self,
        socket: BorrowedFd<'_>,
        limits: &NetworkLimits,
    ) -> io::Result<(SendBuffer, ReceiveBuffer)> {
        let options = SockRef::from(&socket);
        let (mut send, mut receive) = (SendBuffer::default(), ReceiveBuffer::default());
        match limits.send_buffer_bytes {
            Some(bytes) => {
                platform::set_buffer_size(bytes, &|bytes| options.set_send_buffer_size(bytes))?;
            }
            None => {
                send.lender.clone_from(&self.senders);
                send.set_mark(socket);
            }
        }
        match limits.receive_buffer_bytes {
            Some(bytes) => {
                platform::set_buffer_size(bytes, &|bytes| options.set_recv_buffer_size(bytes))?;
            }
            None => receive.lender.clone_from(&self.receivers),
        }
        Ok((send, receive))
    }
}

/// How much of its responses a connection may leave with the kernel.
#[derive(Debug, Default)]
pub(super) struct SendBuffer {
    lender: Option<Arc<Semaphore>>,
    loan: Option<OwnedSemaphorePermit>,
}

impl SendBuffer {
    /// Prepare for a response of `bytes`. A loan lasts until a short response, by which time the long one has been read.
    #[inline]
    pub(super) fn fit(&mut self, socket: &impl AsFd, bytes: impl FnOnce() -> u64) {
        let Some(lender) = &self.lender else { return };
        let was_large = self.is_large();
        if bytes() <= u64::from(LOW_MARK) {
            self.loan = None;
        } else if !was_large {
            self.loan = Arc::clone(lender).try_acquire_owned().ok();
        }
        if self.is_large() != was_large {
            self.set_mark(socket.as_fd());
        }
    }

    pub(super) fn is_large(&self) -> bool {
        self.lender.is_none() || self.loan.is_some()
    }

    fn set_mark(&self, socket: BorrowedFd<'_>) {
        let mark = if self.is_large() { HIGH_MARK } else { LOW_MARK };
        platform::current().limit_unsent(socket, mark);
    }
}

/// Whether the kernel may enlarge the receive buffer of a connection.
#[derive(Debug, Default)]
pub(super) struct ReceiveBuffer {
    /// `None` if there is no limit, or the buffer is fixed.
    lender: Option<Arc<Semaphore>>,
    loan: Option<OwnedSemaphorePermit>,
}

impl ReceiveBuffer {
    /// Much has just been read. Borrow or give back, depending on how much is left in the socket.
    #[inline]
    pub(super) fn fit(&mut self, socket: &impl AsFd) -> io::Result<()> {
        if self.lender.is_some() && rustix::io::ioctl_fionread(socket)? > BACKLOG_BYTES {
            return self.expect_backlog(socket);
        }
        self.loan = None;
        Ok(())
    }

    /// Much is on its way. Without a loan the buffer is fixed, which cannot be undone. It cannot wait until the broker
    /// falls behind, because by then the kernel has enlarged the buffer and filled it.
    pub(super) fn expect_backlog(&mut self, socket: &impl AsFd) -> io::Result<()> {
        if let (Some(lender), None) = (&self.lender, &self.loan) {
            self.loan = Arc::clone(lender).try_acquire_owned().ok();
            if self.loan.is_none() {
                self.lender = None;
                SockRef::from(socket).set_recv_buffer_size(FIXED_RECEIVE_BYTES)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// Three connections of a broker with these settings.
    fn connections(overrides: &[(&str, &str)]) -> [(TcpStream, SendBuffer, ReceiveBuffer); 3] {
        let config = BrokerConfig::with_overrides(overrides.iter().copied()).unwrap();
        let (memory, limits) = (SocketMemory::new(&config), NetworkLimits::new(&config));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        [(); 3].map(|()| {
            let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (send, receive) = memory.set_up(socket.as_fd(), &limits).unwrap();
            (socket, send, receive)
        })
    }

    #[test]
    fn large_send_buffers_are_lent_for_long_responses_while_they_last() {
        let mut all = connections(&[("ottla.socket.memory.bytes", "4MiB")]);
        let mut is_large = |index: usize, bytes| {
            let (socket, send, _) = &mut all[index];
            send.fit(socket, || bytes);
            #[cfg(target_os = "linux")]
            if !platform::is_portable() {
                let mark = SockRef::from(&*socket).tcp_notsent_lowat().unwrap();
                assert_eq!(mark, if send.is_large() { HIGH_MARK } else { LOW_MARK });
            }
            send.is_large()
        };
        assert!(!is_large(0, 100));
        assert!(is_large(0, 1 << 20) && is_large(1, 1 << 20) && is_large(0, 1 << 20));
        assert!(!is_large(2, 1 << 20));
        assert!(!is_large(0, 100));
        assert!(is_large(2, 1 << 20));
    }

    #[test]
    fn receive_buffers_are_fixed_only_when_too_many_have_a_backlog() {
        let mut all = connections(&[("ottla.socket.memory.bytes", "8MiB")]);
        let mut grows = |index: usize, has_backlog| {
            let (socket, _, receive) = &mut all[index];
            match has_backlog {
                true => receive.expect_backlog(socket).unwrap(),
                false => receive.fit(socket).unwrap(),
            }
            receive.lender.is_some()
        };
        assert!(grows(0, false) && grows(1, false) && grows(2, false));
        assert!(grows(0, true) && !grows(1, true) && grows(0, true));
        assert!(grows(0, false) && grows(2, true) && !grows(1, false));
    }

    #[test]
    fn nothing_is_lent_without_a_limit_or_against_the_sizes_of_the_operator() {
        let chosen = [
            ("ottla.socket.memory.bytes", "0"),
            ("socket.send.buffer.bytes", "1MiB"),
            ("socket.receive.buffer.bytes", "1MiB"),
        ];
        let of_kernel = [chosen[0], chosen[1], ("socket.receive.buffer.bytes", "-1")];
        for overrides in [&[][..], &chosen, &of_kernel] {
            let [(_, send, receive), ..] = connections(overrides);
            assert!(send.is_large() && receive.lender.is_none());
        }
    }
}
