//! Lets health reports include values whose source may wait for the disk.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::time::Duration;

use parking_lot::Mutex;

use crate::support::telemetry::task::spawn_blocking;

const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads a value on another thread. While a read hangs, callers get the previous value.
pub(super) struct DiskReader<T> {
    read: Arc<dyn Fn() -> T + Send + Sync>,
    state: Mutex<State<T>>,
}

#[derive(Default)]
struct State<T> {
    latest: T,
    /// A read that has timed out.
    overdue: Option<Receiver<T>>,
}

impl<T: Clone + Default + Send + 'static> DiskReader<T> {
    pub(super) fn new(read: impl Fn() -> T + Send + Sync + 'static) -> Self {
        Self { read: Arc::new(read), state: Mutex::default() }
    }

    pub(super) fn get(&self) -> T {
        let mut state = self.state.lock();
        if !matches!(state.overdue.as_ref().map(Receiver::try_recv), Some(Err(TryRecvError::Empty))) {
            let (sender, receiver) = mpsc::channel();
            let read = self.read.clone();
            spawn_blocking("a health report", move || drop(sender.send(read())));
            match receiver.recv_timeout(READ_TIMEOUT) {
                Ok(latest) => *state = State { latest, overdue: None },
                Err(_) => state.overdue = Some(receiver),
            }
        }
        state.latest.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn a_hung_read_yields_the_previous_value_and_is_not_repeated() {
        static READS: AtomicUsize = AtomicUsize::new(0);
        let (disk, values) = mpsc::channel();
        let values = Mutex::new(values);
        let reader = DiskReader::new(move || {
            READS.fetch_add(1, Ordering::Relaxed);
            values.lock().recv().unwrap_or(0)
        });
        disk.send(1).unwrap();
        assert_eq!([reader.get(), reader.get(), reader.get()], [1; 3]);
        // The hung read takes the first of these values.
        disk.send(2).unwrap();
        disk.send(3).unwrap();
        let next = std::iter::repeat_with(|| reader.get()).find(|value| *value != 1);
        assert_eq!((next, READS.load(Ordering::Relaxed)), (Some(3), 3));
    }
}
