//! The objects that are watched, and how writers and new watchers reach the feed of each.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};
use thiserror::Error;
use tokio::sync::{Notify, oneshot, watch};

use crate::domain::key::ObjectName;
use crate::engine::error::EngineError;

/// Why a watch does not begin, or ends.
#[derive(Clone, Debug, Error)]
pub(crate) enum WatchError {
    #[error("too many watchers on this server: see watchers_max")]
    Crowded,
    #[error(transparent)]
    Engine(Arc<EngineError>),
    #[error("the watch ended because of an internal error")]
    Ended,
}

/// The encoded state of an object, in both forms of a map.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Forms {
    pub(crate) suffixed: Bytes,
    pub(crate) document: Bytes,
}

pub(in crate::engine) type Told = Result<Forms, WatchError>;

/// A new watcher. It gets a state that is read after it came.
type Join = oneshot::Sender<watch::Receiver<Told>>;

#[derive(Default)]
pub(in crate::engine) struct Watched {
    feeds: RwLock<HashMap<ObjectName, Arc<Mailbox>>>,
    /// The number of feeds, for writers.
    count: AtomicUsize,
}

/// What others tell a feed.
#[derive(Default)]
pub(in crate::engine) struct Mailbox {
    is_written: AtomicBool,
    joining: Mutex<Vec<Join>>,
    pub(in crate::engine) wake: Notify,
}

impl Mailbox {
    pub(in crate::engine) fn joining(&self) -> MutexGuard<'_, Vec<Join>> {
        self.joining.lock()
    }

    /// Whether the object was written since the last call. A read after this sees these writes.
    pub(in crate::engine) fn take_written(&self) -> bool {
        self.is_written.swap(false, Ordering::AcqRel)
    }
}

impl Watched {
    /// Tells of a write that everybody sees now.
    #[inline]
    pub(in crate::engine) fn note_write(&self, name: &ObjectName) {
        // With the fence in `join`: either the writer sees a new feed, or the feed sees the write.
        fence(Ordering::SeqCst);
        if self.count.load(Ordering::Relaxed) > 0 {
            self.wake(name);
        }
    }

    fn wake(&self, name: &ObjectName) {
        if let Some(mailbox) = self.feeds.read().get(name)
            && !mailbox.is_written.swap(true, Ordering::AcqRel)
        {
            mailbox.wake.notify_one();
        }
    }

    /// Adds a watcher. If the object has no feed yet, the caller must start one on the result.
    pub(in crate::engine) fn join(&self, name: &ObjectName, join: Join) -> Option<Arc<Mailbox>> {
        let mut feeds = self.feeds.write();
        if let Some(mailbox) = feeds.get(name) {
            let mut joining = mailbox.joining();
            // While a read takes long, watchers may come and give up.
            if joining.len() == joining.capacity() {
                joining.retain(|join| !join.is_closed());
            }
            joining.push(join);
            mailbox.wake.notify_one();
            return None;
        }
        let mailbox = Arc::new(Mailbox { joining: Mutex::new(vec![join]), ..Mailbox::default() });
        feeds.insert(name.detached(), mailbox.clone());
        self.count.store(feeds.len(), Ordering::Relaxed);
        fence(Ordering::SeqCst);
        Some(mailbox)
    }

    /// Ends a feed if `may_end`. No watcher joins it meanwhile.
    pub(in crate::engine) fn end_if(
        &self,
        name: &ObjectName,
        mailbox: &Arc<Mailbox>,
        may_end: impl FnOnce() -> bool,
    ) -> bool {
        let mut feeds = self.feeds.write();
        let ends = may_end();
        if ends && feeds.get(name).is_some_and(|known| Arc::ptr_eq(known, mailbox)) {
            feeds.remove(name);
            self.count.store(feeds.len(), Ordering::Relaxed);
        }
        ends
    }
}
