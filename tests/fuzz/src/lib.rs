//! What several fuzz targets share.
//!
//! A target begins with the valid inputs that unit tests have passed to [`add_to_corpus`], or with those that its own
//! function `fill_corpus` makes.

pub mod batches;
pub mod log_files;
pub mod memory;

pub use ottla_protocol::testing::add_to_corpus;
