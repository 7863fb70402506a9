//! What the tests of all crates share: random numbers, the choice of seeds, the way to pass over a test, and the way to
//! hand an input to the fuzzers.
//!
//! It is in this crate because all others depend on it. The broker uses none of it, so none of it is in the binary.

mod corpus;
mod random;
pub mod seeds;
pub mod skip;

pub use corpus::add_to_corpus;
pub use random::Random;
pub use seeds::{Seeds, is_default_run, rounds, seed, seeds};
pub use skip::skip;
