//! `ottla metadata dump`: prints the records of metadata log segments and snapshots as JSON lines.

use std::io::{BufWriter, ErrorKind, stdout};
use std::path::PathBuf;

use ottla_metadata::dump::{DumpError, dump as dump_file};
use ottla_storage::fs::OsFs;

use super::exit::{Exit, fail};

/// Prints the files in the given order and stops at the first that cannot be read completely.
pub(super) fn dump(files: &[PathBuf]) -> Exit {
    let mut out = BufWriter::new(stdout().lock());
    for file in files {
        match dump_file(&OsFs, file, &mut out) {
            Ok(()) => {}
            // A closed pipe is not an error.
            Err(DumpError::Io { source, .. }) if source.kind() == ErrorKind::BrokenPipe => {
                return Exit::Success;
            }
            Err(error) => return fail(Exit::Failure, &error.to_string()),
        }
    }
    Exit::Success
}
