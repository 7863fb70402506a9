//! Values of `__remote_log_metadata`, separated by the bytes `--`: decodes and applies them, and names the objects.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_tiering::catalog::Catalog;
use ottla_tiering::object_key::{ObjectKind, object_key};
use ottla_tiering::record::MetadataRecord;

fuzz_target!(|data: &[u8]| {
    let (mut catalog, mut rest) = (Catalog::default(), data);
    while !rest.is_empty() {
        let end = rest.windows(2).position(|pair| pair == b"--");
        let (value, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = after.get(2..).unwrap_or_default();
        if let Ok(Some(record)) = MetadataRecord::decode(value) {
            let again = MetadataRecord::decode(&record.encode().expect("a value"));
            assert_eq!(again.expect("a record").as_ref(), Some(&record));
            catalog.apply(record);
        }
    }
    for segment in catalog
        .partitions()
        .flat_map(|(_, segments)| segments.copied())
    {
        assert!(segment.start < segment.end, "{segment:?}");
        object_key("", segment, ObjectKind::Log);
    }
});
