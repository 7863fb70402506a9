//! SeaweedFS as an S3 store on loopback that asks for no keys, and the bare HTTP requests that read from it.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::client::connect;
use crate::clock::now;
use crate::error::{BenchError, Context, Result};
use crate::sample::Sample;
use crate::server::free_address;
use crate::versus::eventually;

const BUCKET: &str = "archive";
/// Size and number of the requests at a time, as in the broker's read-ahead.
const RANGE: u64 = 4 << 20;
const CONNECTIONS: usize = 8;

/// One process with all its roles.
pub(super) struct Seaweed {
    address: SocketAddr,
    process: Child,
}

impl Seaweed {
    /// Starts `program` in `dir`, and waits until its bucket takes objects. If it `gives_way`, it only gets the CPU time that
    /// nobody else wants: a store is on another machine, and delays no request of the broker.
    pub(super) fn start(program: &Path, dir: &Path, gives_way: bool) -> Result<Self> {
        let (address, mut command) = (free_address()?, Command::new("chrt"));
        let policy = if gives_way { "--idle" } else { "--other" };
        command.args([policy, "0"]).arg(program);
        let options = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none \
            -master.volumeSizeLimitMB=1024 -volume.max=64 -filer -filer.localSocket=filer.sock \
            -s3 -s3.localSocket=s3.sock -s3.port.iceberg=0 -s3.iam=false";
        command.args(options.split_whitespace());
        for role in ["master", "volume", "filer", "s3"] {
            let port = if role == "s3" {
                address
            } else {
                free_address()?
            };
            command.arg(format!("-{role}.port={}", port.port()));
            command.arg(format!("-{role}.port.grpc={}", free_address()?.port()));
        }
        let output = File::create(dir.with_extension("log")).context("creating a file")?;
        command.current_dir(dir).env_clear();
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let process = command
            .stderr(output)
            .spawn()
            .context("starting weed with chrt")?;
        let store = Self { address, process };
        let put = |path: &str| request(&mut store.connect()?, "PUT", path, "", &mut Vec::new());
        eventually("a bucket", || {
            drop(put(""));
            Ok(put("/probe").ok())
        })?;
        Ok(store)
    }

    /// The properties of a broker with its tier in this store.
    pub(super) fn properties(&self) -> Vec<String> {
        vec![
            format!("ottla.remote.storage.url=s3://{BUCKET}"),
            format!("rsm.config.storage.s3.endpoint.url=http://{}", self.address),
            "rsm.config.storage.s3.path.style.access.enabled=true".into(),
            "rsm.config.storage.aws.access.key.id=bench".into(),
            "rsm.config.storage.aws.secret.access.key=bench".into(),
        ]
    }

    /// Reads the segments of a topic with parallel ranged GETs.
    pub(super) fn get_all(&self, topic: &str) -> Result<Sample> {
        let (ranges, next) = (self.ranges(topic)?, AtomicUsize::new(0));
        let read = || -> Result<u64> {
            let (mut connection, mut body, mut bytes) = (self.connect()?, Vec::new(), 0);
            while let Some((key, range)) = ranges.get(next.fetch_add(1, Ordering::Relaxed)) {
                let header = format!("Range: bytes={}-{}\r\n", range.start, range.end - 1);
                request(&mut connection, "GET", key, &header, &mut body)?;
                bytes += body.len() as u64;
            }
            Ok(bytes)
        };
        let start = now();
        let bytes = std::thread::scope(|scope| {
            let threads = [(); CONNECTIONS].map(|()| scope.spawn(read));
            let panicked = |_| BenchError::Server("a client thread panicked".into());
            let results = threads.into_iter().map(|it| it.join().map_err(panicked)?);
            results.sum::<Result<u64>>()
        })?;
        Ok(Sample {
            wall: now() - start,
            bytes,
            ..Sample::default()
        })
    }

    /// The paths and ranges of the segments of a topic.
    fn ranges(&self, topic: &str) -> Result<Vec<(String, Range<u64>)>> {
        let (query, mut list) = (format!("?list-type=2&prefix={topic}"), Vec::new());
        request(&mut self.connect()?, "GET", &query, "", &mut list)?;
        let (list, mut ranges) = (String::from_utf8_lossy(&list), Vec::new());
        for object in list.split("<Contents>").skip(1) {
            let field = |tag: &str| Some(object.split_once(tag)?.1.split_once('<')?.0);
            let size = field("<Size>").and_then(|size| size.parse::<u64>().ok());
            if let Some((key, size)) = field("<Key>").zip(size)
                && Path::new(key).extension().is_some_and(|it| it == "log")
            {
                let starts = (0..size).step_by(RANGE as usize);
                ranges.extend(starts.map(|at| (format!("/{key}"), at..size.min(at + RANGE))));
            }
        }
        Ok(ranges)
    }

    fn connect(&self) -> Result<BufReader<TcpStream>> {
        connect(self.address).map(BufReader::new)
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        if self.process.kill().is_ok() {
            self.process.wait().ok();
        }
    }
}

/// Sends a request without a body for `path` in the bucket. HTTP/1.0 keeps the body of the answer in one piece.
fn request(
    connection: &mut BufReader<TcpStream>,
    method: &str,
    path: &str,
    header: &str,
    body: &mut Vec<u8>,
) -> Result<()> {
    let head = format!(
        "{method} /{BUCKET}{path} HTTP/1.0\r\nHost: store\r\nConnection: keep-alive\r\nContent-Length: 0\r\n{header}\r\n"
    );
    let sent = connection.get_mut().write_all(head.as_bytes());
    sent.context("sending a request to the store")?;
    let lines = connection.by_ref().lines().map_while(std::io::Result::ok);
    let lines: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let length = (lines.iter()).find_map(|it| it.strip_prefix("Content-Length: ")?.parse().ok());
    let received = match length {
        Some(length) => {
            body.resize(length, 0);
            connection.read_exact(body)
        }
        None => connection.read_to_end(body).map(drop),
    };
    received.context("receiving an answer of the store")?;
    match lines.first() {
        Some(status) if status.contains(" 20") => Ok(()),
        status => Err(BenchError::Server(format!("the store answers {status:?}"))),
    }
}
