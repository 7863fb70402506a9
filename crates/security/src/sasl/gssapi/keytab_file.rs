//! A keytab that is read again for each login, so that a new key works as soon as the KDC uses it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use ottla_config::input::read_file;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;

use super::keytab::Keytab;
use super::name::KerberosName;

#[derive(Debug)]
pub(super) struct KeytabFile {
    path: PathBuf,
    service: KerberosName,
    keys: ArcSwap<Keytab>,
    /// Why the file cannot be used any more.
    failure: Mutex<Option<String>>,
    /// Held during a read, so that a disk that hangs takes only one thread.
    reading: Arc<tokio::sync::Mutex<()>>,
}

impl KeytabFile {
    pub(super) fn open(path: &Path, service: &KerberosName) -> Result<Self, String> {
        Ok(Self {
            path: path.to_owned(),
            service: service.clone(),
            keys: ArcSwap::from_pointee(read(path, service)?),
            failure: Mutex::default(),
            reading: Arc::default(),
        })
    }

    pub(super) fn keys(&self) -> Arc<Keytab> {
        self.keys.load_full()
    }

    pub(super) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }

    /// Take the keys that the file has now. If it has none, the previous ones stay.
    pub(super) async fn refresh(self: &Arc<Self>) {
        let file = Arc::clone(self);
        let turn = Arc::clone(&self.reading).lock_owned().await;
        let _ = spawn::blocking(move || {
            let _held_to_the_end = turn;
            file.read_again();
        })
        .await;
    }

    fn read_again(&self) {
        let failure = read(&self.path, &self.service)
            .map(|keys| self.keys.store(Arc::new(keys)))
            .err();
        let previous = std::mem::replace(&mut *lock(&self.failure), failure.clone());
        if let (None, Some(error)) = (previous, failure) {
            ottla_runtime::warn!("{error}; the previous keys stay in use");
        }
    }
}

fn read(path: &Path, service: &KerberosName) -> Result<Keytab, String> {
    let bytes = read_file(path).map_err(|error| error.to_string());
    let keys = bytes.and_then(|bytes| Keytab::parse(&bytes, service));
    keys.map_err(|reason| format!("cannot use the keytab {}: {reason}", path.display()))
}
