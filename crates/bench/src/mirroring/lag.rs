//! The time from the source's acknowledgement of a batch until a consumer of the mirror has it.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::link::Link;
use super::load::{BATCH_LEN, PARTITIONS, TOPIC, sleep_until};
use crate::client::Client;
use crate::clock::now;
use crate::drive::nanos;
use crate::error::{BenchError, Result};
use crate::fetch_response;
use crate::frame_reader::FrameReader;
use crate::produce::ToBroker;
use crate::request::Template;
use crate::sample::Sample;
use crate::stats::percentile;

/// The time between two batches. The partitions take turns.
const INTERVAL: Duration = Duration::from_millis(2);
/// These take more than 5 s, so each sample includes the mirror's periodic work on topics and groups.
const ROUNDS: usize = 110;
const FETCH_LEN: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(120);

/// A time for each batch, as `times[partition][round]`.
type Times = Vec<Vec<Instant>>;

/// A batch that the consumer has before the producer has its acknowledgement counts with a lag of 0.
pub(super) fn measure(link: &mut Link<'_>) -> Result<Sample> {
    let bytes = link.prepare(ROUNDS)?;
    let (mirror, first, records) = (link.target.address, link.load.end(), link.load.records());
    let start = now();
    let (acknowledged, received) = std::thread::scope(|scope| {
        let consumer = scope.spawn(move || consume(mirror, first, records));
        (produce(link), consumer.join())
    });
    let wall = now() - start;
    let acknowledged = acknowledged?;
    let received = received.map_err(|_| BenchError::Server("the consumer panicked".into()))??;
    link.await_copy()?;
    let pairs = acknowledged.iter().flatten().zip(received.iter().flatten());
    let mut lags: Vec<u32> = pairs
        .map(|(from, to)| nanos(*from, *to.max(from)))
        .collect();
    Ok(Sample {
        wall,
        bytes,
        requests: lags.len() as u64,
        p50: percentile(&mut lags, 50),
        p99: percentile(&mut lags, 99),
        ..Sample::default()
    })
}

/// Returns when each batch was acknowledged.
fn produce(link: &mut Link<'_>) -> Result<Times> {
    let unused = Template::produce(TOPIC, 0, &bytes::Bytes::new())?;
    let mut producer = ToBroker::one_at_a_time_to(link.source.address, unused)?;
    let (mut times, mut due) = (vec![Vec::new(); PARTITIONS], now());
    for _ in 0..ROUNDS {
        let batch = link.load.next_batch();
        for (partition, times) in times.iter_mut().enumerate() {
            let mut request = Template::produce_to(TOPIC, partition..partition + 1, &batch, -1)?;
            due += INTERVAL;
            sleep_until(due);
            producer.turn_with(&mut request)?;
            times.push(now());
        }
    }
    Ok(times)
}

/// Returns when each batch from the offset `first` on was received. A batch has this number of `records`.
fn consume(mirror: SocketAddr, first: i64, records: usize) -> Result<Times> {
    let mut responses = FrameReader::new(Client::connect(mirror)?.into_socket());
    let mut fetch = Template::fetch(TOPIC, PARTITIONS, FETCH_LEN)?;
    let (mut times, start) = (vec![Vec::new(); PARTITIONS], now());
    while times.iter().any(|times| times.len() < ROUNDS) {
        if now() - start > TIMEOUT {
            return Err(BenchError::Server(format!(
                "the mirror lacks records after {TIMEOUT:?}"
            )));
        }
        for (partition, times) in times.iter().enumerate() {
            fetch.set_offset(partition, first + (times.len() * records) as i64);
        }
        let sent = fetch.send(responses.socket())?;
        let batches = count_batches(&mut responses, sent)?;
        let received = now();
        for (times, batches) in times.iter_mut().zip(batches) {
            times.extend(std::iter::repeat_n(received, batches));
        }
    }
    Ok(times)
}

/// Reads a response, and returns the number of whole batches of each partition.
fn count_batches(responses: &mut FrameReader, correlation_id: i32) -> Result<[usize; PARTITIONS]> {
    let mut batches = [0; PARTITIONS];
    fetch_response::begin(responses, correlation_id)?;
    // One topic with its name.
    responses.compact_count()?;
    responses.skip_compact()?;
    for _ in 0..responses.compact_count()? {
        let (index, len) = fetch_response::begin_partition(responses)?;
        let unknown = || BenchError::Malformed(format!("partition {index} was not requested"));
        *batches.get_mut(index as usize).ok_or_else(unknown)? = len / BATCH_LEN;
        responses.skip(len)?;
        responses.skip_tags()?;
    }
    responses.skip_rest()?;
    Ok(batches)
}
