//! The records of a batch as lines. Keys and values are printed as text, or decoded in internal topics.

use ottla_coordinator::group::records::{DecodeError, GroupRecord};
use ottla_coordinator::record::CoordinatorRecord;
use ottla_coordinator::share::records::ShareRecord;
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::record::control::ControlRecord;
use ottla_metadata::record::json::{control_to_json, to_json};
use ottla_protocol::record::legacy_record::MAGIC_V0;
use ottla_protocol::record::record::Record;
use ottla_protocol::record::{
    BatchHeader, ControlType, EndTxnMarker, LegacyBatch, RecordError, RecordReader,
};
use serde_json::{Value, json};

use super::line::Line;

/// Maximum decompressed size of a batch, bytes.
const MAX_CONTENT: usize = 1 << 30;

/// The kind of records in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Application data.
    Plain,
    /// Records of `__consumer_offsets`.
    Groups,
    /// Records of the metadata log.
    Metadata,
    /// Records of `__share_group_state`.
    ShareGroups,
    /// Records of `__remote_log_metadata`.
    RemoteSegments,
}

/// One line per record; stops after the first error. For a message of format v0 or v1, `body` is all of it.
pub(super) fn lines(header: &BatchHeader, body: &[u8], content: Content) -> Vec<Line> {
    let mut lines = Vec::new();
    let error = |error: &dyn std::fmt::Display| Line::default().with("error", error.to_string());
    if header.is_legacy() {
        return legacy_lines(body, content).unwrap_or_else(|cause| vec![error(&cause)]);
    }
    let mut records = match RecordReader::new(header, body, MAX_CONTENT) {
        Ok(records) => records,
        Err(cause) => return vec![error(&cause)],
    };
    loop {
        match records.next() {
            Ok(Some(record)) => lines.push(line(header, &record, content)),
            Ok(None) => return lines,
            Err(cause) => {
                lines.push(error(&cause));
                return lines;
            }
        }
    }
}

fn legacy_lines(bytes: &[u8], content: Content) -> Result<Vec<Line>, RecordError> {
    let message = LegacyBatch::parse(bytes)?;
    let converted = message.up_convert()?;
    let mut records = converted.records(MAX_CONTENT)?;
    let mut lines = Vec::new();
    for old in message.records() {
        let line = Line::default()
            .with("offset", old.offset.0)
            .with(timestamp_type(message.header()), old.timestamp.0)
            .with("keySize", size(old.key))
            .with("valueSize", size(old.value))
            .with("isValid", old.is_valid())
            .with("crc", old.crc());
        let record = records.next()?;
        lines.extend(record.map(|record| with_content(line, &record, content)));
    }
    Ok(lines)
}

fn size(bytes: Option<&[u8]>) -> i64 {
    bytes.map_or(-1, |bytes| bytes.len() as i64)
}

fn line(header: &BatchHeader, record: &Record<'_>, content: Content) -> Line {
    let offset = header.base_offset().plus(record.offset_delta.into());
    let keys = record.headers.map(|(key, _)| lossy(key)).collect();
    let line = Line::default()
        .with("offset", offset.0)
        .with(timestamp_type(header), header.timestamp_of(record).0)
        .with("keySize", size(record.key))
        .with("valueSize", size(record.value))
        .with("sequence", sequence(header, record))
        .with_list("headerKeys", keys);
    match header.is_control() {
        true => control(line, record),
        false => with_content(line, record, content),
    }
}

fn with_content(line: Line, record: &Record<'_>, content: Content) -> Line {
    match content {
        Content::Plain => plain(line, record),
        Content::Groups => coordinator::<GroupRecord>(line, record),
        Content::Metadata => metadata(line, record),
        Content::ShareGroups => coordinator::<ShareRecord>(line, record),
        Content::RemoteSegments => remote_segment(line, record),
    }
}

fn remote_segment(line: Line, record: &Record<'_>) -> Line {
    match record
        .value
        .map(ottla_tiering::record::MetadataRecord::decode)
    {
        Some(Ok(Some(decoded))) => line.with("payload", decoded.to_json()),
        Some(Err(error)) => line.with("error", error.to_string()),
        _ => plain(line, record),
    }
}

/// `CreateTime` or `LogAppendTime`; `NoTimestampType` for format v0.
pub(super) fn timestamp_type(header: &BatchHeader) -> &'static str {
    match header.is_log_append_time() {
        _ if header.magic() == MAGIC_V0 => "NoTimestampType",
        true => "LogAppendTime",
        false => "CreateTime",
    }
}

fn sequence(header: &BatchHeader, record: &Record<'_>) -> i32 {
    let base = header.base_sequence();
    if base.0 < 0 {
        -1
    } else {
        base.plus(record.offset_delta).0
    }
}

fn plain(mut line: Line, record: &Record<'_>) -> Line {
    if let Some(key) = record.key {
        line = line.with("key", lossy(key));
    }
    match record.value {
        Some(value) => line.with("payload", lossy(value)),
        None => line,
    }
}

fn control(line: Line, record: &Record<'_>) -> Line {
    if let Some(marker) = EndTxnMarker::parse(record) {
        let outcome = if marker.committed { "COMMIT" } else { "ABORT" };
        return line
            .with("endTxnMarker", outcome)
            .with("coordinatorEpoch", marker.coordinator_epoch);
    }
    let kind = record.key.and_then(ControlType::parse_key);
    let decoded = kind
        .zip(record.value)
        .and_then(|(kind, value)| ControlRecord::decode(kind, value).ok().flatten());
    match decoded {
        Some(record) => line.with("control", control_to_json(&record)),
        None => line.with("control", "unknown"),
    }
}

fn metadata(line: Line, record: &Record<'_>) -> Line {
    match MetadataRecord::decode(record.value.unwrap_or_default()) {
        Ok((record, version)) => line.with("payload", to_json(&record, version)),
        Err(error) => line.with("error", error.to_string()),
    }
}

/// A record that can be shown as JSON, the value in the version that it was written in.
trait ToJson: CoordinatorRecord {
    fn to_json(&self, version: i16) -> (Value, Option<Value>);
}

impl ToJson for GroupRecord {
    fn to_json(&self, version: i16) -> (Value, Option<Value>) {
        self.to_json(version)
    }
}

impl ToJson for ShareRecord {
    fn to_json(&self, _: i16) -> (Value, Option<Value>) {
        self.to_json()
    }
}

fn coordinator<R: ToJson>(line: Line, record: &Record<'_>) -> Line {
    let key = record.key.unwrap_or_default();
    let version = |bytes: &[u8]| bytes.first_chunk().map(|bytes| i16::from_be_bytes(*bytes));
    let kind = version(key).unwrap_or(-1).to_string();
    let decoded = match R::decode(key, record.value) {
        Ok(decoded) => decoded,
        Err(DecodeError::UnknownType { .. }) => return line.with("key", json!({ "type": kind })),
        Err(error) => return line.with("error", error.to_string()),
    };
    let version = record.value.and_then(version).unwrap_or(0);
    let (key, value) = decoded.to_json(version);
    let line = line.with("key", json!({ "type": kind, "data": key }));
    match value {
        None => line.with("payload", "<DELETE>"),
        Some(value) => line.with(
            "payload",
            json!({ "version": version.to_string(), "data": value }),
        ),
    }
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
