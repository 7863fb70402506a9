//! `ottla produce`: writes each line of standard input to a topic.

use std::cell::Cell;
use std::io::{self, Read, stdin};
use std::time::Duration;

use clap::{Args, ValueEnum};
use ottla_protocol::compression::Compression;
use ottla_protocol::ids::Timestamp;
use tokio::sync::mpsc;

use super::connect::{self, CommandError, ConnectArgs};
use super::escapes::unescape;
use super::exit::Exit;
use super::json::{self, Documents};
use super::progress::Progress;
use super::record_json;
use super::signals;
use super::surroundings::{self, RefusedRecord, is_terminal, note_refused};
use crate::client::Client;
use crate::client::producer::{Producer, ProducerError, ProducerRecord};
use crate::client::schema_decoder::Side;
use crate::clock::{Clock, SystemClock};
use crate::shutdown::Shutdown;
use lines::{Delimiter, Splitter};
use schemas::{SchemaArgs, Schemas};

mod lines;
mod schemas;

/// How long records wait for others to share their batch.
const LINGER: Duration = Duration::from_millis(5);
/// Size of the pieces in which standard input is read, and how many are read ahead.
const PIECE: usize = 256 << 10;
const PIECES: usize = 8;
/// Maximum size of a record, bytes. Topics accept 1 MB unless they are configured otherwise.
const MAX_RECORD: usize = 128 << 20;

/// What to write, and where.
#[derive(Args, Debug)]
pub(super) struct ProduceArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    /// The topic to write to. If it does not exist, the cluster may create it automatically
    #[arg(required_unless_present = "flagged_topic")]
    topic: Option<String>,
    /// Another way to name the topic, as in kcat and Kafka's tools
    #[arg(
        short = 't',
        long = "topic",
        value_name = "TOPIC",
        conflicts_with = "topic"
    )]
    flagged_topic: Option<String>,
    /// Text that separates the key from the value in each line. \t means a tab. Without this option, records have no
    /// key
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = separator)]
    key_separator: Option<Separator>,
    /// Read JSON objects, or an array of them, such as
    /// {"key":"k","value":{"any":"JSON"},"headers":{"h":"x"},"timestamp":0}. The command also accepts the output of
    /// `ottla consume --json` and `kcat -J`. Those records keep their partition numbers
    #[arg(long, conflicts_with_all = ["key_separator", "null", "delimiter"])]
    json: bool,
    /// Header for every record; repeatable
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE")]
    headers: Vec<String>,
    /// Write null for a key or value that equals this text. In a compacted topic, a null value deletes the key
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Text that separates the records in the input. The command keeps all other bytes unchanged. If the text is empty,
    /// the whole input is one record. The default is the end of a line, LF or CRLF
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = separator)]
    delimiter: Option<Separator>,
    /// Write all records to this partition. By default the key determines the partition, as in Apache Kafka's clients
    #[arg(short, long)]
    partition: Option<i32>,
    /// With --json: ignore the partition numbers in the input, and choose each record's partition by its key
    #[arg(long, requires = "json", conflicts_with = "partition")]
    repartition: bool,
    /// With --json: ignore the timestamps in the input, and give each record the present time
    #[arg(long, requires = "json")]
    now: bool,
    /// Compression of the batches
    #[arg(
        short = 'z',
        long,
        alias = "compression-codec",
        value_enum,
        default_value = "none"
    )]
    compression: CompressionName,
    #[command(flatten)]
    schemas: SchemaArgs,
}

#[derive(Clone, Debug)]
pub(super) struct Separator(Vec<u8>);

fn separator(text: &str) -> Result<Separator, String> {
    unescape(text).map(Separator)
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CompressionName {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<CompressionName> for Compression {
    fn from(name: CompressionName) -> Self {
        match name {
            CompressionName::None => Self::None,
            CompressionName::Gzip => Self::Gzip,
            CompressionName::Snappy => Self::Snappy,
            CompressionName::Lz4 => Self::Lz4,
            CompressionName::Zstd => Self::Zstd,
        }
    }
}

/// Runs the command.
pub(super) fn run(args: &ProduceArgs) -> Exit {
    connect::run(&args.connect, async |client| produce(&client, args).await)
}

async fn produce(client: &Client, args: &ProduceArgs) -> Result<Exit, CommandError> {
    let topic = args
        .topic
        .as_deref()
        .or(args.flagged_topic.as_deref())
        .unwrap_or_default();
    let format = Format::new(args, topic)?;
    let shutdown = signals::listen()?;
    let producer = Producer::for_partition(client, topic, args.partition, args.compression.into());
    let mut producer = signals::or_interrupted(&shutdown, producer).await?;
    if is_terminal(&stdin()) {
        eprintln!("Each line is a record. Ctrl-D ends the input.");
    }
    let mut progress = Progress::new(!is_terminal(&stdin()));
    let mut written = write(&mut producer, &format, &shutdown, &mut progress).await;
    // What was read before a faulty line is written; after an error of the cluster nothing more can be.
    if !matches!(written, Err(Stop::Cluster(_))) {
        written = producer.finish().await.map_err(Stop::from).and(written);
    }
    if matches!(
        written,
        Err(Stop::Cluster(ProducerError {
            record: Some(_),
            ..
        }))
    ) {
        producer.abandon().await;
    }
    progress.clear();
    let count = format!("(records written: {})", producer.written().records);
    let reason = match written {
        Ok(()) if shutdown.is_requested() => "interrupted".to_owned(),
        Ok(()) => return Ok(Exit::Success),
        Err(Stop::Input(reason)) => reason,
        Err(Stop::Cluster(ProducerError { record, error })) => match record {
            Some(number) => {
                let reason = format!("{error} {count}");
                note_refused(RefusedRecord { number, reason });
                format!("record {number}: {error}")
            }
            None if error.is_retriable() => {
                format!("{error}; records without a confirmation may be written too")
            }
            None => error.to_string(),
        },
    };
    let reason = format!("{reason} {count}");
    Err(match shutdown.is_requested() {
        true => CommandError::Interrupted(reason),
        false => CommandError::Failed(reason),
    })
}

/// Why no more records can be written.
enum Stop {
    /// The input cannot be read, or is not as the flags say.
    Input(String),
    /// The cluster does not take a record.
    Cluster(ProducerError),
}

impl From<ProducerError> for Stop {
    fn from(error: ProducerError) -> Self {
        Self::Cluster(error)
    }
}

/// Reads standard input to its end, or until a signal.
async fn write(
    producer: &mut Producer<'_>,
    format: &Format,
    shutdown: &Shutdown,
    progress: &mut Progress,
) -> Result<(), Stop> {
    let mut input = read_ahead();
    let mut splitter = Splitter::new(format.delimiter.clone());
    let mut documents = Documents::default();
    let mut is_start = true;
    let mut flush_at = None;
    let mut line = 0;
    loop {
        producer.recover().await?;
        let linger = async {
            match flush_at {
                Some(at) => {
                    let left = Duration::saturating_sub(at, SystemClock.monotonic());
                    tokio::time::sleep(left).await;
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            done = producer.progress(), if producer.is_waiting() => {
                done?;
                let written = producer.written();
                progress.show(written.records, written.bytes, None);
            }
            piece = input.recv(), if producer.has_room() => {
                let Some(piece) = piece else {
                    break;
                };
                let now = SystemClock.now();
                let piece = piece.map_err(|error| Stop::Input(format!("standard input: {error}")))?;
                if std::mem::take(&mut is_start) {
                    format.check_encoding(&piece)?;
                }
                if format.json {
                    format.append_documents(producer, &mut documents, &piece, now)?;
                } else {
                    splitter.push(&piece, |text| {
                        line += 1;
                        format.append(producer, text, line, now)
                    })?;
                }
                if splitter.pending() > MAX_RECORD {
                    return Err(Stop::Input(format!(
                        "line {} is longer than {} MiB, the limit for a record",
                        line + 1,
                        MAX_RECORD >> 20
                    )));
                }
                if producer.has_open_batches() && flush_at.is_none() {
                    flush_at = Some(SystemClock.monotonic() + LINGER);
                }
            }
            () = linger => {
                flush_at = match input.is_empty() {
                    true => None,
                    false => Some(SystemClock.monotonic() + LINGER),
                };
                if flush_at.is_none() {
                    producer.flush()?;
                }
            }
            () = shutdown.requested() => return Ok(()),
        }
    }
    if let Some((line, rest)) = documents.finish() {
        format.append_json(producer, &rest, line, SystemClock.now())?;
    }
    match splitter.finish() {
        Some(last) => format.append(producer, &last, line + 1, SystemClock.now()),
        None => Ok(()),
    }
}

/// Reads standard input on a thread of its own, as reading may block for ever.
fn read_ahead() -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(PIECES);
    let mut input = surroundings::input();
    std::thread::spawn(move || {
        let mut buffer = vec![0; PIECE];
        loop {
            let piece = match input.read(&mut buffer) {
                Ok(0) => return,
                Ok(len) => Ok(buffer[..len].to_vec()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => Err(error),
            };
            let is_last = piece.is_err();
            if sender.blocking_send(piece).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}

/// How records are written in the input.
struct Format {
    delimiter: Delimiter,
    json: bool,
    key_separator: Option<Vec<u8>>,
    null: Option<Vec<u8>>,
    partition: Option<i32>,
    repartition: bool,
    keeps_timestamps: bool,
    /// Whether the user has been told that records of the input lose their partition.
    has_warned: Cell<bool>,
    headers: Vec<(Vec<u8>, Vec<u8>)>,
    schemas: Schemas,
}

impl Format {
    fn new(args: &ProduceArgs, topic: &str) -> Result<Self, CommandError> {
        let headers = args.headers.iter().map(|header| {
            let (key, value) = header.split_once('=').ok_or_else(|| {
                CommandError::Config(format!("--header {header}: it must be KEY=VALUE"))
            })?;
            Ok((key.as_bytes().to_vec(), value.as_bytes().to_vec()))
        });
        let key_separator = args.key_separator.as_ref().map(|text| text.0.clone());
        if key_separator.as_ref().is_some_and(Vec::is_empty) {
            return Err(CommandError::Config(
                "--key-separator must not be empty".to_owned(),
            ));
        }
        Ok(Self {
            delimiter: match args.delimiter.as_ref().map(|text| text.0.as_slice()) {
                None => Delimiter::Line,
                Some([]) => Delimiter::End,
                Some(bytes) => Delimiter::Bytes(bytes.to_vec()),
            },
            json: args.json,
            key_separator,
            null: args.null.as_ref().map(|text| text.as_bytes().to_vec()),
            partition: args.partition,
            repartition: args.repartition,
            keeps_timestamps: !args.now,
            has_warned: Cell::new(false),
            headers: headers.collect::<Result<_, CommandError>>()?,
            schemas: args.schemas.fetch(topic, args.connect.command_config())?,
        })
    }

    /// Refuse text in UTF-16, as Windows PowerShell writes it. `start` is the beginning of the input.
    fn check_encoding(&self, start: &[u8]) -> Result<(), Stop> {
        let reason = "the input is encoded in UTF-16: save it as UTF-8";
        match start {
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] if self.json => {
                Err(Stop::Input(reason.to_owned()))
            }
            [0xff, 0xfe, _, 0, ..] | [0xfe, 0xff, 0, ..] if self.delimiter == Delimiter::Line => {
                Err(Stop::Input(format!(
                    "{reason}, or pass its bytes with --delimiter"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Append the records in the documents that `piece` completes.
    fn append_documents(
        &self,
        producer: &mut Producer<'_>,
        documents: &mut Documents,
        mut piece: &[u8],
        now: Timestamp,
    ) -> Result<(), Stop> {
        while let Some((line, document)) = documents.next(&mut piece) {
            self.append_json(producer, &document, line, now)?;
        }
        if documents.pending() > MAX_RECORD {
            return Err(Stop::Input(format!(
                "line {}: a JSON object or array can have {} MiB; `jq -c '.[]'` makes a line of each element",
                documents.line(),
                MAX_RECORD >> 20
            )));
        }
        Ok(())
    }

    /// Append the records of a document that begins in `line`: all of them, or none if one is faulty.
    fn append_json(
        &self,
        producer: &mut Producer<'_>,
        document: &[u8],
        line: u64,
        now: Timestamp,
    ) -> Result<(), Stop> {
        let records = record_json::parse(document, Side::BOTH.map(|it| self.schemas.has(it)))
            .map_err(|fault| {
                let at = fault.at.min(document.trim_ascii_end().len());
                let line = line + json::line_feeds(&document[..at]);
                Stop::Input(format!("line {line}: {}", fault.reason))
            })?;
        for parsed in records {
            let own = parsed.headers.iter();
            let own = own.map(|(key, value)| (key.as_slice(), value.as_deref()));
            let headers = self.headers.iter();
            let headers = headers.map(|(key, value)| (key.as_slice(), Some(value.as_slice())));
            let count = producer.partition_count();
            let plain_key = parsed
                .key
                .as_deref()
                .filter(|_| !self.schemas.has(Side::Key));
            self.send(
                producer,
                line,
                &ProducerRecord {
                    partition: self
                        .partition
                        .or_else(|| self.kept(parsed.partition?, plain_key, count)),
                    timestamp: parsed
                        .timestamp
                        .filter(|_| self.keeps_timestamps)
                        .unwrap_or(now),
                    key: parsed.key.as_deref(),
                    value: parsed.value.as_deref(),
                    headers: &own.chain(headers).collect::<Vec<_>>(),
                },
            )?;
        }
        Ok(())
    }

    /// The partition that a record has in the input, if it can keep it in a topic with `count`.
    fn kept(&self, partition: i32, key: Option<&[u8]>, count: usize) -> Option<i32> {
        let exists = usize::try_from(partition).is_ok_and(|index| index < count);
        if !self.repartition && !exists && !self.has_warned.replace(true) {
            connect::notice(&format!(
                "warning: the input has partition {partition}, but the topic has only {count} from 0. Records of the \
                 partitions that it lacks are placed by their keys; --repartition does that for all"
            ));
        }
        let is_kept = exists && !self.repartition;
        let is_misplaced = |key| !is_usual_for(key, partition as usize, count);
        if is_kept && !self.has_warned.get() && key.is_some_and(is_misplaced) {
            self.has_warned.set(true);
            connect::notice(&format!(
                "warning: a record keeps its partition {partition}, but producers would put its key into another of the \
                 {count} partitions. If the source has fewer partitions, use --repartition"
            ));
        }
        is_kept.then_some(partition)
    }

    /// Append the record in `text` to `producer`.
    fn append(
        &self,
        producer: &mut Producer<'_>,
        text: &[u8],
        line: u64,
        now: Timestamp,
    ) -> Result<(), Stop> {
        let headers = self.headers.iter();
        let headers = headers.map(|(key, value)| (key.as_slice(), Some(value.as_slice())));
        let (key, value) = match &self.key_separator {
            None if self.schemas.has(Side::Value)
                && text.trim_ascii().is_empty()
                && self.null.as_deref() != Some(text) =>
            {
                return Ok(());
            }
            None => (None, text),
            Some(separator) => match split(text, separator) {
                Some((key, value)) => (Some(key), value),
                // An empty line at the end of a file, for example.
                None if text.is_empty() => return Ok(()),
                None => {
                    return Err(Stop::Input(format!(
                        "line {line} has no key: --key-separator does not occur in it"
                    )));
                }
            },
        };
        let not_null = |text: &&[u8]| self.null.as_deref() != Some(*text);
        let record = ProducerRecord {
            partition: self.partition,
            timestamp: now,
            key: key.filter(not_null),
            value: Some(value).filter(not_null),
            headers: &headers.collect::<Vec<_>>(),
        };
        self.send(producer, line, &record)
    }

    /// Append a record, with its key and value encoded if they have schemas.
    fn send(
        &self,
        producer: &mut Producer<'_>,
        line: u64,
        record: &ProducerRecord<'_>,
    ) -> Result<(), Stop> {
        let encode = |side, json| {
            self.schemas
                .encode(side, json)
                .map_err(|reason| Stop::Input(format!("line {line}: {reason}")))
        };
        let (key, value) = (
            encode(Side::Key, record.key)?,
            encode(Side::Value, record.value)?,
        );
        // A header that names the former schema would win over the new id.
        let is_outdated = |name: &[u8]| {
            Side::BOTH
                .into_iter()
                .any(|it| self.schemas.has(it) && it.header() == name)
        };
        let headers: Vec<_> = record
            .headers
            .iter()
            .copied()
            .filter(|(name, _)| !is_outdated(name))
            .collect();
        let (key, value) = (
            key.as_deref().or(record.key),
            value.as_deref().or(record.value),
        );
        Ok(producer.append(&ProducerRecord {
            key,
            value,
            headers: &headers,
            ..*record
        })?)
    }
}

/// Whether the default partitioner of Java or that of librdkafka puts a key into this partition.
fn is_usual_for(key: &[u8], partition: usize, count: usize) -> bool {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    ottla_protocol::murmur2::partition_for_key(key, count) == partition
        || crc.sum() as usize % count == partition
}

/// The parts of `text` before and after the first `separator`, which is not empty.
fn split<'a>(text: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut places = text.windows(separator.len());
    let at = places.position(|place| place == separator)?;
    Some((&text[..at], &text[at + separator.len()..]))
}
