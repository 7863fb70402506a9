//! The line that selects the job of a raw server on a connection.

use super::HEADER_LEN;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The job on a connection. Sent as tab-separated fields, followed by a line feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    /// Sends chunks with `sendfile`.
    Sendfile(Chunks),
    /// Sends chunks with `pread` and `write`, on tokio.
    Pread(Chunks),
    /// Sends chunks over TLS.
    Tls {
        /// Private key and certificate.
        keystore: PathBuf,
        /// What to send.
        chunks: Chunks,
    },
    /// Performs a TLS handshake on each connection to another address, which is sent to the client.
    Handshakes {
        /// Private key and certificate.
        keystore: PathBuf,
    },
    /// Checks and writes batches.
    Produce(Writing),
    /// Checks one batch per frame, writes it to the next of the files, and syncs that.
    Commit(Writing),
    /// Serves Apache Kafka's clients as the least that a durable broker can do.
    Floor {
        /// Where the clients connect.
        address: SocketAddr,
        /// The broker that serves the metadata.
        broker: SocketAddr,
        /// The directory for the logs and the journal.
        dir: PathBuf,
    },
    /// Responds to each `request_len` bytes with `response_len` bytes.
    Echo {
        /// Size of a request.
        request_len: usize,
        /// Size of a response.
        response_len: usize,
    },
}

/// Chunks of `len` bytes from each of `files`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chunks {
    /// Size of a chunk.
    pub(crate) len: usize,
    /// Bytes after the last chunk; 3 in Fetch responses since version 12.
    pub(crate) tail: usize,
    /// One file per partition.
    pub(crate) files: Vec<PathBuf>,
}

/// Frames with one batch for each of `files`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Writing {
    /// Size of a frame, including its length prefix.
    pub(crate) frame_len: usize,
    /// Size of a batch.
    pub(crate) batch_len: usize,
    /// Size of a response, including its length prefix.
    pub(crate) response_len: usize,
    /// Bytes reserved at a time with `fallocate(KEEP_SIZE)`; 0 to let the file grow.
    pub(crate) reserve: usize,
    /// The position of each file's batch in the frame.
    pub(crate) batches_at: Vec<usize>,
    /// The file of each batch.
    pub(crate) files: Vec<PathBuf>,
}

impl Job {
    /// Formats the line.
    pub(crate) fn to_line(&self) -> String {
        let fields = match self {
            Self::Sendfile(chunks) => chunks.fields("sendfile"),
            Self::Pread(chunks) => chunks.fields("pread"),
            Self::Tls { keystore, chunks } => {
                let mut fields = chunks.fields("tls");
                fields.insert(1, path(keystore));
                fields
            }
            Self::Handshakes { keystore } => vec!["handshakes".into(), path(keystore)],
            Self::Floor {
                address,
                broker,
                dir,
            } => vec![
                "floor".into(),
                address.to_string(),
                broker.to_string(),
                path(dir),
            ],
            Self::Produce(writing) => writing.fields("produce"),
            Self::Commit(writing) => writing.fields("commit"),
            Self::Echo {
                request_len,
                response_len,
            } => {
                vec![
                    "echo".into(),
                    request_len.to_string(),
                    response_len.to_string(),
                ]
            }
        };
        fields.join("\t") + "\n"
    }

    /// Parses a line; `None` if it is invalid.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut fields = line.strip_suffix('\n')?.split('\t');
        match fields.next()? {
            "sendfile" => Chunks::parse(fields).map(Self::Sendfile),
            "pread" => Chunks::parse(fields).map(Self::Pread),
            "tls" => Some(Self::Tls {
                keystore: fields.next()?.into(),
                chunks: Chunks::parse(fields)?,
            }),
            "handshakes" => Some(Self::Handshakes {
                keystore: fields.next()?.into(),
            }),
            "produce" => Writing::parse(fields).map(Self::Produce),
            "commit" => Writing::parse(fields).map(Self::Commit),
            "floor" => Some(Self::Floor {
                address: fields.next()?.parse().ok()?,
                broker: fields.next()?.parse().ok()?,
                dir: fields.next()?.into(),
            }),
            "echo" => Some(Self::Echo {
                request_len: number(&mut fields)?,
                response_len: number(&mut fields)?.max(4),
            }),
            _ => None,
        }
    }
}

impl Chunks {
    fn fields(&self, kind: &str) -> Vec<String> {
        [kind.to_owned(), self.len.to_string(), self.tail.to_string()]
            .into_iter()
            .chain(self.files.iter().map(|file| path(file)))
            .collect()
    }

    fn parse<'a>(mut fields: impl Iterator<Item = &'a str>) -> Option<Self> {
        let len = number(&mut fields)?;
        let tail = number(&mut fields)?.min(HEADER_LEN);
        let files: Vec<PathBuf> = fields.map(PathBuf::from).collect();
        (!files.is_empty()).then_some(Self { len, tail, files })
    }
}

impl Writing {
    fn fields(&self, kind: &str) -> Vec<String> {
        let numbers = [
            self.frame_len,
            self.batch_len,
            self.response_len,
            self.reserve,
        ];
        std::iter::once(kind.to_owned())
            .chain(numbers.iter().map(usize::to_string))
            .chain(
                self.batches_at
                    .iter()
                    .zip(&self.files)
                    .flat_map(|(at, file)| [at.to_string(), path(file)]),
            )
            .collect()
    }

    fn parse<'a>(mut fields: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut writing = Self {
            frame_len: number(&mut fields)?,
            batch_len: number(&mut fields)?,
            response_len: number(&mut fields)?.max(4),
            reserve: number(&mut fields)?,
            batches_at: Vec::new(),
            files: Vec::new(),
        };
        while let Some(at) = fields.next() {
            let at = at.parse().ok()?;
            if writing.frame_len < writing.batch_len.checked_add(at)? {
                return None;
            }
            writing.batches_at.push(at);
            writing.files.push(fields.next()?.into());
        }
        Some(writing)
    }
}

fn number<'a>(fields: &mut impl Iterator<Item = &'a str>) -> Option<usize> {
    fields.next()?.parse().ok()
}

fn path(file: &Path) -> String {
    file.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_can_be_formatted_and_parsed() {
        let files = vec![PathBuf::from("/a b/x.log"), PathBuf::from("/y.log")];
        let jobs = [
            Job::Sendfile(Chunks {
                len: 65536,
                tail: 0,
                files: files.clone(),
            }),
            Job::Pread(Chunks {
                len: 1,
                tail: 3,
                files: files.clone(),
            }),
            Job::Tls {
                keystore: "/k.pem".into(),
                chunks: Chunks {
                    len: 5,
                    tail: 3,
                    files: files.clone(),
                },
            },
            Job::Handshakes {
                keystore: "/k.pem".into(),
            },
            Job::Produce(Writing {
                frame_len: 500,
                batch_len: 200,
                response_len: 60,
                reserve: 0,
                batches_at: vec![80, 300],
                files,
            }),
            Job::Echo {
                request_len: 184,
                response_len: 60,
            },
        ];
        for job in jobs {
            assert_eq!(Job::parse(&job.to_line()), Some(job));
        }
    }

    #[test]
    fn invalid_jobs_are_rejected() {
        for line in [
            "",
            "\n",
            "echo\t1\n",
            "sendfile\t5\t0\n",
            "tls\t/k.pem\t5\t0\n",
            "handshakes\n",
            "sendfile\tx\t/a\n",
            "produce\t9\t5\t4\t0\t5\t/a\n",
        ] {
            assert_eq!(Job::parse(line), None, "{line:?}");
        }
    }
}
