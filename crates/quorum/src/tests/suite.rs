//! openraft's own tests of a storage, on ours.

use std::path::Path;
use std::sync::{Arc, Mutex};

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use ottla_storage::Fs;
use ottla_storage::fs::crash::CrashFs;

use super::ledger::Ledger;
use super::{DIR, member};
use crate::MemberId;
use crate::engine::applier::Applier;
use crate::engine::disk::Disk;
use crate::engine::log_storage::LogStorage;
use crate::raft_types::Types;
use crate::store::Store;

/// The suite numbers its nodes.
impl From<u64> for MemberId {
    fn from(number: u64) -> Self {
        member(number as i32, 0)
    }
}

struct NewStore;

impl StoreBuilder<Types, LogStorage, Applier> for NewStore {
    async fn build(&self) -> Result<((), LogStorage, Applier), StorageError<Types>> {
        let (fs, dir) = (Arc::new(CrashFs::default()) as Arc<dyn Fs>, Path::new(DIR));
        let store = Store::create(Arc::clone(&fs), dir, member(0, 0)).unwrap();
        let ledger = Ledger::boxed(fs, dir, &Arc::default(), &Arc::default());
        let disk = Disk::new(store, Arc::new(Mutex::new(ledger)));
        let applier = Applier::load(disk.clone(), Arc::default()).await.unwrap();
        Ok(((), LogStorage(disk), applier))
    }
}

#[tokio::test(start_paused = true)]
async fn the_storage_suite_of_openraft_passes() {
    Suite::test_all(NewStore).await.unwrap();
}
