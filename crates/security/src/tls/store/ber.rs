//! Reads ASN.1 in the basic encoding rules (X.690), as far as PKCS#12 needs them.
//!
//! Unlike certificates, stores need not be DER: Bouncy Castle, NSS and Windows write indefinite lengths, and strings in pieces.

use super::error::KeyStoreError::{self, Damaged};

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const BMP_STRING: u8 = 0x1e;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
/// `[0]`, without [`CONSTRUCTED`].
pub(super) const CONTEXT_0: u8 = 0x80;
/// The bit of a tag that says that the content consists of elements.
const CONSTRUCTED: u8 = 0x20;
/// Deepest nesting. Real files have about ten levels.
const MAX_DEPTH: usize = 32;

/// Elements that follow each other.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

/// A tag with its content.
struct Element<'a> {
    tag: u8,
    content: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The tag of the next element.
    pub(super) fn tag(self) -> Option<u8> {
        self.0.first().copied()
    }

    /// The next element with tag and length.
    pub(super) fn encoded(&mut self) -> Result<&'a [u8], KeyStoreError> {
        let all = self.0;
        self.element(0)?;
        Ok(&all[..all.len() - self.0.len()])
    }

    /// The elements within the next one, which has this tag.
    pub(super) fn enter(&mut self, tag: u8) -> Result<Self, KeyStoreError> {
        self.content(tag | CONSTRUCTED).map(Self)
    }

    /// The bytes of a string with this tag. Its pieces are joined.
    pub(super) fn string(&mut self, tag: u8) -> Result<Vec<u8>, KeyStoreError> {
        let mut bytes = Vec::new();
        self.append_string(tag, &mut bytes, 0)?;
        Ok(bytes)
    }

    /// An integer that is not negative; `u64::MAX` if it is larger.
    pub(super) fn unsigned(&mut self) -> Result<u64, KeyStoreError> {
        match self.content(INTEGER)? {
            bytes @ [..0x80, ..] => Ok(number(bytes, 8)),
            _ => Err(Damaged),
        }
    }

    /// An object identifier, as numbers with dots.
    pub(super) fn identifier(&mut self) -> Result<String, KeyStoreError> {
        let content = self.content(OBJECT_IDENTIFIER)?;
        let arcs = content.split_inclusive(|byte| byte & 0x80 == 0);
        // Those that matter are far shorter, and the others appear in messages.
        let mut arcs = arcs.take(32).map(|arc| number(arc, 7));
        let both = arcs.next().ok_or(Damaged)?;
        let first = (both / 40).min(2);
        let all = [first, both - first * 40].into_iter().chain(arcs);
        Ok(all.map(|arc| arc.to_string()).collect::<Vec<_>>().join("."))
    }

    fn content(&mut self, tag: u8) -> Result<&'a [u8], KeyStoreError> {
        let element = self.element(0)?;
        (element.tag == tag)
            .then_some(element.content)
            .ok_or(Damaged)
    }

    fn append_string(
        &mut self,
        tag: u8,
        to: &mut Vec<u8>,
        depth: usize,
    ) -> Result<(), KeyStoreError> {
        let element = self.element(depth)?;
        if element.tag == tag {
            to.extend_from_slice(element.content);
        } else if element.tag == tag | CONSTRUCTED {
            let mut pieces = Self(element.content);
            while !pieces.is_empty() {
                pieces.append_string(OCTET_STRING, to, depth + 1)?;
            }
        } else {
            return Err(Damaged);
        }
        Ok(())
    }

    fn element(&mut self, depth: usize) -> Result<Element<'a>, KeyStoreError> {
        let &[tag, length] = self.take(2)? else {
            return Err(Damaged);
        };
        let content = match length {
            _ if depth > MAX_DEPTH => return Err(Damaged),
            ..0x80 => self.take(length.into())?,
            // The content ends at two zeros.
            0x80 if tag & CONSTRUCTED != 0 => {
                let all = self.0;
                while !self.0.starts_with(&[0, 0]) {
                    self.element(depth + 1)?;
                }
                let content = &all[..all.len() - self.0.len()];
                self.take(2)?;
                content
            }
            0x80 => return Err(Damaged),
            _ => {
                let length = number(self.take((length & 0x7f).into())?, 8);
                self.take(usize::try_from(length).map_err(|_| Damaged)?)?
            }
        };
        Ok(Element { tag, content })
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], KeyStoreError> {
        self.0.split_off(..count).ok_or(Damaged)
    }
}

/// The number of which each byte has `bits` bits, the highest first; `u64::MAX` if it is larger.
fn number(bytes: &[u8], bits: u32) -> u64 {
    let base = 1 << bits;
    bytes.iter().fold(0, |number: u64, byte| {
        (number.saturating_mul(base)).saturating_add(u64::from(*byte) % base)
    })
}
