//! The decoders, for the fuzz targets. Each function panics if a decoder does, or breaks one of its promises.
//!
//! The input is sealed here, because a fuzzer cannot guess a checksum.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ids::BrokerId;
use ottla_storage::Fs;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{OpenMode, write_all_at, write_atomically};
use uuid::Uuid;

use crate::codec::{Kind, seal_with};
use crate::member::MemberId;
use crate::message::{Request, Response};
use crate::store::{self, DIR_NAME, Store};

fn sealed(kind: Kind, content: &[u8]) -> Bytes {
    seal_with(kind, &mut |out| out.extend_from_slice(content)).into()
}

/// Decode `data` as a request and as a response. What is accepted has only this one encoding.
pub fn message(data: &[u8]) {
    let _ = Request::decode(Bytes::copy_from_slice(data));
    let bytes = sealed(Kind::Request, data);
    if let Ok(request) = Request::decode(bytes.clone()) {
        assert_eq!(request.encode(), bytes);
    }
    let bytes = sealed(Kind::Response, data);
    if let Ok(response) = Response::decode(bytes.clone()) {
        assert_eq!(response.encode(), bytes);
    }
}

/// Open a store that has the rest of `data` in the file that the first byte selects. What is accepted can be read, and
/// opened again.
pub fn files(data: &[u8]) {
    let Some((selector, content)) = data.split_first() else {
        return;
    };
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let parent = Path::new("/metadata");
    let id = MemberId {
        node_id: BrokerId(0),
        storage_id: Uuid::nil(),
    };
    Store::create(Arc::clone(&fs), parent, id).expect("the files are in memory");
    let path = |name| parent.join(DIR_NAME).join(name);
    let replace = |name, kind| write_atomically(&*fs, &path(name), &sealed(kind, content));
    let append = |kind: Option<Kind>| {
        let file = fs.open(&path(store::LOG), OpenMode::Write)?;
        let end = file.len()?;
        let Some(frame) = kind.map(|kind| sealed(kind, content)) else {
            return write_all_at(&*file, &[content], end);
        };
        let len = (frame.len() as u32).to_be_bytes();
        write_all_at(&*file, &[&u128::from(end).to_be_bytes(), &len, &frame], end)
    };
    let written = match selector % 6 {
        0 => replace(store::IDENTITY, Kind::Identity),
        1 => replace(store::VOTE, Kind::Vote),
        2 => replace(store::SNAPSHOT, Kind::Snapshot),
        3 => append(Some(Kind::LogEntries)),
        4 => append(Some(Kind::LogTruncation)),
        _ => append(None),
    };
    written.expect("the files are in memory");
    if let Ok(first) = Store::open(Arc::clone(&fs), parent, id.node_id) {
        let entries = |store: &Store| store.log.entries(0..u64::MAX, usize::MAX).ok();
        let second = Store::open(fs, parent, id.node_id).ok();
        assert!(entries(&first).is_some());
        assert_eq!(entries(&first), second.as_ref().and_then(entries));
    }
}
