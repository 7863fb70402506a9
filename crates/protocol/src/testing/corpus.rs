//! Valid inputs for the fuzzers in `tests/fuzz`. A fuzzer that begins with nothing rarely gets past a magic number.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::{env, fs};

/// Fuzzers are slow with large inputs, so these are left out.
const MAX_BYTES: usize = 8192;

/// If `OTTLA_CORPUS` names a directory, store the concatenation of `parts` there as an input for the fuzz target `target`.
///
/// # Panics
///
/// If the file cannot be written.
pub fn add_to_corpus(target: &str, parts: &[&[u8]]) {
    let Some(corpus) = env::var_os("OTTLA_CORPUS") else {
        return;
    };
    let input = parts.concat();
    if input.len() > MAX_BYTES {
        return;
    }
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    let dir = Path::new(&corpus).join(target);
    fs::create_dir_all(&dir).expect("a directory in OTTLA_CORPUS");
    let file = dir.join(format!("{:016x}", hasher.finish()));
    fs::write(file, input).expect("a file in OTTLA_CORPUS");
}
