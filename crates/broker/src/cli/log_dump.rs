//! `ottla log dump`: prints any file of a data directory (`DumpLogSegments.java`).

use std::fs::Metadata;
use std::io;
use std::io::{BufWriter, IsTerminal, StdoutLock, Write, stdout};
use std::path::{Path, PathBuf};

use ottla_cli::exit::{Exit, fail};
use ottla_cli::log::{is_data_dir, warn_in_use, with_progress};
use ottla_config::topic_name::{CLUSTER_METADATA, OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use ottla_protocol::compression::Compression;
use ottla_protocol::ids::Offset;
use ottla_storage::checkpoint::parse_offsets;
use ottla_storage::fs::{Fs, OpenMode, OsFs, read_small};
use ottla_storage::inspect::entries::Entries;
use ottla_storage::inspect::{Batch, BatchWalk, FileKind, entries, has_removed_batches};
use ottla_storage::leader_epoch::LeaderEpochs;
use ottla_storage::producer_state::{ProducerEntry, snapshot};
use ottla_tiering::manifest::Manifest;
use ottla_tiering::object_key::ObjectKind;
use serde_json::Value;

use self::line::Line;
use self::records::{Content, timestamp_type};

mod line;
mod records;

/// Maximum size of files that are read as a whole, bytes. Larger ones are rejected.
const MAX_FILE: usize = 512 << 20;
/// Maximum size of a batch whose records are printed, bytes.
const MAX_BATCH: u64 = 256 << 20;

/// Prints the files in the given order, and those of a directory by name.
pub(super) fn run(paths: &[PathBuf], print_data_log: bool, json: bool) -> io::Result<Exit> {
    // Lines on a terminal show the progress themselves.
    let is_complete = with_progress(paths, !stdout().is_terminal(), |fs| {
        dump(fs, paths, print_data_log, json)
    })?;
    Ok(match is_complete {
        true => Exit::Success,
        false => fail(
            Exit::Failure,
            "some files could not be read completely, see above",
        ),
    })
}

/// Whether all files could be read completely.
fn dump(fs: &dyn Fs, paths: &[PathBuf], print_data_log: bool, json: bool) -> io::Result<bool> {
    let mut dump = Dump {
        fs,
        out: BufWriter::new(stdout().lock()),
        print_data_log,
        json,
        path: PathBuf::new(),
        damaged: false,
    };
    let data_dirs = paths.iter().filter_map(|path| data_dir_of(path));
    let mut warned = std::collections::HashSet::new();
    for dir in data_dirs.filter(|dir| warned.insert(dir.clone())) {
        warn_in_use(Some(&dir));
    }
    for path in paths {
        let metadata = path.metadata().map_err(|error| with_path(path, error))?;
        dump.path_or_dir(path, &metadata)?;
    }
    dump.out.flush()?;
    Ok(!dump.damaged)
}

fn data_dir_of(path: &Path) -> Option<PathBuf> {
    let path = path.canonicalize().ok()?;
    let mut above = path.ancestors().take(3);
    above.find(|dir| is_data_dir(dir)).map(Path::to_owned)
}

/// Whether a file is named like an object of the remote tier: the base offset, a dash, and an id of 22 characters.
fn is_object(path: &Path, kind: ObjectKind) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    let stem = name.and_then(|name| name.strip_suffix(kind.suffix())?.split_once('-'));
    stem.is_some_and(|(base, id)| base.parse::<u64>().is_ok() && id.len() == 22)
}

fn with_path(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

struct Dump<'a> {
    fs: &'a dyn Fs,
    out: BufWriter<StdoutLock<'static>>,
    print_data_log: bool,
    json: bool,
    /// The file being printed.
    path: PathBuf,
    damaged: bool,
}

impl Dump<'_> {
    fn path_or_dir(&mut self, path: &Path, metadata: &Metadata) -> io::Result<()> {
        if !metadata.is_dir() {
            return self.file(path, FileKind::from_path(path));
        }
        let mut files = Vec::new();
        for entry in path.read_dir()? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                files.push(entry.path());
            }
        }
        files.sort();
        for file in files {
            let kind = FileKind::from_path(&file);
            if kind != FileKind::Unknown {
                self.file(&file, kind)?;
            }
        }
        Ok(())
    }

    fn file(&mut self, path: &Path, kind: FileKind) -> io::Result<()> {
        path.clone_into(&mut self.path);
        self.text_only(&format!("Dumping {}", path.display()))?;
        match kind {
            FileKind::Log(base) => {
                self.text_only(&format!("Log starting offset: {base}"))?;
                self.log(path, base)
            }
            FileKind::MetadataSnapshot => self.log(path, Offset(0)),
            FileKind::OffsetIndex(base) => {
                let file = self.fs.open(path, OpenMode::Read)?;
                self.entries("index", entries::offset_index(&*file, base), |entry| {
                    let line = Line::default().with("offset", entry.offset.0);
                    line.with("position", entry.position)
                })
            }
            FileKind::TimeIndex(base) => {
                let file = self.fs.open(path, OpenMode::Read)?;
                self.entries("timeindex", entries::time_index(&*file, base), |entry| {
                    let line = Line::default().with("timestamp", entry.timestamp.0);
                    line.with("offset", entry.offset.0)
                })
            }
            FileKind::TransactionIndex(_) => {
                let file = self.fs.open(path, OpenMode::Read)?;
                self.entries("txnindex", entries::transaction_index(&*file), |entry| {
                    let Some(txn) = entry else {
                        return Line::default().with("error", "an entry of an unknown version");
                    };
                    Line::default()
                        .with("version", 0)
                        .with("producerId", txn.producer_id.0)
                        .with("firstOffset", txn.first_offset.0)
                        .with("lastOffset", txn.last_offset.0)
                        .with("lastStableOffset", txn.last_stable_offset.0)
                })
            }
            FileKind::ProducerSnapshot(_) => self.producers(path),
            FileKind::LeaderEpochs | FileKind::Offsets => self.checkpoint(path, kind),
            FileKind::PartitionMetadata | FileKind::MetaProperties | FileKind::CleanShutdown => {
                self.text_file(path)
            }
            FileKind::Unknown if has_removed_batches(path) => self.log(path, Offset(0)),
            FileKind::Unknown if is_object(path, ObjectKind::Log) => self.log(path, Offset(0)),
            FileKind::Unknown if is_object(path, ObjectKind::Manifest) => self.manifest(path),
            FileKind::Unknown => {
                eprintln!("ottla: {}: not a log file", path.display());
                self.damaged = true;
                Ok(())
            }
        }
    }

    fn log(&mut self, path: &Path, base: Offset) -> io::Result<()> {
        let content = content_of(path);
        let file = self.fs.open(path, OpenMode::Read)?;
        let mut walk = BatchWalk::new(&*file, base)?;
        while let Some(batch) = walk.next_batch()? {
            let valid = walk.has_valid_crc(&batch)?;
            self.line("batch", &batch_line(&batch, valid), "")?;
            if self.print_data_log && batch.size <= MAX_BATCH {
                let body = walk.body(&batch)?;
                for line in records::lines(&batch.header, &body, content) {
                    self.line("record", &line, "| ")?;
                }
            }
        }
        if let Some(fault) = walk.fault()? {
            let bytes = walk.file_len() - walk.position();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            self.damage(&format!(
                "Found {bytes} invalid bytes at the end of {name}: {fault} at byte {}",
                walk.position()
            ))?;
        }
        Ok(())
    }

    fn entries<E>(
        &mut self,
        kind: &'static str,
        mut entries: Entries<'_, E>,
        line: impl Fn(E) -> Line,
    ) -> io::Result<()> {
        let mut any = false;
        while let Some(entry) = entries.next_entry()? {
            any = true;
            self.line(kind, &line(entry), "")?;
        }
        if !any {
            self.text_only(&format!("{} is empty.", self.path.display()))?;
        }
        match entries.surplus()? {
            0 => Ok(()),
            bytes => self.damage(&format!("{bytes} bytes after the last complete entry")),
        }
    }

    fn manifest(&mut self, path: &Path) -> io::Result<()> {
        let bytes = read_file(path)?;
        if let Err(error) = Manifest::parse(&bytes) {
            return self.damage(&error.to_string());
        }
        let json: Value = serde_json::from_slice(&bytes)?;
        self.line("manifest", &Line::default().with("manifest", json), "")
    }

    fn producers(&mut self, path: &Path) -> io::Result<()> {
        match snapshot::decode(&read_file(path)?) {
            Ok(producers) => producers
                .iter()
                .try_for_each(|(id, entry)| self.line("producer", &producer(id.0, entry), "")),
            Err(error) => self.damage(&error.to_string()),
        }
    }

    fn checkpoint(&mut self, path: &Path, kind: FileKind) -> io::Result<()> {
        let bytes = read_file(path)?;
        let lines: Result<Vec<Line>, _> = if kind == FileKind::LeaderEpochs {
            LeaderEpochs::parse(&bytes).map(|epochs| {
                let line = |entry: &ottla_storage::EpochEntry| {
                    let line = Line::default().with("epoch", entry.epoch.0);
                    line.with("startOffset", entry.start_offset.0)
                };
                epochs.entries().iter().map(line).collect()
            })
        } else {
            parse_offsets(&bytes).map(|offsets| {
                let offsets = offsets.into_iter().map(|(partition, offset)| {
                    Line::default()
                        .with("topic", partition.topic)
                        .with("partition", partition.partition.0)
                        .with("offset", offset.0)
                });
                offsets.collect()
            })
        };
        match lines {
            Ok(lines) => lines
                .iter()
                .try_for_each(|line| self.line("checkpoint", line, "")),
            Err(error) => self.damage(&error.to_string()),
        }
    }

    fn text_file(&mut self, path: &Path) -> io::Result<()> {
        let bytes = read_file(path)?;
        let text = String::from_utf8_lossy(&bytes);
        for text in text.lines() {
            let line = Line::default().with("text", text);
            if self.json {
                self.line("text", &line, "")?;
            } else {
                writeln!(self.out, "{text}")?;
            }
        }
        Ok(())
    }

    fn line(&mut self, kind: &'static str, line: &Line, indent: &str) -> io::Result<()> {
        if self.json {
            let path = self.path.display().to_string();
            let head = [("file", Value::from(path)), ("kind", kind.into())];
            writeln!(self.out, "{}", line.json(&head))
        } else {
            writeln!(self.out, "{indent}{}", line.text())
        }
    }

    /// Prints a line unless the output is JSON.
    fn text_only(&mut self, text: &str) -> io::Result<()> {
        match self.json {
            true => Ok(()),
            false => writeln!(self.out, "{text}"),
        }
    }

    fn damage(&mut self, what: &str) -> io::Result<()> {
        self.damaged = true;
        if self.json {
            self.line("damage", &Line::default().with("what", what), "")
        } else {
            writeln!(self.out, "{what}")
        }
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    Ok(read_small(&OsFs, path, MAX_FILE)?.unwrap_or_default())
}

/// The kind of records in a file, by the names of the file and its directory.
fn content_of(path: &Path) -> Content {
    let full = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let dir = full.parent().and_then(Path::file_name);
    let dir = dir.map(|name| name.to_string_lossy()).unwrap_or_default();
    let belongs_to = |topic| {
        dir.strip_prefix(topic)
            .is_some_and(|rest| rest.starts_with('-'))
    };
    if FileKind::from_path(path) == FileKind::MetadataSnapshot || belongs_to(CLUSTER_METADATA) {
        Content::Metadata
    } else if belongs_to(OFFSETS_TOPIC) {
        Content::Groups
    } else if belongs_to(SHARE_STATE_TOPIC) {
        Content::ShareGroups
    } else if belongs_to(ottla_tiering::record::TOPIC) {
        Content::RemoteSegments
    } else {
        Content::Plain
    }
}

fn batch_line(batch: &Batch, valid: bool) -> Line {
    let header = &batch.header;
    let horizon = header.has_delete_horizon();
    let codec = Compression::from_id(header.codec_id());
    let line = Line::default()
        .with("baseOffset", header.base_offset().0)
        .with("lastOffset", header.last_offset().0)
        .with("count", header.records_count())
        .with("baseSequence", header.base_sequence().0)
        .with("lastSequence", header.last_sequence().0)
        .with("producerId", header.producer_id().0)
        .with("producerEpoch", header.producer_epoch().0)
        .with("partitionLeaderEpoch", header.leader_epoch().0)
        .with("isTransactional", header.is_transactional())
        .with("isControl", header.is_control())
        .with_optional(
            "deleteHorizonMs",
            horizon.then_some(header.base_timestamp().0),
        );
    let line = match header.is_legacy() {
        true => Line::default().with("offset", header.last_offset().0),
        false => line,
    };
    line.with("position", batch.position)
        .with(timestamp_type(header), header.max_timestamp().0)
        .with("size", batch.size)
        .with("magic", header.magic())
        .with(
            "compresscodec",
            codec.map_or("unknown".to_owned(), |codec| codec.name().to_owned()),
        )
        .with("crc", header.crc())
        .with("isvalid", valid)
}

fn producer(id: i64, entry: &ProducerEntry) -> Line {
    let line = Line::default()
        .with("producerId", id)
        .with("producerEpoch", entry.epoch.0)
        .with("coordinatorEpoch", entry.coordinator_epoch)
        .with_optional(
            "currentTxnFirstOffset",
            entry.txn_first_offset.map(|offset| offset.0),
        )
        .with("lastTimestamp", entry.last_timestamp.0);
    let Some(batch) = entry.batches.last() else {
        return line;
    };
    line.with("firstSequence", batch.first_sequence().0)
        .with("lastSequence", batch.last_sequence.0)
        .with("lastOffset", batch.last_offset.0)
        .with("offsetDelta", batch.offset_delta)
        .with("timestamp", batch.timestamp.0)
}
