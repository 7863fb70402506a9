//! How much memory a connection prepares for what it reads next.
//!
//! Consumers send a hundred bytes at a time, producers tens of kilobytes. A buffer for the latter costs a consumer more
//! than reading its request, because it is never in the CPU's cache.

/// The least memory for a read. It holds the usual requests that a client has in flight, and a client's first message if it
/// speaks another protocol: bytes that are still unread when the connection is closed reset it.
const MIN: usize = 4096;

/// An estimate of the next read from those before.
#[derive(Debug)]
pub(crate) struct ExpectedBytes {
    bytes: usize,
    max: usize,
}

impl ExpectedBytes {
    /// Nothing was read yet. Estimates are at most `max`.
    pub(crate) const fn new(max: usize) -> Self {
        Self { bytes: MIN, max }
    }

    /// The memory for the next read.
    pub(crate) const fn get(&self) -> usize {
        self.bytes
    }

    /// A read has returned this many bytes. After a long one, several short ones must follow until little is expected.
    #[inline]
    pub(crate) fn learn(&mut self, read: usize) {
        let bytes = read.saturating_mul(2).max(self.bytes / 2);
        self.bytes = bytes.clamp(MIN, self.max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_reads_are_expected_at_once_and_forgotten_slowly() {
        let mut expected = ExpectedBytes::new(65_536);
        let mut after = |read| {
            expected.learn(read);
            expected.get()
        };
        let reads = [100, 20_000, 100, 100, 70_000, 0, usize::MAX];
        let expected = [4096, 40_000, 20_000, 10_000, 65_536, 32_768, 65_536];
        assert_eq!(reads.map(&mut after), expected);
    }
}
