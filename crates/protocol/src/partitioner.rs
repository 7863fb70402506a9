//! The two common ways in which producers choose the partition of a key.

use crate::murmur2::partition_for_key;

/// A hash function for keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    /// The default of Apache Kafka's Java client.
    #[default]
    Murmur2,
    /// The default of librdkafka. It spreads the empty key over all partitions; here that key goes to partition 0, as
    /// with its `partitioner=consistent`.
    Crc32,
}

impl Partitioner {
    /// Both partitioners.
    pub const ALL: [Self; 2] = [Self::Murmur2, Self::Crc32];

    /// The value of `ottla produce --partitioner`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "crc32",
        }
    }

    /// The client whose default it is.
    pub const fn client(self) -> &'static str {
        match self {
            Self::Murmur2 => "Java",
            Self::Crc32 => "librdkafka",
        }
    }

    /// Also accepts the name of the client, and the values of librdkafka's `partitioner`.
    pub fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "murmur2" | "murmur2_random" | "java" => Some(Self::Murmur2),
            "crc32" | "consistent" | "consistent_random" | "librdkafka" => Some(Self::Crc32),
            _ => None,
        }
    }

    /// The partition of `key` among `count`, which must not be 0.
    pub fn partition(self, key: &[u8], count: usize) -> usize {
        match self {
            Self::Murmur2 => partition_for_key(key, count),
            Self::Crc32 => {
                let mut crc = flate2::Crc::new();
                crc.update(key);
                crc.sum() as usize % count
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_unsigned() {
        // The check value of CRC-32, whose highest bit is set.
        let expected = 0xcbf4_3926_usize % 1000;
        assert_eq!(Partitioner::Crc32.partition(b"123456789", 1000), expected);
    }

    #[test]
    fn each_is_found_by_its_name_and_by_its_client() {
        for it in Partitioner::ALL {
            assert_eq!(
                [it.name(), it.client()].map(Partitioner::named),
                [Some(it); 2]
            );
        }
    }
}
