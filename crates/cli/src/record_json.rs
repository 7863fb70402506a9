//! A record as a JSON object on one line. `ottla consume --json` writes them and `ottla produce --json` reads them, so that a
//! record with its partition, key, headers and time goes from one cluster to another unchanged.
//!
//! ```json
//! {"topic":"t","partition":0,"offset":7,"timestamp":1767225600000,"key":"k","value":"v","headers":[{"key":"h","value":"x"}]}
//! ```
//!
//! A key or value that is no UTF-8 is in `keyBase64` or `valueBase64` instead; null is null. One that was decoded with
//! its schema is plain JSON, and `keySchemaId` or `valueSchemaId` comes before it. So does `keyMessage` or
//! `valueMessage`, for a Protobuf message that is not the first of its schema.
//!
//! Records are also read as `kcat -J` writes them, with `payload`, `ts` and a flat list of headers, and as people write
//! them: in an array, with any JSON as key or value, and with a map of headers.

use std::io;
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_client::place::date;
use ottla_client::schema_decoder::{Decoded, Side};
use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use ottla_protocol::record::Record;
use ottla_schema::wire::SchemaId;

use super::json::{Fault, Reader};

/// Writes a record and a line feed.
pub(super) fn write(
    out: &mut impl Write,
    partition: &TopicPartition,
    offset: Offset,
    timestamp: Timestamp,
    record: &Record<'_>,
    decoded: &Decoded,
) -> io::Result<()> {
    let TopicPartition { topic, partition } = partition;
    out.write_all(b"{\"topic\":")?;
    text(out, topic)?;
    write!(
        out,
        ",\"partition\":{partition},\"offset\":{offset},\"timestamp\":{timestamp}"
    )?;
    for side in Side::BOTH {
        let name = side.name();
        out.write_all(b",")?;
        match decoded.get(side).map(|it| it.id).zip(decoded.json(side)) {
            None => field(out, name, side.bytes_in(record))?,
            Some((id, json)) => {
                let quote = if matches!(id, SchemaId::Guid(_)) {
                    "\""
                } else {
                    ""
                };
                write!(out, "\"{name}SchemaId\":{quote}{id}{quote},")?;
                if let Some(message) = decoded.message(side) {
                    field(out, &format!("{name}Message"), Some(message.as_bytes()))?;
                    out.write_all(b",")?;
                }
                member(out, name)?;
                out.write_all(json)?;
            }
        }
    }
    if !record.headers.is_empty() {
        out.write_all(b",\"headers\":[")?;
        for (index, (key, value)) in record.headers.enumerate() {
            out.write_all(if index == 0 { b"{" } else { b",{" })?;
            field(out, "key", Some(key))?;
            out.write_all(b",")?;
            field(out, "value", value)?;
            out.write_all(b"}")?;
        }
        out.write_all(b"]")?;
    }
    out.write_all(b"}\n")
}

fn text(out: &mut impl Write, text: &str) -> io::Result<()> {
    serde_json::to_writer(out, text).map_err(io::Error::from)
}

/// `write!` would take several times as long.
fn member(out: &mut impl Write, name: &str) -> io::Result<()> {
    out.write_all(b"\"")?;
    out.write_all(name.as_bytes())?;
    out.write_all(b"\":")
}

fn field(out: &mut impl Write, name: &str, bytes: Option<&[u8]>) -> io::Result<()> {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => {
            member(out, name)?;
            out.write_all(b"null")
        }
        Some((_, Ok(valid))) => {
            member(out, name)?;
            text(out, valid)
        }
        Some((bytes, Err(_))) => write!(out, "\"{name}Base64\":\"{}\"", STANDARD.encode(bytes)),
    }
}

/// A record that was read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ParsedRecord {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<Header>,
    pub(super) timestamp: Option<Timestamp>,
    pub(super) partition: Option<i32>,
    /// The topic that it was read from.
    pub(super) topic: Option<Vec<u8>>,
    /// The Protobuf messages of the key and of the value.
    pub(super) messages: [Option<String>; 2],
}

type Header = (Vec<u8>, Option<Vec<u8>>);

/// A key or value; `None` until its field has come.
type Field = Option<Option<Vec<u8>>>;

const EXAMPLE: &str = r#"{"key":"k","value":"v"}"#;
const DECODED: &str = "the record was decoded with a schema. Encode it with --value-schema or --key-schema, or copy it \
                       without --decode and --schema-registry";
const HEADERS: &str =
    r#"headers must be {"k":"v"}, [{"key":"k","value":"v"}], or ["k","v"] as kcat writes them"#;

/// Parses a record, or an array of records. `has_schema` says whether the key and the value are to be encoded, so that
/// a string keeps its quotes.
pub(super) fn parse(document: &[u8], has_schema: [bool; 2]) -> Result<Vec<ParsedRecord>, Fault> {
    let (mut reader, mut records) = (Reader::new(document), Vec::new());
    match reader.peek() {
        Some(b'[') => reader.members(&mut |reader, _| {
            records.push(record(reader, has_schema)?);
            Ok(())
        })?,
        _ => records.push(record(&mut reader, has_schema)?),
    }
    Ok(records)
}

fn record(
    reader: &mut Reader<'_>,
    [is_key_json, is_value_json]: [bool; 2],
) -> Result<ParsedRecord, Fault> {
    if reader.peek() != Some(b'{') {
        return Err(reader.fault(format!("a record must be a JSON object such as {EXAMPLE}")));
    }
    let start = reader.position();
    let (mut record, mut key, mut value) = (ParsedRecord::default(), None, None);
    let mut is_of_kcat = false;
    reader.members(&mut |reader, name| match name {
        // The record gets others.
        b"offset" | b"broker" | b"tstype" => reader.skip(),
        b"topic" => bytes(reader).map(|it| record.topic = it),
        b"partition" => partition(reader).map(|index| record.partition = index),
        b"timestamp" | b"ts" => timestamp(reader).map(|time| record.timestamp = time),
        // The last line of an output of `ottla consume`, or of a download from the console, that lacks records.
        b"incomplete" => {
            let reason = bytes(reader)?.unwrap_or_default();
            Err(reader.fault(format!(
                "the input is incomplete: {}",
                String::from_utf8_lossy(&reason)
            )))
        }
        b"headers" => headers(reader, &mut record.headers),
        b"keySchemaId" if is_key_json => reader.skip(),
        b"valueSchemaId" if is_value_json => reader.skip(),
        b"keyMessage" if is_key_json => message(reader).map(|it| record.messages[0] = it),
        b"valueMessage" if is_value_json => message(reader).map(|it| record.messages[1] = it),
        b"keySchemaId" | b"valueSchemaId" | b"keyMessage" | b"valueMessage" => {
            Err(reader.fault(DECODED))
        }
        b"key" if is_key_json && reader.peek() == Some(b'"') => {
            reader.compact().map(|it| key = Some(Some(it)))
        }
        b"value" if is_value_json && reader.peek() == Some(b'"') => {
            reader.compact().map(|it| value = Some(Some(it)))
        }
        b"key" | b"keyBase64" => set(&mut key, reader, name),
        b"value" | b"valueBase64" | b"payload" => {
            is_of_kcat = name == b"payload";
            set(&mut value, reader, name)
        }
        _ => Err(reader.fault(format!(
            "unknown field {}: a record is {EXAMPLE}. Without --json each line is a value",
            String::from_utf8_lossy(name)
        ))),
    })?;
    // kcat writes the bytes of records as they are. Anywhere else they are a sign of another encoding.
    if !is_of_kcat && let Err(error) = str::from_utf8(reader.since(start)) {
        return Err(Fault {
            at: start + error.valid_up_to(),
            reason: "it is not UTF-8: convert the input, or put other bytes into valueBase64"
                .to_owned(),
        });
    }
    let missing = "it has no value; null is one, which deletes the key in a compacted topic";
    record.value = value.ok_or_else(|| reader.fault(missing))?;
    record.key = key.flatten();
    Ok(record)
}

/// The bytes that a value stands for: those of a string, or else its JSON.
fn bytes(reader: &mut Reader<'_>) -> Result<Option<Vec<u8>>, Fault> {
    match reader.peek() {
        Some(b'"') => reader.string().map(Some),
        Some(b'n') => reader.skip().map(|()| None),
        _ => reader.compact().map(Some),
    }
}

/// Read the field `name`, which is one way to write a key or a value.
fn set(field: &mut Field, reader: &mut Reader<'_>, name: &[u8]) -> Result<(), Fault> {
    let name = String::from_utf8_lossy(name);
    if field.is_some() {
        let what = if name.starts_with("key") {
            "key"
        } else {
            "value"
        };
        return Err(reader.fault(format!("{name} gives it a second {what}")));
    }
    *field = Some(if name.ends_with("Base64") {
        let text = (reader.peek() == Some(b'"')).then(|| reader.string());
        let decoded = text
            .transpose()?
            .and_then(|text| STANDARD.decode(text).ok());
        Some(decoded.ok_or_else(|| reader.fault(format!("{name} is not valid base64")))?)
    } else {
        bytes(reader)?
    });
    Ok(())
}

fn message(reader: &mut Reader<'_>) -> Result<Option<String>, Fault> {
    Ok(bytes(reader)?.map(|it| String::from_utf8_lossy(&it).into_owned()))
}

fn timestamp(reader: &mut Reader<'_>) -> Result<Option<Timestamp>, Fault> {
    let Some(text) = bytes(reader)? else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(&text);
    let time = text.parse().ok().map(Timestamp).or_else(|| date(&text));
    match time.filter(|time| time.0 >= -1) {
        None => Err(reader.fault(
            "timestamp must be a number of milliseconds, or a time such as 2026-01-31T12:30:00Z",
        )),
        time => Ok(time),
    }
}

/// As in Kafka's clients, null and -1 leave the choice to the producer.
fn partition(reader: &mut Reader<'_>) -> Result<Option<i32>, Fault> {
    let Some(text) = bytes(reader)? else {
        return Ok(None);
    };
    match String::from_utf8_lossy(&text).parse() {
        Ok(-1) => Ok(None),
        Ok(index @ 0..) => Ok(Some(index)),
        _ => Err(reader.fault("partition must be a number from 0")),
    }
}

fn headers(reader: &mut Reader<'_>, all: &mut Vec<Header>) -> Result<(), Fault> {
    match reader.peek() {
        Some(b'n') => reader.skip(),
        Some(b'{') => reader.members(&mut |reader, key| {
            all.push((key.to_vec(), bytes(reader)?));
            Ok(())
        }),
        Some(b'[') => {
            // In kcat's list, the key whose value comes next.
            let mut key = None;
            reader.members(&mut |reader, _| {
                match (key.take(), reader.peek()) {
                    (Some(key), _) => all.push((key, bytes(reader)?)),
                    (None, Some(b'"')) => key = Some(reader.string()?),
                    (None, Some(b'{')) => all.push(header(reader)?),
                    (None, _) => return Err(reader.fault(HEADERS)),
                }
                Ok(())
            })?;
            key.map_or(Ok(()), |_| Err(reader.fault(HEADERS)))
        }
        _ => Err(reader.fault(HEADERS)),
    }
}

fn header(reader: &mut Reader<'_>) -> Result<Header, Fault> {
    let (mut key, mut value) = (None, None);
    reader.members(&mut |reader, name| match name {
        b"key" | b"keyBase64" => set(&mut key, reader, name),
        b"value" | b"valueBase64" => set(&mut value, reader, name),
        _ => Err(reader.fault(format!(
            "unknown field {} in headers",
            String::from_utf8_lossy(name)
        ))),
    })?;
    let key = key
        .flatten()
        .ok_or_else(|| reader.fault("a header has no key"))?;
    Ok((key, value.flatten()))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::PartitionIndex;
    use ottla_protocol::record::BatchBuilder;

    use super::*;

    fn parse(document: &[u8]) -> Result<Vec<ParsedRecord>, Fault> {
        super::parse(document, [false; 2])
    }

    #[test]
    fn records_come_back_as_they_were() {
        let partition = TopicPartition {
            topic: "t".to_owned(),
            partition: PartitionIndex(3),
        };
        let headers: &[(&[u8], Option<&[u8]>)] =
            &[(b"h", Some(b"\xff")), (b"h", None), (b"", Some(b"\"\n"))];
        for (key, value) in [
            (None, Some(&b""[..])),
            (Some(&b"\x00\x1b\"\\\n"[..]), None),
            (Some(b"\xc3\x28"), Some("ü✓\u{7f}".as_bytes())),
        ] {
            let mut builder = BatchBuilder::new();
            builder.append_with_headers(Timestamp(5), key, value, headers);
            let batch = builder.build().unwrap();
            let mut records = batch.records(1000).unwrap();
            let mut line = Vec::new();
            let record = records.next().unwrap().unwrap();
            write(
                &mut line,
                &partition,
                Offset(9),
                Timestamp(5),
                &record,
                &Decoded::default(),
            )
            .unwrap();
            assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
            let parsed = parse(&line).unwrap().remove(0);
            assert_eq!(
                (parsed.key.as_deref(), parsed.value.as_deref()),
                (key, value)
            );
            assert_eq!(
                (parsed.timestamp, parsed.partition),
                (Some(Timestamp(5)), Some(3))
            );
            let parsed = parsed.headers.iter();
            let parsed: Vec<_> = parsed
                .map(|(key, value)| (key.as_slice(), value.as_deref()))
                .collect();
            assert_eq!(parsed, headers);
        }
    }

    #[test]
    fn records_are_read_as_kcat_and_people_write_them() {
        let some = |bytes: &[u8]| Some(bytes.to_vec());
        let record = |value: &[u8]| ParsedRecord {
            key: some(b"7"),
            value: some(value),
            headers: vec![(b"z".to_vec(), some(b"1")), (b"a".to_vec(), None)],
            timestamp: Some(Timestamp(5)),
            ..ParsedRecord::default()
        };
        let of_kcat = b"{\"topic\":\"j\",\"partition\":0,\"offset\":2,\"tstype\":\"create\",\"ts\":5,\"broker\":1,\
            \"headers\":[\"z\",\"1\",\"a\",null],\"key\":\"7\",\"payload\":\"\xff\\u0000\"}";
        let expected = ParsedRecord {
            partition: Some(0),
            topic: some(b"j"),
            ..record(b"\xff\0")
        };
        assert_eq!(parse(of_kcat), Ok(vec![expected]));
        let typed = r#"[
            {"key": 7, "value": {"z": 1.50, "a": [true]}, "headers": {"z": 1, "a": null}, "timestamp": 5},
            {"key": "7", "partition": -1, "value": "ä", "headers": [{"key": "z", "value": "1"}, {"key": "a"}],
             "timestamp": "1970-01-01T00:00:00.005Z"}
        ]"#;
        let expected = vec![record(br#"{"z":1.50,"a":[true]}"#), record("ä".as_bytes())];
        assert_eq!(parse(typed.as_bytes()), Ok(expected));
        assert_eq!(parse(b"[ ]"), Ok(Vec::new()));
    }

    #[test]
    fn errors_name_the_field() {
        for (line, words) in [
            (r#"{"value":"#, "ends within"),
            ("hello", "must be a JSON object"),
            ("[1]", "must be a JSON object"),
            ("{}", "no value"),
            (r#"{"key":"k"}"#, "no value"),
            (r#"{"value":{"a":1,}}"#, "not valid JSON"),
            ("{'value':1}", "double quotes"),
            (r#"{"value":"a","valueBase64":""}"#, "second value"),
            (r#"{"value":"a","payload":"b"}"#, "second value"),
            (r#"{"valueBase64":"?"}"#, "not valid base64"),
            (r#"{"vaule":"a"}"#, "unknown field vaule"),
            (r#"{"value":"a","timestamp":"now"}"#, "timestamp"),
            (r#"{"value":"a","partition":1.5}"#, "partition must"),
            (r#"{"value":"a","headers":["a"]}"#, "headers must be"),
            (r#"{"value":"a","headers":[{"value":"b"}]}"#, "no key"),
        ] {
            let error = parse(line.as_bytes()).unwrap_err().reason;
            assert!(error.contains(words), "{line}: {error}");
        }
        let latin1 = parse(b"{\"value\":\"\xe4\"}").unwrap_err();
        assert!(latin1.at == 10 && latin1.reason.contains("not UTF-8"));
    }
}
