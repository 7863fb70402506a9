//! How records are printed: the value on a line, with the key before it, as JSON, or after a template like kcat's.

use std::io;
use std::io::Write;

use ottla_client::schema_decoder::{Decoded, Side};
use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use ottla_protocol::record::Record;

use super::super::escapes::unescape;
use super::super::printable::printable_bytes;
use super::super::record_json;

/// The output format of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// `{"topic":...}`
    Json,
    /// Parts one after the other.
    Template(Vec<Part>),
}

/// A part of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// These bytes.
    Text(Vec<u8>),
    /// `%k`
    Key,
    /// `%s`
    Value,
    /// `%K`: -1 for null.
    KeySize,
    /// `%S`: -1 for null.
    ValueSize,
    /// `%h`: `name=value,name=value`
    Headers,
    /// `%T`: milliseconds since 1970.
    Timestamp,
    /// `%t`
    Topic,
    /// `%p`
    Partition,
    /// `%o`
    Offset,
}

impl Format {
    /// The template of `--format`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.eq_ignore_ascii_case("json") {
            return Err("this is a template such as '%k %s\\n'; for JSON, use --json".to_owned());
        }
        let mut parts = Vec::new();
        let mut pieces = text.split('%');
        parts.push(Part::Text(unescape(pieces.next().unwrap_or_default())?));
        while let Some(piece) = pieces.next() {
            let mut characters = piece.chars();
            let part = match characters.next() {
                Some('k') => Part::Key,
                Some('s') => Part::Value,
                Some('K') => Part::KeySize,
                Some('S') => Part::ValueSize,
                Some('h') => Part::Headers,
                Some('T') => Part::Timestamp,
                Some('t') => Part::Topic,
                Some('p') => Part::Partition,
                Some('o') => Part::Offset,
                // `%%` leaves an empty piece and the text after it.
                None if pieces.clone().next().is_some() => {
                    let after = pieces.next().unwrap_or_default();
                    parts.push(Part::Text(b"%".to_vec()));
                    parts.push(Part::Text(unescape(after)?));
                    continue;
                }
                _ => {
                    return Err(
                        "after % comes one of s (value), k (key), h (headers), T (timestamp), t (topic), p (partition), \
                         o (offset), S and K (sizes of value and key) and %"
                            .to_owned(),
                    );
                }
            };
            parts.push(part);
            parts.push(Part::Text(unescape(characters.as_str())?));
        }
        parts.retain(|part| *part != Part::Text(Vec::new()));
        Ok(Self::Template(parts))
    }
}

/// Where records go, and how they look there.
pub(super) struct Printer<W> {
    pub(super) out: W,
    pub(super) format: Format,
    /// The text for a null key or value.
    pub(super) null: Vec<u8>,
    /// Whether escape sequences in records must not reach `out`.
    pub(super) to_terminal: bool,
}

impl<W: Write> Printer<W> {
    pub(super) fn print(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        timestamp: Timestamp,
        record: &Record<'_>,
        decoded: &Decoded,
    ) -> io::Result<()> {
        let Self {
            out,
            format,
            null,
            to_terminal,
        } = self;
        let Format::Template(parts) = format else {
            if !*to_terminal {
                return record_json::write(out, partition, offset, timestamp, record, decoded);
            }
            let mut line = Vec::new();
            record_json::write(&mut line, partition, offset, timestamp, record, decoded)?;
            // JSON escapes what ASCII has of control characters, and printable_bytes the others.
            return out.write_all(printable_bytes(&line).as_bytes());
        };
        let bytes = |out: &mut W, bytes: Option<&[u8]>| match bytes {
            None => out.write_all(null),
            Some(bytes) if *to_terminal => out.write_all(printable_bytes(bytes).as_bytes()),
            Some(bytes) => out.write_all(bytes),
        };
        let side = |out: &mut W, side: Side| {
            if let (Some(encoded), None, true) =
                (decoded.get(side), decoded.json(side), *to_terminal)
            {
                write!(out, "<schema {}> ", encoded.id)?;
            }
            bytes(out, decoded.json(side).or(side.bytes_in(record)))
        };
        let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
        for part in parts {
            match part {
                Part::Text(text) => out.write_all(text)?,
                Part::Key => side(out, Side::Key)?,
                Part::Value => side(out, Side::Value)?,
                Part::KeySize => write!(out, "{}", size(record.key))?,
                Part::ValueSize => write!(out, "{}", size(record.value))?,
                Part::Headers => {
                    for (index, (key, value)) in record.headers.enumerate() {
                        if index > 0 {
                            out.write_all(b",")?;
                        }
                        bytes(out, Some(key))?;
                        out.write_all(b"=")?;
                        bytes(out, value)?;
                    }
                }
                Part::Timestamp => write!(out, "{timestamp}")?,
                Part::Topic => out.write_all(partition.topic.as_bytes())?,
                Part::Partition => write!(out, "{}", partition.partition)?,
                Part::Offset => write!(out, "{offset}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::PartitionIndex;
    use ottla_protocol::record::BatchBuilder;

    use super::*;

    fn printed(format: &str, to_terminal: bool) -> String {
        let partition = TopicPartition {
            topic: "t".to_owned(),
            partition: PartitionIndex(3),
        };
        let mut builder = BatchBuilder::new();
        let headers: &[(&[u8], Option<&[u8]>)] = &[(b"a", Some(b"1")), (b"b", None)];
        builder.append_with_headers(Timestamp(5), None, Some(b"v\x1b[2J"), headers);
        let batch = builder.build().unwrap();
        let mut records = batch.records(1000).unwrap();
        let record = records.next().unwrap().unwrap();
        let mut printer = Printer {
            out: Vec::new(),
            format: Format::parse(format).unwrap(),
            null: b"NULL".to_vec(),
            to_terminal,
        };
        printer
            .print(
                &partition,
                Offset(9),
                Timestamp(5),
                &record,
                &Decoded::default(),
            )
            .unwrap();
        String::from_utf8(printer.out).unwrap()
    }

    #[test]
    fn templates_have_the_letters_of_kcat() {
        assert_eq!(
            printed(r"%t/%p@%o %T\t%k:%s (%K,%S) %h %%%%s\n", false),
            "t/3@9 5\tNULL:v\u{1b}[2J (-1,5) a=1,b=NULL %%s\n"
        );
        assert_eq!(printed("100%%", false), "100%");
        for bad in ["%", "%x", "a%", r"\q", "%%%", "json"] {
            assert!(Format::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_terminal_gets_no_escape_sequences_from_records() {
        assert_eq!(printed(r"%s\x1b", true), "v\\x1b[2J\u{1b}");
    }
}
