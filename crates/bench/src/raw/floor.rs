//! The floor: the least that a durable broker can do under Apache Kafka's own clients.
//!
//! It answers Produce and Fetch itself, and passes all other requests to a broker that advertises the floor's address.
//! The thread of a connection checks the CRCs, appends the batches to one file for each partition, writes its receive
//! buffer to the journal, and sends all responses at once. It also answers a fetch that waits for these batches.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::client::connect;
use crate::error::{BenchError, Context, Result};

mod logs;
mod ring;
mod wire;

use logs::Logs;
use ring::{BLOCK, Ring};

const BUFFER_LEN: usize = 8 << 20;
/// The number of requests that a producer has in flight.
const WINDOW: usize = 5;
/// How long to wait for the next request of a window.
const GATHER: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 300_000,
};
/// The consumer's default of `fetch.max.wait.ms`.
const FETCH_WAIT: Duration = Duration::from_millis(500);

struct Floor {
    broker: SocketAddr,
    logs: Mutex<Logs>,
    ring: Mutex<Ring>,
    /// The receive buffers of closed connections. Clearing a new one would cost a short sample a tenth of its CPU time.
    buffers: Mutex<Vec<Vec<u8>>>,
}

/// Serves clients at `address`, with its files in `dir`. Answers each byte on `control` with the number of journal writes.
pub(super) fn serve(
    mut control: TcpStream,
    address: SocketAddr,
    broker: SocketAddr,
    dir: &Path,
) -> Result<()> {
    let listener = TcpListener::bind(address).context("listening")?;
    let (sync_is_due, syncs) = mpsc::channel();
    let floor = Arc::new(Floor {
        broker,
        logs: Mutex::new(Logs::new(dir)),
        ring: Mutex::new(Ring::create(&dir.join("journal"), sync_is_due)?),
        buffers: Mutex::default(),
    });
    let (synced, served) = (floor.clone(), floor.clone());
    std::thread::spawn(move || {
        for () in syncs {
            let files = lock(&synced.logs).take_dirty();
            report(
                files
                    .iter()
                    .try_for_each(|file| file.sync_data())
                    .context("syncing a log"),
            );
        }
    });
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let floor = served.clone();
            std::thread::spawn(move || floor.serve_client(socket));
        }
    });
    super::ready(&mut control)?;
    while control.read_exact(&mut [0]).is_ok() {
        let writes = lock(&floor.ring).writes();
        control
            .write_all(&writes.to_be_bytes())
            .context("sending a count")?;
    }
    Ok(())
}

impl Floor {
    fn serve_client(&self, socket: TcpStream) {
        let used = lock(&self.buffers).pop();
        let mut memory = used.unwrap_or_else(|| vec![0; BUFFER_LEN + BLOCK]);
        report(self.converse(&Arc::new(socket), &mut memory));
        lock(&self.buffers).push(memory);
    }

    fn converse(&self, client: &Arc<TcpStream>, memory: &mut [u8]) -> Result<()> {
        let mut socket = &**client;
        socket.set_nodelay(true).context("setting TCP_NODELAY")?;
        let broker = connect(self.broker)?;
        let aligned = memory.as_ptr().align_offset(BLOCK);
        let buffer = &mut memory[aligned..][..BUFFER_LEN];
        let mut responses = Vec::new();
        let (mut filled, mut handled, mut produced, mut is_consumer) = (0, 0, 0, false);
        loop {
            let read = socket.read(&mut buffer[filled..]);
            if is_consumer {
                // Its wait is over, or the next response would overtake it.
                lock(&self.logs).end_wait_of(client)?;
            }
            match read.map_err(|error| (error.kind(), error)) {
                Ok(0) | Err((ErrorKind::ConnectionReset, _)) => return Ok(()),
                Ok(count) => filled += count,
                Err((ErrorKind::WouldBlock | ErrorKind::Interrupted, _)) => continue,
                Err((_, error)) => return Err(error).context("receiving a request"),
            }
            while let Some((len, api)) = wire::whole_frame(&buffer[handled..filled]) {
                let frame = &mut buffer[handled..handled + len];
                handled += len;
                match api {
                    wire::PRODUCE => {
                        let mut logs = lock(&self.logs);
                        wire::produce(frame, &mut responses, &mut |index, batch| {
                            logs.append(index, batch)
                        })?;
                        produced += 1;
                    }
                    wire::FETCH if let Some(fetch) = wire::Fetch::read(frame)? => {
                        if !std::mem::replace(&mut is_consumer, true) {
                            socket
                                .set_read_timeout(Some(FETCH_WAIT))
                                .context("setting a timeout")?;
                        }
                        send(socket, &mut responses)?;
                        lock(&self.logs).fetch(fetch, client)?;
                    }
                    _ => {
                        if is_consumer {
                            lock(&self.logs).end_wait_of(client)?;
                        }
                        if api == wire::DELETE_TOPICS {
                            lock(&self.logs).clear();
                        }
                        pass_on(&broker, frame, &mut responses).context("asking the broker")?;
                    }
                }
            }
            if produced > 0 {
                // The load with a consumer has one record at a time, so a wait would only make the floor easier to reach.
                let may_wait = produced < WINDOW && !lock(&self.logs).has_consumer();
                if may_wait && has_more(socket) {
                    continue;
                }
                lock(&self.ring).write(&buffer[..handled.next_multiple_of(BLOCK)])?;
                lock(&self.logs).commit()?;
            }
            send(socket, &mut responses)?;
            buffer.copy_within(handled..filled, 0);
            (filled, handled, produced) = (filled - handled, 0, 0);
        }
    }
}

fn send(mut socket: &TcpStream, responses: &mut Vec<u8>) -> Result<()> {
    socket.write_all(responses).context("sending responses")?;
    responses.clear();
    Ok(())
}

fn has_more(socket: &TcpStream) -> bool {
    poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&GATHER)).is_ok_and(|ready| ready > 0)
}

fn pass_on(mut broker: &TcpStream, frame: &[u8], responses: &mut Vec<u8>) -> std::io::Result<()> {
    broker.write_all(frame)?;
    let mut prefix = [0; 4];
    broker.read_exact(&mut prefix)?;
    responses.extend_from_slice(&prefix);
    broker
        .take(u32::from_be_bytes(prefix).into())
        .read_to_end(responses)
        .map(drop)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn report(result: Result<()>) {
    if let Err(error) = result {
        eprintln!("floor: {error}");
    }
}

fn unsupported(what: &str) -> BenchError {
    BenchError::Usage(format!("cannot serve {what}"))
}
