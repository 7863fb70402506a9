//! Text handling that all other crates share. It does no I/O.
//!
//! | Module | Content |
//! |---|---|
//! | [`properties`] | Java's `.properties` format |
//! | `encoding` | [`decode`] turns the bytes of a text file into text. Record data is never decoded |
//! | `format` | sizes and lists in messages |
//! | `java` | Java's string hash |

mod encoding;
mod format;
mod java;
pub mod properties;

pub use encoding::{BOM, Decoded, EncodingError, check_decoded, decode, strip_bom, trim_bom};
pub use format::{first_of, size, with_rest};
pub use java::java_hash;
