//! Reads the figures that Apache Kafka's tools print. Their percentiles are whole milliseconds.

use std::time::Duration;

use crate::sample::{Counts, Sample};

/// The last summary of `kafka-producer-perf-test`, if it has sent `records`.
pub(super) fn of_producer(lines: &[String], records: usize) -> Option<Sample> {
    let parts: Vec<_> = lines
        .iter()
        .rfind(|line| line.contains("records sent"))?
        .split(", ")
        .collect();
    let figure = |name: &str| {
        let part = parts.iter().find(|part| part.contains(name))?;
        part.split(' ').next()?.parse::<f64>().ok()
    };
    if figure("records sent")? != records as f64 {
        return None;
    }
    // This includes the three or four requests with which a producer starts.
    let total = lines
        .iter()
        .find(|line| line.starts_with("producer-metrics:request-total:"));
    let total = total.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    Some(Sample {
        counts: Counts {
            requests: total.map(|total| total as u64),
            ..Counts::default()
        },
        mean: nanos(figure("avg latency")?),
        p50: nanos(figure("50th")?),
        p99: nanos(figure("99th")?),
        ..at_rate(records, figure("records/sec")?)?
    })
}

/// The result of `kafka-consumer-perf-test` without the time for joining the group, if it has read `records`.
pub(super) fn of_consumer(lines: &[String], records: usize) -> Option<Sample> {
    let fields: Vec<_> = lines.last()?.split(", ").collect();
    let (read, rate): (usize, f64) = (fields.get(4)?.parse().ok()?, fields.get(9)?.parse().ok()?);
    at_rate(records, rate).filter(|_| read == records)
}

/// The result of `kafka-e2e-latency`, which sends `records` one at a time.
pub(super) fn of_round_trips(lines: &[String], records: usize) -> Option<Sample> {
    let figure = |name: &str| {
        let (_, rest) = lines.iter().find_map(|line| line.split_once(name))?;
        rest.split([' ', ',']).next()?.parse::<f64>().ok()
    };
    let mean = figure("Avg latency: ")?;
    Some(Sample {
        counts: Counts {
            requests: Some(records as u64),
            ..Counts::default()
        },
        mean: nanos(mean),
        p50: nanos(figure("50th = ")?),
        p99: nanos(figure("99th = ")?),
        ..at_rate(records, 1e3 / mean)?
    })
}

fn at_rate(records: usize, per_second: f64) -> Option<Sample> {
    Some(Sample {
        wall: Duration::try_from_secs_f64(records as f64 / per_second).ok()?,
        requests: records as u64,
        bytes: (records * super::RECORD_LEN) as u64,
        ..Sample::default()
    })
}

fn nanos(millis: f64) -> u32 {
    (millis * 1e6).round() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn a_producer_that_lost_records_has_no_result() {
        let output = lines(
            "Warmup first 5 records.\n\
             2000 steady state records sent, 1000.000000 records/sec (0.95 MB/sec), 3.25 ms avg latency, \
             20.00 ms max latency, 3 ms 50th, 6 ms 95th, 8 ms 99th, 19 ms 99.9th.",
        );
        let sample = of_producer(&output, 2000).unwrap();
        assert_eq!(sample.wall, Duration::from_secs(2));
        let latencies = (sample.mean, sample.p50, sample.p99);
        assert_eq!(latencies, (3_250_000, 3_000_000, 8_000_000));
        assert!(of_producer(&output, 2001).is_none());
    }

    #[test]
    fn consumers_and_round_trips_are_read() {
        let output =
            lines("10:00:00:000, 10:00:05:000, 1.9, 0.38, 2000, 400.0, 4000, 1000, 1.9, 2000.0");
        assert_eq!(of_consumer(&output, 2000).unwrap().wall.as_millis(), 1000);
        assert!(of_consumer(&output, 3000).is_none());
        let output =
            lines("0\t9.1\nAvg latency: 0.5000 ms\nPercentiles: 50th = 0, 99th = 2, 99.9th = 7");
        let sample = of_round_trips(&output, 4000).unwrap();
        assert_eq!((sample.wall.as_millis(), sample.p99), (2000, 2_000_000));
    }
}
