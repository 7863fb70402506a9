//! Sends responses over TLS: the parts of a response, stored records included, are read into TLS records, which are
//! encrypted in their place. What the page cache has is read into several of them at once.

use std::cell::Cell;
use std::io;
use std::io::IoSliceMut;

use ottla_node::request::response::Part;
use ottla_storage::fs::File;
use ottla_storage::read::FileRange;

use super::outgoing::Outgoing;
use super::{QUANTUM, Sender, Sent, range_cut_short};
use crate::transport::tls::TlsStream;
use crate::transport::tls::record_writer::{CONTENT_BYTES, RECORD_BYTES};

/// Number of full TLS records that are sent with one system call.
const RECORDS: usize = 8;
/// The same for a connection that has no large buffer.
const FEW_RECORDS: usize = 2;

impl Sender<'_> {
    pub(super) async fn encrypt_bytes(&self, stream: &TlsStream, bytes: &[u8]) -> io::Result<()> {
        let mut unsent = Unsent::new(stream, self.has_large_buffer);
        self.encrypt(&mut unsent, bytes).await?;
        self.flush(unsent).await
    }

    pub(super) async fn encrypt_parts(
        &self,
        stream: &TlsStream,
        parts: &[Part],
    ) -> io::Result<Sent> {
        let mut sent = Sent::default();
        let mut unsent = Unsent::new(stream, self.has_large_buffer);
        let mut outgoing = Outgoing::new(self, parts);
        for part in parts {
            match part {
                Part::Bytes(bytes) => self.encrypt(&mut unsent, bytes).await?,
                Part::File(range) => {
                    let outcome = self.encrypt_file(&mut unsent, range, &mut outgoing).await;
                    outcome.map_err(|error| super::Unreadable::wrap(error, range))?;
                    sent.by_copy += u64::from(range.len);
                }
            }
        }
        self.flush(unsent).await?;
        outgoing.finish();
        Ok(sent)
    }

    async fn encrypt(&self, unsent: &mut Unsent<'_>, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.make_room(unsent).await?;
            let length = bytes.len().min(unsent.room().len());
            unsent.room()[..length].copy_from_slice(&bytes[..length]);
            unsent.content += length;
            bytes = &bytes[length..];
        }
        Ok(())
    }

    async fn encrypt_file(
        &self,
        unsent: &mut Unsent<'_>,
        range: &FileRange,
        outgoing: &mut Outgoing<'_>,
    ) -> io::Result<()> {
        let end = range.position + u64::from(range.len);
        let mut at = range.position;
        while at < end {
            let quantum = (end - at).min(QUANTUM);
            let (from, stop) = (at, at + quantum);
            outgoing.begin(range, from, quantum);
            let mut is_loaded = false;
            while at < stop {
                self.make_room(unsent).await?;
                let read = if is_loaded {
                    unsent.read(&*range.file, at, stop - at)
                } else {
                    unsent.read_cached(&*range.file, at, stop - at)
                };
                at += match read {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        outgoing.load(range, at, stop - at).await?;
                        is_loaded = true;
                        0
                    }
                    Ok(0) => return Err(range_cut_short()),
                    read => read? as u64,
                };
            }
            outgoing.end(range, from, quantum);
        }
        Ok(())
    }

    /// Encrypt the last record if it is full, and send all if there is no room for another one. The last bytes of a response
    /// always stay for the packet that ends it.
    async fn make_room(&self, unsent: &mut Unsent<'_>) -> io::Result<()> {
        if unsent.content < CONTENT_BYTES {
            return Ok(());
        }
        unsent.seal()?;
        if unsent.sealed + RECORD_BYTES > unsent.bytes.len() {
            self.send(&unsent.bytes[..unsent.sealed], true).await?;
            unsent.sealed = 0;
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    /// Send what is left of a response.
    async fn flush(&self, mut unsent: Unsent<'_>) -> io::Result<()> {
        unsent.seal()?;
        self.send(&unsent.bytes[..unsent.sealed], false).await?;
        unsent.stream.all_sent();
        Ok(())
    }
}

thread_local! {
    /// The memory of a response that has been sent, for the next one: it is still in the CPU's cache.
    /// There is one of each size, the small one first.
    static SPARE: [Cell<Option<Box<[u8]>>>; 2] = const { [Cell::new(None), Cell::new(None)] };
}

/// TLS records that are sent together: encrypted ones, and one that is being filled.
struct Unsent<'a> {
    stream: &'a TlsStream,
    /// Position of the content in each record.
    content_at: usize,
    /// Length of a full record.
    full_record: usize,
    bytes: Box<[u8]>,
    /// Length of the encrypted records.
    sealed: usize,
    /// Length of the content of the record behind them.
    content: usize,
}

impl<'a> Unsent<'a> {
    fn new(stream: &'a TlsStream, is_large: bool) -> Self {
        let bytes = SPARE.with(|spare| spare[usize::from(is_large)].take());
        let records = if is_large { RECORDS } else { FEW_RECORDS };
        let (content_at, full_record) = stream.record_layout();
        Self {
            stream,
            content_at,
            full_record,
            bytes: bytes.unwrap_or_else(|| vec![0; records * RECORD_BYTES].into()),
            sealed: 0,
            content: 0,
        }
    }

    /// The place for the rest of the content of the last record.
    fn room(&mut self) -> &mut [u8] {
        let start = self.sealed + self.content_at;
        &mut self.bytes[start + self.content..start + CONTENT_BYTES]
    }

    /// Read at most `length` bytes at position `at` of a file into the last record.
    fn read(&mut self, file: &dyn File, at: u64, length: u64) -> io::Result<usize> {
        let room = self.room();
        let length = room.len().min(length as usize);
        let read = file.read_at(&mut room[..length], at)?;
        self.content += read;
        Ok(read)
    }

    /// The same from the page cache only, and into further records as well.
    fn read_cached(&mut self, file: &dyn File, at: u64, length: u64) -> io::Result<usize> {
        let (mut rooms, mut length) = (Vec::with_capacity(RECORDS), length as usize);
        let (mut free, mut start) = (&mut self.bytes[self.sealed..], self.content);
        while length > 0 && free.len() >= RECORD_BYTES {
            let (record, next) = free.split_at_mut(self.full_record);
            let room = &mut record[self.content_at..][start..CONTENT_BYTES];
            let taken = room.len().min(length);
            rooms.push(IoSliceMut::new(&mut room[..taken]));
            (free, start, length) = (next, 0, length - taken);
        }
        let read = file.read_cached_vectored_at(&mut rooms, at)?;
        let mut left = read;
        loop {
            let taken = left.min(CONTENT_BYTES - self.content);
            self.content += taken;
            left -= taken;
            if left == 0 {
                return Ok(read);
            }
            self.seal()?;
        }
    }

    fn seal(&mut self) -> io::Result<()> {
        if self.content > 0 {
            let record = &mut self.bytes[self.sealed..];
            self.sealed += self.stream.seal(record, self.content)?;
            self.content = 0;
        }
        Ok(())
    }
}

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        let size = usize::from(bytes.len() == RECORDS * RECORD_BYTES);
        // Fails only while the thread ends.
        SPARE.try_with(|spare| spare[size].set(Some(bytes))).ok();
    }
}
