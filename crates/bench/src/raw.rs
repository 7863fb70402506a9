//! Raw servers for comparison with the broker. They do the minimum that is needed to move the same bytes.
//!
//! A single process runs all of them, with a blocking thread per connection. The client starts a connection with one
//! [`Job`] line. The server confirms it with one byte and then runs that job until the client disconnects:
//!
//! | job | request | response |
//! |---|---|---|
//! | sendfile | 64 bytes with a file position | a 100-byte header, then a chunk of each file with `sendfile` |
//! | pread | the same | the same bytes, copied through user memory on tokio |
//! | tls | a TLS handshake, then the same | the same bytes over TLS |
//! | handshakes | connections to another address | the port of that address, where the server only performs handshakes |
//! | produce | frames of a known length with batches at known positions | checks the CRC, writes, sends a short response |
//! | commit | frames with one batch | the same to one file after the other, each synced before the response |
//! | floor | Apache Kafka's clients at another address | as a durable broker; see [`floor`] |
//! | echo | `request_len` bytes | `response_len` bytes |

mod floor;
mod job;
mod produce;
mod serve;
mod tls;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;

pub(crate) use job::{Chunks, Job, Writing};
use produce::Files;

use crate::certificates::server_config;
use crate::error::{BenchError, Context, Result};

/// Size of a request for chunks: length, position and padding.
pub(crate) const REQUEST_LEN: usize = 64;
/// Size of the header in a response with chunks.
pub(crate) const HEADER_LEN: usize = 100;
/// Bytes between the chunks of two partitions, as in a Fetch response.
pub(crate) const PIECE_LEN: usize = 40;
/// The position of the file position in a request for chunks.
pub(crate) const POSITION_AT: usize = 4;

/// State shared by all connections.
struct Shared {
    files: Files,
    tokio: tokio::runtime::Runtime,
}

/// Prints the address and serves until standard input is closed, which the parent process holds open.
pub(crate) fn serve_until_stdin_ends() -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("listening")?;
    let address = listener.local_addr().context("listening")?;
    println!("{address}");
    let tokio = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("starting tokio")?;
    let shared = Arc::new(Shared {
        files: Files::default(),
        tokio,
    });
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let shared = shared.clone();
            std::thread::spawn(move || match serve(socket, &shared) {
                Ok(()) => {}
                Err(error) => eprintln!("raw server: {error}"),
            });
        }
    });
    std::io::stdin()
        .read_to_end(&mut Vec::new())
        .context("waiting for the end of input")?;
    Ok(())
}

/// Starts `job` on a connection to the raw server.
pub(crate) fn request(mut socket: &TcpStream, job: &Job) -> Result<()> {
    socket
        .write_all(job.to_line().as_bytes())
        .context("sending a job")?;
    let mut ready = [0];
    socket
        .read_exact(&mut ready)
        .context("waiting for the raw server")
}

fn serve(mut socket: TcpStream, shared: &Shared) -> Result<()> {
    socket.set_nodelay(true).context("setting TCP_NODELAY")?;
    let mut line = String::new();
    // The client waits for the confirmation, so the buffered reader cannot swallow any later data.
    BufReader::new(&socket)
        .take(64 << 10)
        .read_line(&mut line)
        .context("reading a job")?;
    let job = Job::parse(&line).ok_or_else(|| BenchError::Malformed(format!("job {line:?}")))?;
    match job {
        Job::Sendfile(chunks) => {
            let files = serve::open(&chunks)?;
            ready(&mut socket)?;
            serve::sendfile_loop(&socket, &files, &chunks)
        }
        Job::Pread(chunks) => {
            let files = serve::open(&chunks)?;
            ready(&mut socket)?;
            shared.tokio.spawn(serve::pread_loop(socket, files, chunks));
            Ok(())
        }
        Job::Tls { keystore, chunks } => {
            let files = serve::open(&chunks)?;
            let config = server_config(&keystore)?;
            ready(&mut socket)?;
            tls::send_loop(tls::accept(socket, &config)?, &files, &chunks)
        }
        Job::Handshakes { keystore } => {
            let address = tls::accept_handshakes(&keystore)?;
            ready(&mut socket)?;
            let port = address.port().to_be_bytes();
            socket.write_all(&port).context("sending a port")
        }
        Job::Produce(writing) => {
            let logs = shared.files.open(&writing)?;
            ready(&mut socket)?;
            produce::append_loop(&socket, &writing, &logs)
        }
        Job::Commit(writing) => {
            let logs = shared.files.open(&writing)?;
            ready(&mut socket)?;
            produce::commit_loop(&socket, &writing, &logs)
        }
        Job::Floor {
            address,
            broker,
            dir,
        } => floor::serve(socket, address, broker, &dir),
        Job::Echo {
            request_len,
            response_len,
        } => {
            ready(&mut socket)?;
            echo_loop(&socket, request_len, response_len)
        }
    }
}

fn ready(socket: &mut TcpStream) -> Result<()> {
    socket.write_all(b"k").context("confirming a job")
}

fn echo_loop(mut socket: &TcpStream, request_len: usize, response_len: usize) -> Result<()> {
    let mut request = vec![0; request_len];
    let mut response = vec![0; response_len];
    put_frame_len(&mut response, response_len);
    while read_frame(&mut socket, &mut request)? {
        socket.write_all(&response).context("sending a response")?;
    }
    Ok(())
}

/// Reads a whole frame. Returns false if the peer disconnected before its first byte.
fn read_frame(socket: &mut &TcpStream, frame: &mut [u8]) -> Result<bool> {
    let mut filled = 0;
    while filled < frame.len() {
        match socket
            .read(&mut frame[filled..])
            .context("receiving a request")?
        {
            0 if filled == 0 => return Ok(false),
            0 => {
                return Err(BenchError::Malformed(
                    "the peer disconnected within a request".into(),
                ));
            }
            count => filled += count,
        }
    }
    Ok(true)
}

/// Writes the length prefix of a frame of `whole` bytes, which include the prefix.
fn put_frame_len(frame: &mut [u8], whole: usize) {
    frame[..4].copy_from_slice(&((whole - 4) as u32).to_be_bytes());
}

#[cfg(test)]
mod tests;
