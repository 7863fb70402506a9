//! A scrape of `/metrics` on a broker with many partitions.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path as FilePath;

use crate::case::{Case, Measure, Path};
use crate::client::{Client, connect};
use crate::clock::now;
use crate::error::{BenchError, Context, Result};
use crate::sample::Sample;
use crate::server::{Server, free_address};
use crate::testbed::Testbed;

const TOPICS: usize = 20;
const PARTITIONS: usize = 1000;
/// A sample is the mean of this number of scrapes.
const SCRAPES: u32 = 5;

/// One case, with a broker of its own.
pub(crate) fn cases<'a>(program: &'a FilePath, testbed: &'a Testbed) -> Vec<Case<'a>> {
    let mut started = None;
    let measure: Measure<'a> = Box::new(move || {
        let (broker, http): &(Server, SocketAddr) = match &mut started {
            Some(started) => started,
            none => none.insert(start(program, testbed)?),
        };
        let (cpu, start) = (broker.clock.read()?, now());
        let mut bytes = 0;
        for _ in 0..SCRAPES {
            bytes = scrape(*http)?;
        }
        broker.with_usage(Sample {
            wall: (now() - start) / SCRAPES,
            cpu: broker.clock.read()?.saturating_sub(cpu) / SCRAPES,
            bytes,
            requests: 1,
            ..Sample::default()
        })
    });
    vec![Case {
        path: Path::Scrape,
        label: format!("/metrics with {} partitions", TOPICS * PARTITIONS),
        sides: vec![("ottla", measure)],
        targets: Vec::new(),
    }]
}

/// Returns the broker, and the address of its HTTP listener.
fn start(program: &FilePath, testbed: &Testbed) -> Result<(Server, SocketAddr)> {
    let (address, http) = (free_address()?, free_address()?);
    let properties = vec![
        format!("listeners=PLAINTEXT://{address}"),
        format!("ottla.http.listener={http}"),
    ];
    let data = testbed.scratch.join(format!("scrape-{}", address.port()));
    let broker = Server::broker_with(properties, address, program, &data, &testbed.placement)?;
    let mut client = Client::connect(address)?;
    for number in 0..TOPICS {
        client.create_topic(&format!("scraped-{number}"), PARTITIONS)?;
    }
    eprintln!(
        "{}: a scrape has {} bytes",
        program.display(),
        scrape(http)?
    );
    Ok((broker, http))
}

/// The sum of all series of the counter `name`.
pub(crate) fn counter(http: SocketAddr, name: &str) -> Result<u64> {
    let text = std::io::read_to_string(ask(http, "1.0")?).context("reading /metrics")?;
    let value = |line: &str| {
        line.strip_prefix(name)?
            .rsplit(' ')
            .next()?
            .parse::<f64>()
            .ok()
    };
    Ok(text.lines().filter_map(value).sum::<f64>() as u64)
}

/// Returns the size of the response.
pub(crate) fn scrape(http: SocketAddr) -> Result<u64> {
    std::io::copy(&mut ask(http, "1.1")?, &mut std::io::sink()).context("reading /metrics")
}

/// Returns the response after its status. With version 1.0 of HTTP, it is not divided into chunks.
fn ask(http: SocketAddr, version: &str) -> Result<TcpStream> {
    let mut socket = connect(http)?;
    let request =
        format!("GET /metrics HTTP/{version}\r\nHost: {http}\r\nConnection: close\r\n\r\n");
    socket
        .write_all(request.as_bytes())
        .context("asking for /metrics")?;
    let mut status = [0; 12];
    socket.read_exact(&mut status).context("reading /metrics")?;
    if !status.ends_with(b" 200") {
        return Err(BenchError::Malformed(
            String::from_utf8_lossy(&status).into_owned(),
        ));
    }
    Ok(socket)
}
