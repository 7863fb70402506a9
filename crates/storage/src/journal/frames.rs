//! Finds the frames that count in a journal file, and tells damage from the end of the journal.
//!
//! A frame is on disk before the next one is begun. So a frame that cannot be read is the end, a write that was cut off and
//! that nobody was told of, unless a frame with a later sequence number exists. Then it was acknowledged, and the disk has
//! damaged it. Damage to the very last frame looks like a write that was cut off.

use std::fmt;
use std::io;

use super::format::{
    BLOCKS, Entry, FRAME_HEADER_LEN, HEADER_LEN, Header, MAX_FRAME, NoHeader, SIZE_LEN,
    decode_size, entries_of, peek_frame,
};
use super::ring::{MIN_SIZE, file_size};
use crate::fs::{File, read_up_to};

/// If the next frame is not even begun, so many bytes after its place are searched for later ones. Searching all of the ring
/// would slow each start after a kill.
const SEARCHED: u64 = 8 * MAX_FRAME as u64;

/// What is wrong with a journal file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// It is unknown which frames count, and whether any are missing.
    Header,
    /// The file has lost its end.
    Short,
    /// So many frames are missing between whole ones, the first of them at this position.
    Frames { position: u64, count: u64 },
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Header => f.write_str("its header is damaged"),
            Self::Short => f.write_str("it is damaged: the end of the file is missing"),
            Self::Frames { position, count } => write!(
                f,
                "it is damaged at byte {position}: {count} of its writes cannot be read"
            ),
        }
    }
}

/// What a journal file has besides its entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    /// `None` if it is damaged.
    pub(crate) header: Option<Header>,
    pub(crate) has_frames: bool,
    pub(crate) damage: Option<Damage>,
}

/// Takes an entry, and the position of its batches in the file.
pub(crate) type Visit<'a> = dyn FnMut(&Entry<'_>, u64) + 'a;

/// Visit the entries of all whole frames that count.
pub(crate) fn read(file: &dyn File, visit: &mut Visit<'_>) -> io::Result<Summary> {
    let mut bytes = [0; HEADER_LEN];
    read_up_to(file, &mut bytes, 0)?;
    let mut frames = Frames {
        file,
        len: file.len()?,
        visit,
        buffer: Vec::new(),
        summary: Summary::default(),
    };
    match Header::decode(&bytes) {
        Ok(header) => frames.follow(header)?,
        Err(NoHeader::Damaged) => frames.read_all()?,
        Err(NoHeader::Version(version)) => {
            let what = format!(
                "a later release has written this journal (version {version}): start that release once, and stop it cleanly"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
    }
    Ok(frames.summary)
}

struct Frames<'a, 'b> {
    file: &'a dyn File,
    len: u64,
    visit: &'a mut Visit<'b>,
    buffer: Vec<u8>,
    summary: Summary,
}

impl Frames<'_, '_> {
    /// Read the frames from the oldest one that is needed on.
    fn follow(&mut self, header: Header) -> io::Result<()> {
        self.summary.header = Some(header);
        let first = header.block as u64;
        let (mut at, mut sequence) = (header.position, header.sequence);
        loop {
            if !self.read_frame(at, Some(sequence))? {
                if !self.read_frame(first, Some(sequence))? {
                    break;
                }
                at = first;
            }
            at += self.buffer.len().next_multiple_of(header.block) as u64;
            sequence = sequence.wrapping_add(1);
        }
        if at > self.len || self.is_short()? {
            self.summary.damage = Some(Damage::Short);
            return Ok(());
        }
        self.read_after_gap(first, at, sequence)
    }

    /// Whether the file is shorter than it says, or than any journal can be. That of an earlier release does not say.
    fn is_short(&self) -> io::Result<bool> {
        let mut bytes = [0; SIZE_LEN];
        read_up_to(self.file, &mut bytes, HEADER_LEN as u64)?;
        let least = decode_size(&bytes).unwrap_or(MIN_SIZE);
        Ok(self.len < least || self.len != file_size(self.len))
    }

    /// Read the frames after the one with this sequence number, which should be at position `at` and is not. The ring begins
    /// at position `first`.
    fn read_after_gap(&mut self, first: u64, at: u64, sequence: u64) -> io::Result<()> {
        let near = (at + SEARCHED).min(self.len);
        let wrapped = (first + SEARCHED - (near - at)).min(at);
        let mut later = self.later_frames(at, near, sequence)?;
        later.extend(self.later_frames(first, wrapped, sequence)?);
        if later.is_empty() {
            return Ok(());
        }
        later.extend(self.later_frames(near, self.len, sequence)?);
        later.extend(self.later_frames(wrapped, at, sequence)?);
        let (mut whole, mut last) = (0, 0);
        for (position, distance) in later {
            if self.read_frame(position, None)? {
                whole += 1;
            }
            // Even a frame that was cut off shows that those before it were complete.
            last = last.max(distance);
        }
        if last > 0 {
            let count = (last + 1).saturating_sub(whole).max(1);
            self.summary.damage = Some(Damage::Frames {
                position: at,
                count,
            });
        }
        Ok(())
    }

    /// The frames that begin between two positions and have this sequence number or a later one, each with its position and
    /// the difference. The numbers of earlier starts are far away, because each start begins at a random one.
    fn later_frames(&mut self, from: u64, to: u64, sequence: u64) -> io::Result<Vec<(u64, u64)>> {
        let (mut found, most) = (Vec::new(), self.len / BLOCKS[0] as u64);
        for at in (from..to).step_by(MAX_FRAME) {
            self.buffer.resize(MAX_FRAME.min((to - at) as usize), 0);
            let read = read_up_to(self.file, &mut self.buffer, at)?;
            for (index, block) in self.buffer[..read].chunks(BLOCKS[0]).enumerate() {
                let frame = block.first_chunk().and_then(peek_frame);
                let distance = frame.map(|(_, found)| found.wrapping_sub(sequence));
                if let Some(distance) = distance.filter(|distance| *distance <= most) {
                    found.push((at + (index * BLOCKS[0]) as u64, distance));
                }
            }
        }
        Ok(found)
    }

    /// Read all frames in the file. Those that are no longer needed do no harm.
    fn read_all(&mut self) -> io::Result<()> {
        self.summary.damage = Some(Damage::Header);
        for at in (0..self.len).step_by(BLOCKS[0]) {
            self.read_frame(at, None)?;
        }
        Ok(())
    }

    /// Read the frame at position `at` into the buffer, and visit its entries. False if there is no whole one with this
    /// sequence number.
    fn read_frame(&mut self, at: u64, sequence: Option<u64>) -> io::Result<bool> {
        let mut head = [0; FRAME_HEADER_LEN];
        if at < self.len {
            read_up_to(self.file, &mut head, at)?;
        }
        let is_next = |(_, found): &(usize, u64)| sequence.is_none_or(|next| next == *found);
        let Some((len, _)) = peek_frame(&head).filter(is_next) else {
            return Ok(false);
        };
        self.buffer.resize(len, 0);
        let read = read_up_to(self.file, &mut self.buffer, at)?;
        let Some(mut entries) = entries_of(&self.buffer[..read]) else {
            return Ok(false);
        };
        while let Some(entry) = Entry::decode(&mut entries) {
            let end = at + (read - entries.len()) as u64;
            (self.visit)(&entry, end - u64::from(entry.len));
        }
        self.summary.has_frames = true;
        Ok(true)
    }
}
