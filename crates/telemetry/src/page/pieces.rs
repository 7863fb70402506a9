//! The text of a finished page, piece by piece. With thousands of partitions it is many times as large as the page.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use metrics_exporter_prometheus::formatting::{write_help_line, write_type_line};

use super::series::SeriesTable;
use crate::catalogue::{CATALOGUE, Kind};

/// A piece ends with the line that makes it this long.
const PIECE_BYTES: usize = 60 << 10;

/// The series of a metric under one of its names.
struct Family {
    /// Position of the metric in the catalogue.
    metric: usize,
    name: &'static str,
    /// The lines with help and type.
    head: String,
}

/// An iterator over the pieces, and the body of a response.
pub struct Pieces {
    /// The text of the registry, until it is taken.
    first: Option<String>,
    table: SeriesTable,
    /// Those that are not complete yet, the next one last.
    families: Vec<Family>,
    /// Number of series of the next family that are written.
    written: usize,
    bytes_left: usize,
}

impl Pieces {
    pub fn new(first: String, table: SeriesTable) -> Self {
        let (mut families, mut bytes_left) = (Vec::new(), first.len());
        for (index, metric) in CATALOGUE.iter().enumerate() {
            let (suffix, kind) = match metric.kind {
                Kind::Summary => ("_sum", Kind::Counter),
                kind => ("", kind),
            };
            for name in metric.names().filter(|_| table.count(index) > 0) {
                let (mut head, family) = (String::new(), format!("{name}{suffix}"));
                write_help_line(&mut head, &family, None, None, metric.help);
                write_type_line(&mut head, &family, None, None, kind.name());
                bytes_left += head.len() + table.bytes(index, name) + 1;
                families.push(Family {
                    metric: index,
                    name,
                    head,
                });
            }
        }
        families.reverse();
        Self {
            first: Some(first).filter(|first| !first.is_empty()),
            table,
            families,
            written: 0,
            bytes_left,
        }
    }

    fn next_of_table(&mut self) -> Option<String> {
        self.families.last()?;
        let mut piece = String::with_capacity(self.bytes_left.min(PIECE_BYTES + 4096));
        while piece.len() < PIECE_BYTES
            && let Some(family) = self.families.last()
        {
            if self.written == 0 {
                piece.push_str(&family.head);
            }
            (self.table).write(family.metric, self.written, family.name, &mut piece);
            self.written += 1;
            if self.written == self.table.count(family.metric) {
                piece.push('\n');
                self.families.pop();
                self.written = 0;
            }
        }
        Some(piece)
    }
}

impl Iterator for Pieces {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        let piece = self.first.take().or_else(|| self.next_of_table())?;
        self.bytes_left -= piece.len();
        Some(piece)
    }
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let piece = self.get_mut().next();
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left as u64)
    }
}
