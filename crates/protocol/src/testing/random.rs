//! Random numbers that follow from a seed (SplitMix64).
//!
//! This is not taken from a library because a seed must mean the same run after every update of the dependencies.

/// A generator of random numbers; `Random(seed)` makes one. It is predictable, and only for tests and benchmarks.
#[derive(Clone, Debug)]
pub struct Random(pub u64);

impl Random {
    /// 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `limit`, which must not be 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.bits() % limit
    }

    /// A number from 0 to below `limit`, which must be positive.
    pub fn below_i64(&mut self, limit: i64) -> i64 {
        assert!(limit > 0, "no number is from 0 to below {limit}");
        self.below(limit.cast_unsigned()).cast_signed()
    }

    /// An index into `len` elements.
    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// True in `percent` of 100 calls.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// One of `choices`, which must not be empty.
    pub fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    /// `len` random bytes.
    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.bits() as u8).collect()
    }

    /// Puts `items` into a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_numbers_are_those_of_splitmix64() {
        let mut random = Random(0);
        assert_eq!(
            [random.bits(), random.bits()],
            [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]
        );
    }

    #[test]
    fn every_choice_and_order_occurs_and_no_other() {
        let mut random = Random(1);
        let numbers: BTreeSet<_> = (0..100).map(|_| random.below_i64(3)).collect();
        assert_eq!(numbers, [0, 1, 2].into());
        assert!((0..1000).all(|_| random.chance(100) && !random.chance(0)));
        let mut orders = BTreeSet::new();
        for _ in 0..100 {
            let mut order = [1, 2, 3];
            random.shuffle(&mut order);
            orders.insert(order);
        }
        assert_eq!(orders.len(), 6);
    }
}
