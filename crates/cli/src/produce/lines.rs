//! Splits standard input into records. No I/O: the input comes in pieces of any size.

/// Where a record ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Delimiter {
    /// At the end of a line of text, LF or CRLF. A byte-order mark is no part of the first line.
    Line,
    /// At these bytes; all others belong to records.
    Bytes(Vec<u8>),
    /// At the end of the input.
    End,
}

/// Collects pieces of input until a record is complete.
#[derive(Debug)]
pub(super) struct Splitter {
    delimiter: Delimiter,
    /// A record whose end has not come yet.
    partial: Vec<u8>,
    is_start: bool,
}

impl Splitter {
    pub(super) fn new(delimiter: Delimiter) -> Self {
        Self {
            delimiter,
            partial: Vec::new(),
            is_start: true,
        }
    }

    /// Size of the incomplete record, bytes.
    pub(super) fn pending(&self) -> usize {
        self.partial.len()
    }

    /// Pass the records that `piece` completes to `each`.
    pub(super) fn push<E>(
        &mut self,
        mut piece: &[u8],
        mut each: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let last = match &self.delimiter {
            Delimiter::Line => b'\n',
            Delimiter::Bytes(bytes) => bytes.last().copied().unwrap_or(b'\n'),
            Delimiter::End => {
                self.partial.extend_from_slice(piece);
                return Ok(());
            }
        };
        while let Some(len) = up_to(piece, last) {
            let (head, rest) = piece.split_at(len);
            piece = rest;
            let is_whole = self.partial.is_empty();
            if !is_whole {
                self.partial.extend_from_slice(head);
            }
            let line = if is_whole { head } else { &self.partial };
            match self.delimiter.strip(line) {
                Some(record) => {
                    each(self.delimiter.clean(record, self.is_start))?;
                    self.is_start = false;
                    self.partial.clear();
                }
                // Only the last byte of a longer delimiter.
                None if is_whole => self.partial.extend_from_slice(head),
                None => {}
            }
        }
        self.partial.extend_from_slice(piece);
        Ok(())
    }

    /// The record after the last delimiter, if there is one.
    pub(super) fn finish(&mut self) -> Option<Vec<u8>> {
        let rest = std::mem::take(&mut self.partial);
        let rest = self.delimiter.clean(&rest, self.is_start).to_vec();
        (!rest.is_empty()).then_some(rest)
    }
}

impl Delimiter {
    /// `line` without the delimiter at its end.
    fn strip<'a>(&self, line: &'a [u8]) -> Option<&'a [u8]> {
        match self {
            Self::Line => line.strip_suffix(b"\n"),
            Self::Bytes(bytes) => line.strip_suffix(bytes.as_slice()),
            Self::End => None,
        }
    }

    /// A line of text without what editors add.
    fn clean<'a>(&self, record: &'a [u8], is_first: bool) -> &'a [u8] {
        if *self != Self::Line {
            return record;
        }
        let record = match is_first {
            true => ottla_text::strip_bom(record),
            false => record,
        };
        record.strip_suffix(b"\r").unwrap_or(record)
    }
}

/// The number of bytes up to and including the first `byte`.
fn up_to(mut bytes: &[u8], byte: u8) -> Option<usize> {
    use std::io::BufRead;
    let all = bytes;
    // The search of the standard library for a byte is much faster than a loop.
    let len = bytes.skip_until(byte).ok()?;
    (all[..len].last() == Some(&byte)).then_some(len)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn split(delimiter: &Delimiter, pieces: &[&[u8]]) -> Vec<String> {
        let mut splitter = Splitter::new(delimiter.clone());
        let mut records = Vec::new();
        for piece in pieces {
            let pushed: Result<(), ()> = splitter.push(piece, |record| {
                records.push(record.to_vec());
                Ok(())
            });
            pushed.unwrap();
        }
        records.extend(splitter.finish());
        let records = records.into_iter();
        records
            .map(|record| String::from_utf8(record).unwrap())
            .collect()
    }

    #[test]
    fn files_from_any_editor_read_the_same() {
        for text in ["a\n\nb\n", "a\r\n\r\nb\r\n", "\u{feff}a\n\nb", "a\n\nb\r\n"] {
            let records = split(&Delimiter::Line, &[text.as_bytes()]);
            assert_eq!(records, ["a", "", "b"], "{text:?}");
        }
        assert!(split(&Delimiter::Line, &[b""]).is_empty());
    }

    #[test]
    fn other_delimiters_leave_the_bytes_as_they_are() {
        let text = "a\r\nb;;c;d\r".as_bytes();
        let by = |bytes: &[u8]| split(&Delimiter::Bytes(bytes.to_vec()), &[text]);
        assert_eq!(by(b"\n"), ["a\r", "b;;c;d\r"]);
        assert_eq!(by(b";;"), ["a\r\nb", "c;d\r"]);
        assert_eq!(split(&Delimiter::End, &[text]), ["a\r\nb;;c;d\r"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

        #[test]
        fn pieces_make_no_difference(text in "[ab;\r\n]{0,40}", cuts in prop::collection::vec(0..40_usize, 0..6)) {
            let mut cuts: Vec<_> = cuts.into_iter().map(|cut| cut.min(text.len())).collect();
            cuts.sort_unstable();
            let mut pieces = Vec::new();
            let mut start = 0;
            for cut in cuts.into_iter().chain([text.len()]) {
                pieces.push(&text.as_bytes()[start..cut]);
                start = cut;
            }
            for delimiter in [Delimiter::Line, Delimiter::Bytes(b";;".to_vec()), Delimiter::End] {
                prop_assert_eq!(split(&delimiter, &pieces), split(&delimiter, &[text.as_bytes()]));
            }
        }
    }
}
