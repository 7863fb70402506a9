//! An unmodified librdkafka producer (kcat) with batches of 16 KiB, which shows the cost of a broker with a real
//! client.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path as FilePath, PathBuf};
use std::process::{Command, Stdio};

use crate::case::{Case, Path};
use crate::clock::now;
use crate::error::{BenchError, Context, Result};
use crate::produce::STOCK_LIMIT;
use crate::sample::Sample;
use crate::testbed::Testbed;

/// Length of a line without the line break.
const LINE_LEN: usize = 200;
const OPTIONS: &str =
    "-p 0 -X acks=1 -X batch.size=16384 -X linger.ms=50 -X compression.codec=none";

/// A single case; none, with a message, if kcat is not installed.
pub(crate) fn cases<'a>(testbed: &'a Testbed, broker_name: &'static str) -> Result<Vec<Case<'a>>> {
    if !is_installed() {
        return Ok(Vec::new());
    }
    let lines = write_lines(
        &testbed.scratch,
        LINE_LEN,
        testbed.settings.stock / (LINE_LEN + 1),
    )?;
    let topic = testbed.create_topic("bench-librdkafka", 1)?;
    Ok(vec![Case {
        path: Path::Librdkafka,
        label: format!("kcat -P, {LINE_LEN} B lines, 16 KiB batches, acks=1"),
        sides: vec![(
            broker_name,
            Box::new(move || produce(testbed, &topic, &lines, OPTIONS)),
        )],
        targets: vec![STOCK_LIMIT],
    }])
}

/// Whether kcat is there; says so if not.
pub(crate) fn is_installed() -> bool {
    let mut kcat = Command::new("kcat");
    let is_there = kcat
        .arg("-V")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok();
    if !is_there {
        eprintln!("SKIPPED librdkafka: kcat is not in the PATH");
    }
    is_there
}

/// Writes a file with `count` lines of `len` bytes, unless it is there already.
pub(crate) fn write_lines(scratch: &FilePath, len: usize, count: usize) -> Result<PathBuf> {
    let path = scratch.join(format!("lines-{len}-{count}"));
    if path.exists() {
        return Ok(path);
    }
    let context = || format!("writing {}", path.display());
    let mut file = BufWriter::new(File::create(&path).context(context())?);
    let alphabet: Vec<u8> = (0..len * 2)
        .map(|at| b'a' + ((at * 7 + at / 13) % 26) as u8)
        .collect();
    for line in 0..count {
        let start = line % len;
        file.write_all(&alphabet[start..start + len])
            .context(context())?;
        file.write_all(b"\n").context(context())?;
    }
    file.flush().context(context())?;
    Ok(path)
}

/// Sends the lines with these options of kcat.
pub(crate) fn produce(
    testbed: &Testbed,
    topic: &str,
    lines: &FilePath,
    options: &str,
) -> Result<Sample> {
    let bytes = lines.metadata().context("looking at the lines")?.len();
    let before = testbed.broker.clock.read()?;
    let start = now();
    let output = Command::new("kcat")
        .args(["-P", "-b", &testbed.broker.address.to_string(), "-t", topic])
        .args(options.split_whitespace())
        .arg("-l")
        .arg(lines)
        .output()
        .context("running kcat")?;
    let wall = now() - start;
    let cpu = testbed.broker.clock.read()? - before;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(BenchError::Server(format!("kcat failed: {message}")));
    }
    // librdkafka decides on the number of requests, so only the bytes matter.
    Ok(Sample {
        cpu,
        wall,
        bytes,
        requests: bytes.div_ceil(16 << 10),
        ..Sample::default()
    })
}
