//! A data directory with an arbitrary journal. The input is the position, the length and the batches of its one
//! entry, with valid checksums, and then the whole file.
#![no_main]

use std::path::Path;
use std::sync::Arc;

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_fuzz::batches::{valid_batches, with_checksums};
use ottla_protocol::ids::Timestamp;
use ottla_protocol::record::batch::crc32c;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{OpenMode, write_all_at};
use ottla_storage::inspect::journal;
use ottla_storage::{Fs, Log, LogConfig, Opening};

const BLOCK: usize = 4096;

fn fill_corpus() {
    for batch in valid_batches() {
        let len = u8::try_from(batch.len()).expect("a small batch");
        add_to_corpus("journal", &[&[0, len], &batch]);
        add_to_corpus("journal", &[&journal_with(&entry(0, len, &batch))]);
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let [position, len, rest @ ..] = data else {
        return;
    };
    replay(&journal_with(&entry(
        *position,
        *len,
        &with_checksums(rest, 0),
    )));
    replay(data);
}

/// An entry for the marked log. Small positions keep the files small.
fn entry(position: u8, len: u8, batches: &[u8]) -> Vec<u8> {
    let numbers = [0, 0, 0, position, 0, 0, 0, len];
    [&[0; 8 + 16 + 4 + 8][..], &numbers, b"\x01t", batches].concat()
}

fn sealed(fields: &[&[u8]]) -> Vec<u8> {
    let bytes = fields.concat();
    [&crc32c(&bytes).to_be_bytes()[..], &bytes].concat()
}

fn journal_with(entries: &[u8]) -> Vec<u8> {
    let (block, position) = ((BLOCK as u32).to_be_bytes(), (BLOCK as u64).to_be_bytes());
    let mut file = sealed(&[b"OTTLAJNL", &[0, 0, 0, 1], &block, &position, &[0; 8]]);
    file.resize(BLOCK, 0);
    let len = (20 + entries.len() as u32).to_be_bytes();
    file.extend(sealed(&[b"JFRM", &len, &[0; 8], entries]));
    file
}

fn replay(bytes: &[u8]) {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let (data, dir) = (Path::new("/data"), Path::new("/data/t-0"));
    let open = || {
        let config = LogConfig::default();
        Log::open(
            Arc::clone(&fs),
            dir,
            None,
            config,
            Opening::UNKNOWN,
            Timestamp(0),
        )
    };
    open().expect("an empty log");
    let mark = fs.open(&dir.join("0.journal.cleaned"), OpenMode::Create);
    mark.expect("the mark of generation 0");
    let file = fs.open(&data.join(journal::FILE_NAME), OpenMode::Create);
    write_all_at(&*file.expect("a file"), &[bytes], 0).expect("a write");
    journal::verify(&*fs, data, None);
    if journal::replay(&fs, data).is_ok() {
        assert_eq!(journal::verify(&*fs, data, None), []);
        // It is refused if it seems to have a batch of a later format.
        drop(open());
    }
}
