//! A data directory with an arbitrary journal. The input is the entries of its one frame, whose checksums are right, and
//! then the whole file.
#![no_main]

use std::path::Path;
use std::sync::Arc;

use libfuzzer_sys::fuzz_target;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::record::batch::crc32c;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{OpenMode, write_all_at};
use ottla_storage::inspect::journal;
use ottla_storage::{Fs, Log, LogConfig, Opening};

const BLOCK: usize = 4096;

fuzz_target!(|data: &[u8]| {
    // An entry for the marked log, with the position and the length in the input. Small positions keep the files small.
    let [position, len, rest @ ..] = data else {
        return;
    };
    let (position, len) = ([0, 0, 0, *position], [0, 0, 0, *len]);
    let entry = [&[0; 8 + 16 + 4 + 8][..], &position, &len, b"\x01t", rest].concat();
    replay(&journal_with(&entry));
    replay(data);
});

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
        Log::open(Arc::clone(&fs), dir, None, config, Opening::UNKNOWN, Timestamp(0))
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
