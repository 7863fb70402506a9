//! `meta.properties` and `partition.metadata`: a file that can be parsed is the same after formatting and parsing
//! again.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_fuzz::log_files::with_file;
use ottla_storage::meta_properties::MetaProperties;
use ottla_storage::partition_metadata;

fn fill_corpus() {
    let id = "bj2hhP8DQ0udVz6rHSpoDQ";
    for text in [
        format!("#a\\u00e4\nversion=1\ncluster.id={id}\nnode.id : 1\ndirectory.id=\\\n  {id}\n"),
        format!("version=0\nbroker.id=1\ncluster.id={id}\n"),
        format!("version: 0\ntopic_id: {id}"),
        format!("\x01version: 0\ntopic_id: {id}"),
    ] {
        add_to_corpus("meta_properties", &[text.as_bytes()]);
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(meta) = MetaProperties::parse(&text) {
        assert_eq!(MetaProperties::parse(&meta.format()), Ok(meta));
    }
    if let Some(id) = partition_metadata::parse(&text) {
        assert_eq!(
            partition_metadata::parse(&partition_metadata::format(id)),
            Some(id)
        );
    }
    with_file("partition.metadata", data);
}
