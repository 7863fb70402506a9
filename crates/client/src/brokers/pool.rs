//! Connections to one broker that each carry one request at a time, so that no request waits behind another one.

use std::sync::Mutex;
use std::time::Duration;

use ottla_storage::lock::lock;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Maximum number of connections of a pool. Further requests wait for one of them.
const MAX_CONNECTIONS: usize = 256;
/// Connections that were not needed for so long are closed at the next request.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// A bounded pool of connections to one broker.
#[derive(Debug)]
pub(super) struct Pool<C> {
    permits: Semaphore,
    /// With the time of their last response, the latest one last.
    idle: Mutex<Vec<(C, Instant)>>,
}

impl<C> Default for Pool<C> {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(MAX_CONNECTIONS),
            idle: Mutex::default(),
        }
    }
}

impl<C> Pool<C> {
    /// Run `exchange` with an idle connection, or with none if it has to open one. It returns the connection with the
    /// response. After an error, or if the caller gives up, the connection is not used again: a response may still come.
    pub(super) async fn with_connection<T, E, F>(
        &self,
        exchange: impl FnOnce(Option<C>) -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<(C, T), E>>,
    {
        // The semaphore is never closed.
        let _permit = self.permits.acquire().await;
        match exchange(self.take()).await {
            Ok((connection, response)) => {
                lock(&self.idle).push((connection, Instant::now()));
                Ok(response)
            }
            Err(error) => {
                // If the broker's host has vanished without closing them, they would fail one after the other.
                lock(&self.idle).clear();
                Err(error)
            }
        }
    }

    fn take(&self) -> Option<C> {
        let mut idle = lock(&self.idle);
        let (latest, _) = idle.pop()?;
        idle.retain(|(_, since)| since.elapsed() < IDLE_LIMIT);
        Some(latest)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;

    use super::*;

    /// A pool whose connections are numbered as they are opened.
    #[derive(Default)]
    struct Numbered {
        pool: Pool<usize>,
        opened: AtomicUsize,
    }

    impl Numbered {
        /// The connection of a request whose response takes so long, and after how many seconds it has come.
        async fn call(&self, seconds: u64) -> (usize, u64) {
            let start = Instant::now();
            let answered = self.pool.with_connection(|idle| async move {
                let number = idle.unwrap_or_else(|| self.opened.fetch_add(1, Ordering::Relaxed));
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok::<_, ()>((number, number))
            });
            (answered.await.unwrap(), start.elapsed().as_secs())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_request_holds_up_no_other() {
        let broker = Numbered::default();
        let quick = async { [broker.call(1).await, broker.call(1).await] };
        let (slow, quick) = tokio::join!(biased; broker.call(20), quick);
        assert_eq!((slow, quick), ((0, 20), [(1, 1), (1, 1)]));
    }

    #[tokio::test(start_paused = true)]
    async fn connections_are_limited_and_closed_when_idle() {
        let broker = Numbered::default();
        let answers = join_all((0..=MAX_CONNECTIONS).map(|_| broker.call(1))).await;
        let waited = answers.iter().filter(|(_, seconds)| *seconds == 2);
        assert_eq!(waited.count(), 1);
        assert_eq!(lock(&broker.pool.idle).len(), MAX_CONNECTIONS);
        tokio::time::sleep(IDLE_LIMIT).await;
        broker.call(1).await;
        assert_eq!(lock(&broker.pool.idle).len(), 1);
        assert_eq!(broker.opened.into_inner(), MAX_CONNECTIONS);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_without_its_response_is_not_used_again() {
        let broker = Numbered::default();
        let given_up = tokio::time::timeout(Duration::from_secs(1), broker.call(5));
        assert!(given_up.await.is_err());
        assert_eq!(broker.call(1).await, (1, 1));
        let failed = broker
            .pool
            .with_connection(|_| async { Err::<(usize, ()), _>(()) });
        assert_eq!(failed.await, Err(()));
        assert_eq!(broker.call(1).await, (2, 1));
    }
}
