//! The process behind a volume. It serves a single file through FUSE, keeps its content in memory, and delays reads and
//! writes. The layouts of the messages are those of `linux/fuse.h`.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use bytes::{Buf, BufMut};
use nix::errno::Errno;

use super::throttle::Throttle;
use crate::clock::now;
use crate::error::{Context, Result};

const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
const BATCH_FORGET: u32 = 42;

/// `FUSE_ASYNC_READ`, `FUSE_BIG_WRITES`, `FUSE_ASYNC_DIO` and `FUSE_MAX_PAGES`: large requests, several at a time.
const FEATURES: u32 = 1 | 1 << 5 | 1 << 15 | 1 << 22;
const MAX_WRITE: usize = 1 << 20;
const REQUEST_HEADER: usize = 40;
/// The fields of a read or a write, which begin alike.
const IO_HEADER: usize = 40;
const REPLY_HEADER: usize = 16;

/// An encoded reply.
struct Reply {
    message: Vec<u8>,
    /// The size of the read or write. Other requests are not delayed.
    transferred: Option<usize>,
}

impl Reply {
    fn new(id: u64, result: std::result::Result<&[u8], Errno>) -> Self {
        let body = result.unwrap_or_default();
        let mut message = Vec::with_capacity(REPLY_HEADER + body.len());
        message.put_u32_ne((REPLY_HEADER + body.len()) as u32);
        message.put_i32_ne(result.err().map_or(0, |errno| -(errno as i32)));
        message.put_u64_ne(id);
        message.extend_from_slice(body);
        Self {
            message,
            transferred: None,
        }
    }

    /// The kernel refuses a reply if nobody waits for it any more.
    fn send(&self, mut fuse: &File) {
        fuse.write_all(&self.message).ok();
    }
}

/// Serves a file of `size` bytes on the FUSE connection that is the standard input, until the kernel ends it.
pub(crate) fn serve(size: usize) -> Result<()> {
    let fuse = io::stdin().as_fd().try_clone_to_owned();
    let fuse = Arc::new(File::from(fuse.context("taking over /dev/fuse")?));
    // By default, each sleep would last 50 µs longer.
    std::fs::write("/proc/self/timerslack_ns", "1000").context("setting the timer slack")?;
    let start = now();
    let (delayed, due_replies) = mpsc::channel::<(Duration, Reply)>();
    let output = Arc::clone(&fuse);
    thread::spawn(move || {
        for (due, reply) in due_replies {
            thread::sleep(due.saturating_sub(now() - start));
            reply.send(&output);
        }
    });
    // Only what is written takes memory.
    let mut content = vec![0; size];
    let mut request = vec![0; 2 * MAX_WRITE];
    let mut throttle = Throttle::default();
    loop {
        let len = match (&*fuse).read(&mut request) {
            Ok(len) => len,
            Err(error) => match error.raw_os_error().map(Errno::from_raw) {
                Some(Errno::ENODEV | Errno::ECONNABORTED) => return Ok(()),
                Some(Errno::EINTR | Errno::ENOENT) => continue,
                _ => return Err(error).context("reading from /dev/fuse"),
            },
        };
        let arrival = now() - start;
        let Some(reply) = handle(&mut content, &request[..len]) else {
            continue;
        };
        match reply.transferred {
            Some(bytes) => drop(delayed.send((throttle.admit(arrival, bytes), reply))),
            None => reply.send(&fuse),
        }
    }
}

/// Carries out a request. Some get no reply.
fn handle(content: &mut [u8], request: &[u8]) -> Option<Reply> {
    let (mut header, fields) = request.split_at_checked(REQUEST_HEADER)?;
    header.advance(4);
    let opcode = header.get_u32_ne();
    let id = header.get_u64_ne();
    Some(match opcode {
        FORGET | BATCH_FORGET | INTERRUPT => return None,
        INIT => Reply::new(id, Ok(&init_reply())),
        GETATTR => Reply::new(id, Ok(&attributes(content.len() as u64))),
        OPEN => Reply::new(id, Ok(&[0; 16])),
        READ | WRITE => transfer(content, opcode, id, fields)
            .unwrap_or_else(|| Reply::new(id, Err(Errno::EINVAL))),
        // For fsync, the kernel takes this as success: the volume has no volatile cache.
        _ => Reply::new(id, Err(Errno::ENOSYS)),
    })
}

/// `None` if the request is not within the file.
fn transfer(content: &mut [u8], opcode: u32, id: u64, fields: &[u8]) -> Option<Reply> {
    let (mut fields, data) = fields.split_at_checked(IO_HEADER)?;
    // The file handle.
    fields.advance(8);
    let position = usize::try_from(fields.get_u64_ne()).ok()?;
    let len = fields.get_u32_ne() as usize;
    let stored = content.get_mut(position..)?.get_mut(..len)?;
    let mut reply = if opcode == READ {
        Reply::new(id, Ok(stored))
    } else {
        stored.copy_from_slice(data.get(..len)?);
        Reply::new(id, Ok([(len as u32).to_ne_bytes(), [0; 4]].as_flattened()))
    };
    reply.transferred = Some(len);
    Some(reply)
}

/// `fuse_init_out`.
fn init_reply() -> Vec<u8> {
    let mut body = Vec::new();
    // The version of the protocol, and no read-ahead.
    for value in [7, 31, 0, FEATURES] {
        body.put_u32_ne(value);
    }
    // Requests in flight, and the number that counts as congestion.
    body.put_u16_ne(1024);
    body.put_u16_ne(1024);
    body.put_u32_ne(MAX_WRITE as u32);
    // The granularity of times, and the pages of a request.
    body.put_u32_ne(1);
    body.put_u16_ne((MAX_WRITE / 4096) as u16);
    body.resize(64, 0);
    body
}

/// `fuse_attr_out`.
fn attributes(size: u64) -> Vec<u8> {
    let mut body = Vec::new();
    // Valid for a day; then the inode.
    for value in [86_400, 0, 1, size] {
        body.put_u64_ne(value);
    }
    // Blocks and times.
    body.put_bytes(0, 44);
    // A regular file with one link.
    body.put_u32_ne(0o100_600);
    body.put_u32_ne(1);
    body.resize(104, 0);
    body
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    fn request(opcode: u32, position: usize, len: usize, data: &[u8]) -> Vec<u8> {
        let mut request = vec![0; 4];
        request.put_u32_ne(opcode);
        request.put_u64_ne(77);
        request.resize(REQUEST_HEADER + 8, 0);
        request.put_u64_ne(position as u64);
        request.put_u32_ne(len as u32);
        request.resize(REQUEST_HEADER + IO_HEADER, 0);
        request.extend_from_slice(data);
        request
    }

    #[test]
    fn reads_return_what_was_written_and_both_fail_beyond_the_end() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let mut content = vec![0; 1000];
            let position = random.index(1100);
            let len = random.index(300);
            let data = random.bytes(len);
            let written = handle(&mut content, &request(WRITE, position, len, &data)).unwrap();
            let read = handle(&mut content, &request(READ, position, len, &[])).unwrap();
            let fits = position + len <= 1000;
            for reply in [&written, &read] {
                let mut header = &reply.message[..];
                assert_eq!(header.get_u32_ne() as usize, reply.message.len());
                assert_eq!(header.get_i32_ne() == 0, fits, "seed {seed}");
                assert_eq!(header.get_u64_ne(), 77);
                assert_eq!(reply.transferred, fits.then_some(len));
            }
            let expected = if fits { &data[..] } else { &[] };
            assert_eq!(&read.message[REPLY_HEADER..], expected, "seed {seed}");
        }
    }
}
