//! Chooses the partition of each record of `ottla produce`, so that it joins the other records of its key.

use std::cell::Cell;

use ottla_client::dead_letter;
use ottla_client::producer::ProducerRecord;
use ottla_protocol::partitioner::Partitioner;

use crate::connect::notice;

/// The flags that decide about partitions.
pub(super) struct Placement {
    pub(super) topic: String,
    pub(super) partition: Option<i32>,
    pub(super) partitioner: Option<Partitioner>,
    pub(super) repartition: bool,
    pub(super) has_warned: Cell<bool>,
}

impl Placement {
    /// The partition among `count` for a record as it is written, or `None` if neither the flags nor the input give
    /// one. The record has the partition of the input, and `source` is the topic that the input names.
    pub(super) fn partition(
        &self,
        record: &ProducerRecord<'_>,
        source: Option<&[u8]>,
        count: usize,
    ) -> Option<i32> {
        let by_key = || i32::try_from(self.partitioner?.partition(record.key?, count)).ok();
        self.partition
            .or_else(|| self.kept(record, source, count))
            .or_else(by_key)
    }

    /// The partition that the input has for a record, if that is valid for this topic.
    fn kept(
        &self,
        record: &ProducerRecord<'_>,
        source: Option<&[u8]>,
        count: usize,
    ) -> Option<i32> {
        if self.repartition {
            return None;
        }
        let exists = |partition: i32| usize::try_from(partition).is_ok_and(|it| it < count);
        if source.is_some_and(|it| it != self.topic.as_bytes()) {
            if let Some(original) = dead_letter::partition_in(record.headers, &self.topic) {
                return Some(original).filter(|it| exists(*it));
            }
            if self.partitioner.is_some() {
                return None;
            }
        }
        let partition = record.partition?;
        if !exists(partition) {
            if !self.has_warned.replace(true) {
                notice(&format!(
                    "warning: the input has partition {partition}, but the topic has only {count} from 0. Records of \
                     the partitions that it lacks are placed by their keys; --repartition does that for all"
                ));
            }
            return None;
        }
        // librdkafka puts the empty key into any partition.
        let is_misplaced = |key: &[u8]| {
            let usual = Partitioner::ALL.map(|it| it.partition(key, count));
            !key.is_empty() && !usual.contains(&(partition as usize))
        };
        if !self.has_warned.get() && record.key.is_some_and(is_misplaced) {
            self.has_warned.set(true);
            notice(&format!(
                "warning: a record keeps its partition {partition}, but producers would put its key into another of the \
                 {count} partitions. If the source has fewer partitions, use --repartition"
            ));
        }
        Some(partition)
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Timestamp;

    use super::*;

    #[test]
    fn a_record_returns_to_its_partition_unless_a_flag_says_otherwise() {
        let crc32 = Partitioner::Crc32.partition(b"key", 1000) as i32;
        assert!(crc32 > 2);
        let chosen = Some(Partitioner::Crc32);
        // The record is from partition 1 of its source, and has failed in partition 2 of its origin.
        for (source, origin, partitioner, repartition, expected) in [
            (Some("t"), "t", None, false, Some(1)),
            (Some("t"), "t", chosen, false, Some(1)),
            (Some("t"), "t", chosen, true, Some(crc32)),
            (Some("dlq"), "t", None, false, Some(2)),
            (Some("dlq"), "t", chosen, false, Some(2)),
            (Some("dlq"), "t", None, true, None),
            (Some("dlq"), "other", None, false, Some(1)),
            (Some("dlq"), "other", chosen, false, Some(crc32)),
            (None, "t", chosen, false, Some(1)),
        ] {
            let placement = Placement {
                topic: "t".to_owned(),
                partition: None,
                partitioner,
                repartition,
                has_warned: Cell::new(true),
            };
            let record = ProducerRecord {
                partition: Some(1),
                timestamp: Timestamp(0),
                key: Some(b"key"),
                value: None,
                headers: &[
                    (b"__connect.errors.topic", Some(origin.as_bytes())),
                    (b"__connect.errors.partition", Some(b"2")),
                ],
            };
            assert_eq!(
                placement.partition(&record, source.map(str::as_bytes), 1000),
                expected,
                "{source:?} {origin} {partitioner:?} {repartition}"
            );
        }
    }
}
