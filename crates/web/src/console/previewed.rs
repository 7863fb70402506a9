//! The records that a preview has found, in a form that fits into a hidden field.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use super::digest::digest;
use super::stored_record::StoredRecord;

#[derive(Clone, Debug, Default, Hash, PartialEq, Eq)]
pub(super) struct Previewed {
    /// It does not depend on which partition has answered first.
    digest: u64,
    /// The offset of the last record in each partition. Timestamps would be no bound, because producers choose them.
    last: BTreeMap<i64, i64>,
}

/// The records that `ottla consume --json` has printed, each with its partition and offset.
fn lines(output: &[u8]) -> impl Iterator<Item = (&[u8], (i64, i64))> {
    let lines = output.split_inclusive(|byte| *byte == b'\n');
    lines.filter_map(|line| Some((line, StoredRecord::all_in(line).next()?.place()?)))
}

impl Previewed {
    pub(super) fn from_bytes(output: &[u8]) -> Self {
        let mut previewed = Self::default();
        for (line, (partition, offset)) in lines(output) {
            previewed.add(line, partition, offset);
        }
        previewed
    }

    fn add(&mut self, line: &[u8], partition: i64, offset: i64) {
        self.digest = self.digest.wrapping_add(digest(line));
        self.last.insert(partition, offset);
    }

    /// Reads what [`Display`] has written. Any other text stands for no records.
    pub(super) fn parse(text: &str) -> Self {
        let mut parts = text.split(',');
        let digest = parts.next().and_then(|it| it.parse().ok()).unwrap_or(0);
        let last = parts.filter_map(|part| {
            let (partition, offset) = part.split_once('=')?;
            partition.parse().ok().zip(offset.parse().ok())
        });
        Self {
            digest,
            last: last.collect(),
        }
    }

    /// The previewed records among those of a later run of the search. `None` if they are not all there.
    pub(super) fn among(&self, output: &[u8]) -> Option<Vec<u8>> {
        let mut kept = Vec::new();
        let mut found = Self::default();
        for (line, (partition, offset)) in lines(output) {
            if self
                .last
                .get(&partition)
                .is_some_and(|last| offset <= *last)
            {
                kept.extend_from_slice(line);
                found.add(line, partition, offset);
            }
        }
        (found == *self).then_some(kept)
    }
}

impl Display for Previewed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.digest)?;
        self.last
            .iter()
            .try_for_each(|(partition, offset)| write!(f, ",{partition}={offset}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(places: &[(i64, i64)]) -> Vec<u8> {
        let line = |(partition, offset): &(i64, i64)| {
            format!("{{\"partition\":{partition},\"offset\":{offset}}}\n")
        };
        places.iter().map(line).collect::<String>().into_bytes()
    }

    #[test]
    fn newer_records_are_left_out_and_missing_ones_are_noticed() {
        let previewed = Previewed::parse(
            &Previewed::from_bytes(&output(&[(0, 3), (0, 5), (1, 0)])).to_string(),
        );
        let later = output(&[(1, 0), (2, 0), (0, 3), (0, 5), (0, 6)]);
        assert_eq!(
            previewed.among(&later),
            Some(output(&[(1, 0), (0, 3), (0, 5)]))
        );
        assert_eq!(previewed.among(&output(&[(0, 5), (1, 0)])), None);
    }
}
