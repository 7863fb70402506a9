//! Three voters on real files, threads and clocks.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ottla_protocol::ids::BrokerId;
use ottla_storage::OsFs;
use ottla_storage::lock::lock;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::ledger::{History, Ledger, Signs};
use super::{member_record, peer};
use crate::{CallError, Elections, Lane, Quorum, Settings, Transport};

/// The voters by address, which call each other directly.
#[derive(Default)]
struct Voters(Mutex<BTreeMap<String, Arc<dyn Quorum>>>);

impl Transport for Voters {
    fn call<'a>(
        &'a self,
        address: &'a str,
        _: Lane,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        let voter = lock(&self.0).get(address).cloned();
        Box::pin(async move {
            let voter = voter.ok_or(CallError::Failed("refused".to_owned()))?;
            Ok(voter.handle(request).await)
        })
    }
}

impl Voters {
    fn start(self: &Arc<Self>, node: i32, dir: &Path, history: &Arc<Mutex<History>>) -> Arc<Signs> {
        let settings = Settings {
            node_id: BrokerId(node),
            contact: member_record(node).contact,
            voters: (1..=3).map(peer).collect(),
            dir: dir.join(node.to_string()),
            fetch_timeout: Duration::from_secs(1),
            snapshot_bytes: 1000,
        };
        let signs = Arc::default();
        let ledger = Ledger::boxed(Arc::new(OsFs), &settings.dir, history, &signs);
        let transport = Arc::clone(self);
        let voter = crate::start(
            settings,
            Elections::AfterTimeout,
            Arc::new(OsFs),
            ledger,
            transport,
            &Handle::current(),
        );
        lock(&self.0).insert(peer(node).address, voter.unwrap());
        signs
    }

    /// Propose until the entry is acknowledged. A busy machine can cause an election at any time.
    async fn commit(&self, entry: Bytes) {
        loop {
            let voters: Vec<_> = lock(&self.0).values().cloned().collect();
            for voter in voters {
                if let Some(leadership_token) = voter.status().state.leadership_token
                    && voter.propose(leadership_token, entry.clone()).await.is_ok()
                {
                    return;
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn stop(&self) {
        let voters = std::mem::take(&mut *lock(&self.0));
        for voter in voters.into_values() {
            voter.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_its_entries_over_a_restart_and_a_lost_disk() {
    let dir = tempfile::tempdir().unwrap();
    let (voters, history) = (Arc::<Voters>::default(), Arc::<Mutex<History>>::default());
    let run = async {
        for round in 0..2 {
            let signs = [1, 2, 3].map(|node| voters.start(node, dir.path(), &history));
            for number in 0..20 {
                voters.commit(vec![20 * round + number; 100].into()).await;
            }
            while (signs.iter()).any(|it| it.applied() < lock(&history).entries.len()) {
                sleep(Duration::from_millis(10)).await;
            }
            voters.stop().await;
            std::fs::remove_dir_all(dir.path().join("3")).unwrap();
        }
    };
    timeout(Duration::from_secs(300), run).await.unwrap();
    let mut history = lock(&history);
    assert_eq!(history.broken, []);
    history.entries.dedup();
    assert!(history.entries.iter().map(|entry| entry[0]).eq(0..40));
}
