//! The threads of the store. If one of them panics, the store fails. Whoever waits then gets an error, instead of
//! waiting for ever.

use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::commit::Commits;
use crate::support::receipt::StoreError;
use crate::support::telemetry::{registry, task};

/// Starts a thread that works on the commits. It ends with the result of `body`, or with `None` if `body` panics. In
/// that case the store fails first, so that nobody waits any more. The error has the name of the thread.
pub(super) fn spawn<T: Send + 'static>(
    name: &'static str,
    commits: &Arc<Commits>,
    body: impl FnOnce(&Commits) -> T + Send + 'static,
) -> io::Result<JoinHandle<Option<T>>> {
    let (commits, registry) = (commits.clone(), registry::current());
    thread::Builder::new().name(name.into()).spawn(move || {
        registry::join(registry);
        let ended = catch_unwind(AssertUnwindSafe(|| body(&commits)));
        let panicked = |panic: Box<dyn Any + Send>| {
            task::note(name, panic.as_ref());
            let reason = format!("the thread {name} panicked: {}", task::message(panic.as_ref()));
            commits.fail(&StoreError::failed(reason));
        };
        ended.map_err(panicked).ok()
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::{EmbeddedOptions, EmbeddedStore};
    use super::*;
    use crate::domain::dot::ActorId;
    use crate::store::{Control, RecordStore};
    use crate::support::receipt::Receipt;

    async fn store(dir: &tempfile::TempDir) -> EmbeddedStore {
        let store = EmbeddedStore::open(EmbeddedOptions::new(dir.path().join("data"), ActorId(1))).unwrap();
        put(&store, b"r", Some(Bytes::from_static(b"v"))).await.unwrap();
        store
    }

    /// Writes a record, and waits until it is durable.
    async fn put(store: &EmbeddedStore, key: &'static [u8], value: Option<Bytes>) -> Result<(), StoreError> {
        let mut receipt = Receipt::default();
        store.put_record(Bytes::from_static(key), value, None, &mut receipt).await?;
        receipt.await
    }

    /// Waits until the store has failed, and returns the reason. Each write shows whether it has, because it no longer
    /// becomes durable then.
    async fn failure(store: &EmbeddedStore) -> String {
        let told = loop {
            if let Err(told) = put(store, b"more", None).await {
                break told;
            }
        };
        assert!(matches!(told, StoreError::Failed { .. } | StoreError::ReadOnly { .. }), "{told}");
        let failure = store.failure().unwrap();
        assert_eq!(put(store, b"more", None).await, Err(failure.clone()));
        assert_eq!(store.records().await.unwrap().records.len(), 1, "reads go on");
        let StoreError::ReadOnly { reason, .. } = failure else { panic!("{failure}") };
        reason
    }

    #[tokio::test]
    async fn a_thread_that_panics_fails_the_store_and_close_returns() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(&dir).await;
        let panicking = spawn::<()>("sweeper", &store.commits, |_| panic!("at {}", 7)).unwrap();
        assert!(panicking.join().unwrap().is_none());
        assert_eq!(failure(&store).await, "the storage engine failed: the thread sweeper panicked: at 7");
        store.close();
        drop(store);
        assert_eq!(self::store(&dir).await.failure(), None, "a restart mends it");
    }

    #[tokio::test]
    async fn a_flusher_that_panics_fails_the_store_and_close_returns() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(&dir).await;
        store.commits.have_flusher_panic();
        assert_eq!(failure(&store).await, "the storage engine failed: the thread flusher panicked: the test wants it");
        store.close();
    }

    #[tokio::test]
    async fn a_thread_that_ends_hands_out_what_it_came_to() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(&dir).await;
        let ended = spawn("counter", &store.commits, |commits| commits.failure().is_none()).unwrap();
        assert_eq!(ended.join().unwrap(), Some(true));
        assert_eq!(store.failure(), None);
    }
}
