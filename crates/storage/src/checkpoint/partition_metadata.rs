//! `partition.metadata` contains the topic id of the log in its directory (`PartitionMetadataFile.java`).
//!
//! ```text
//! version: 0
//! topic_id: AAAAAAAAAAAAAAAAAAAAAQ
//! ```

use std::io;
use std::path::Path;

use ottla_protocol::ids::TopicId;

use crate::checkpoint::uuid_text;
use crate::error::OpenError;
use crate::fs::{Fs, OpenMode, read_small, write_all_at};

/// File name.
pub const FILE_NAME: &str = "partition.metadata";
const MAX_FILE: usize = 4096;

/// Format the file.
pub fn format(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Parse the file; `None` if it is invalid.
pub fn parse(text: &str) -> Option<TopicId> {
    let mut lines = text.lines();
    let version = lines.next()?.strip_prefix("version: ")?;
    let id = lines.next()?.strip_prefix("topic_id: ")?;
    let id = uuid_text::parse(id.trim())?;
    (version.trim() == "0" && !id.is_nil()).then_some(TopicId(id))
}

/// Whether a log whose file has the id `found` belongs to the topic with the id `topic`.
///
/// One wrong bit changes one character, which holds six bits of the id. Two random ids are never that close, so such a file
/// is damaged. Taking it for that of a deleted topic would replace the log by an empty one.
pub fn belongs_to(found: TopicId, topic: TopicId) -> bool {
    let is_random = topic.0.get_variant() == uuid::Variant::RFC4122;
    let wrong_bits = (found.0.as_u128() ^ topic.0.as_u128()).count_ones();
    found == topic || is_random && wrong_bits <= 6
}

/// Read the topic id of the log in `dir`, if it has one. A file that was not written to its end counts as missing: a
/// power failure leaves it if the file was never synced.
pub(crate) fn read(fs: &dyn Fs, dir: &Path) -> Result<Option<TopicId>, OpenError> {
    let path = dir.join(FILE_NAME);
    let io = |error| OpenError::Io {
        dir: dir.to_owned(),
        error,
    };
    let bytes = read_small(fs, &path, MAX_FILE).map_err(io)?;
    let Some(bytes) = bytes.filter(|bytes| !is_unfinished(bytes)) else {
        return Ok(None);
    };
    let parsed = std::str::from_utf8(&bytes).ok().and_then(parse);
    parsed.map(Some).ok_or_else(|| OpenError::Corrupt {
        path,
        what: "contains no valid topic id".to_owned(),
    })
}

/// Whether these bytes are only the beginning of the file, or nothing, perhaps followed by zeros.
fn is_unfinished(bytes: &[u8]) -> bool {
    let written = bytes.iter().rposition(|byte| *byte != 0);
    let written = &bytes[..written.map_or(0, |last| last + 1)];
    let whole = format(TopicId::METADATA);
    let before_id = whole.rfind(' ').map_or(0, |space| space + 1);
    let head = &written[..written.len().min(before_id)];
    written.len() < whole.len() && whole.as_bytes().starts_with(head)
}

/// Check that the topic id `found` in `dir` is the expected one, or write it if there is none or it is damaged.
/// Returns the id, and whether it was written and must be synced.
pub(crate) fn check(
    fs: &dyn Fs,
    dir: &Path,
    found: Option<TopicId>,
    expected: Option<TopicId>,
) -> Result<(Option<TopicId>, bool), OpenError> {
    match (found, expected) {
        (Some(found), Some(expected)) if !belongs_to(found, expected) => Err(OpenError::TopicId {
            dir: dir.to_owned(),
            found,
            expected,
        }),
        (_, Some(expected)) if found != Some(expected) => {
            if let Some(found) = found {
                tracing::warn!(dir = %dir.display(), %found, %expected, "correcting the damaged topic id in {FILE_NAME}");
            }
            write(fs, dir, expected).map_err(|error| OpenError::Io {
                dir: dir.to_owned(),
                error,
            })?;
            Ok((Some(expected), true))
        }
        (None, None) => {
            remove_unfinished(fs, dir).map_err(|error| OpenError::Io {
                dir: dir.to_owned(),
                error,
            })?;
            Ok((None, false))
        }
        (found, _) => Ok((found, false)),
    }
}

/// Delete a file that has no topic id, because Apache Kafka does not start with it.
fn remove_unfinished(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    let path = dir.join(FILE_NAME);
    match fs.stat(&path)? {
        Some(_) => fs.remove_file(&path),
        None => Ok(()),
    }
}

/// Write the file without a sync. The first flush of the log syncs it.
fn write(fs: &dyn Fs, dir: &Path, topic_id: TopicId) -> io::Result<()> {
    let file = fs.open(&dir.join(FILE_NAME), OpenMode::Truncate)?;
    write_all_at(&*file, &[format(topic_id).as_bytes()], 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_beginning_of_the_file_is_unfinished_and_nothing_else_is() {
        let text = format(TopicId::METADATA).into_bytes();
        for len in 0..text.len() {
            assert!(is_unfinished(&text[..len]));
            assert!(is_unfinished(&[&text[..len], &[0; 43]].concat()));
        }
        assert!(!is_unfinished(&text) && !is_unfinished(b"version: 1\n"));
    }

    #[test]
    fn no_wrong_bit_gives_a_log_to_another_topic() {
        let topic = TopicId(uuid::Uuid::new_v4());
        assert!(!belongs_to(TopicId(uuid::Uuid::new_v4()), topic));
        let dir = tempfile::tempdir().unwrap();
        let fs = crate::fs::OsFs;
        for bit in 0..format(topic).len() * 8 {
            let mut damaged = format(topic).into_bytes();
            damaged[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(dir.path().join(FILE_NAME), damaged).unwrap();
            // An invalid file keeps the log closed.
            if let Ok(found) = read(&fs, dir.path()) {
                check(&fs, dir.path(), found, Some(topic)).unwrap();
                assert_eq!(read(&fs, dir.path()).unwrap(), Some(topic), "bit {bit}");
            }
        }
    }

    #[test]
    fn formatted_text_can_be_parsed() {
        let text = format(TopicId::METADATA);
        assert_eq!(text, "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(parse(&text), Some(TopicId::METADATA));
        assert_eq!(parse(&(text + "\n")), Some(TopicId::METADATA));
        for broken in [
            "",
            "version: 1\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ",
            "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA",
            "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQA",
            "version: 0\ntopic_id: AAAAAAAAAAA AAAAAAAAAQ",
        ] {
            assert_eq!(parse(broken), None, "{broken:?}");
        }
    }
}
