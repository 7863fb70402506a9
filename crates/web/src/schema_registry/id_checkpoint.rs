//! Keeps the highest schema ids in a file beside the topic. If the only replica of `_schemas` loses records, their ids
//! are still not given to other schemas. The file has the value of the registry's NOOP record.

use std::io;
use std::path::PathBuf;

use ottla_node::broker::Broker;
use ottla_runtime::computation::spawn;
use ottla_schema::State;
use ottla_storage::OsFs;
use ottla_storage::fs::{read_small, write_atomically};

const FILE_NAME: &str = ottla_storage::own_files::SCHEMA_IDS;
const MAX_BYTES: usize = 16 << 20;

fn paths(broker: &Broker) -> Vec<PathBuf> {
    let dirs = broker.partitions().logs().dirs();
    dirs.map(|dir| dir.path().join(FILE_NAME)).collect()
}

/// A state that has nothing but the highest ids.
pub(super) fn load(broker: &Broker) -> State {
    let mut state = State::default();
    let key = state.noop().key;
    for path in paths(broker) {
        let value = read_small(&OsFs, &path, MAX_BYTES).map_err(|error| error.to_string());
        if let Err(reason) = value.and_then(|it| state.apply(0, key.as_bytes(), it.as_deref())) {
            ottla_runtime::warn!(file = %path.display(), "the schema registry ignores its checkpoint: {reason}");
        }
    }
    state
}

/// Write the ids of `state` into each data directory. A failure is only logged, because the topic has them too.
pub(super) async fn save(broker: &Broker, state: &State) {
    for path in paths(broker) {
        let value = state.noop().value.unwrap_or_default();
        let written = spawn::blocking(move || write_atomically(&OsFs, &path, value.as_bytes()));
        if let Err(error) = written
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error.to_string())))
        {
            ottla_runtime::warn!("the schema registry cannot write {FILE_NAME}: {error}");
        }
    }
}
