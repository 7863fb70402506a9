//! What the tests of all crates share: random numbers, the choice of seeds, and the way to pass over a test.
//!
//! It is in this crate because all others depend on it. The broker uses none of it, so none of it is in the binary.

mod random;
mod seeds;
mod skip;

pub use random::Random;
pub use seeds::{Seeds, is_default_run, rounds, seed, seeds};
pub use skip::skip;
