//! Polls requests of the driver without their yields.
//!
//! A request that may go to a second node wakes its own task whenever it begins to wait. The runtime then wakes another
//! thread, which polls the task again in vain.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// How often a future is polled in a row. If it yields even then, it gives way to other tasks.
const POLLS_MAX: u32 = 3;

/// Runs a future. If it wakes itself while it is polled, it is polled again at once. The caller pins it, so that it is not copied.
pub(in crate::store::cassandra) async fn without_yields<T>(mut future: impl Future<Output = T> + Unpin) -> T {
    let relay = Arc::new(Relay::default());
    let waker = Waker::from(relay.clone());
    let polled = poll_fn(|context| {
        relay.task.register(context.waker());
        for _ in 0..POLLS_MAX {
            relay.is_woken.store(false, Ordering::SeqCst);
            relay.is_polled.store(true, Ordering::SeqCst);
            let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
            relay.is_polled.store(false, Ordering::SeqCst);
            if polled.is_ready() || !relay.is_woken.load(Ordering::SeqCst) {
                return polled;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    polled.await
}

/// Wakes the task, unless it is polling the future. In this case, the task looks at `is_woken` afterwards.
#[derive(Default)]
struct Relay {
    task: AtomicWaker,
    is_polled: AtomicBool,
    is_woken: AtomicBool,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        if !self.is_polled.load(Ordering::SeqCst) {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    use futures_util::future::join_all;
    use futures_util::stream::{FuturesUnordered, StreamExt};
    use tokio::sync::oneshot;

    use super::*;

    /// Counts how often a task is woken.
    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn a_future_that_yields_does_not_wake_its_task() {
        let count = Arc::new(Count::default());
        let waker = Waker::from(count.clone());
        let mut context = Context::from_waker(&waker);
        let (answer, answered) = oneshot::channel();
        let mut asked = FuturesUnordered::from_iter([answered]);
        assert!(pin!(asked.next()).poll(&mut context).is_pending());
        assert_eq!(count.0.swap(0, Ordering::SeqCst), 1, "the crate no longer yields, so this module can go");
        let mut future = pin!(without_yields(asked.next()));
        assert!(future.as_mut().poll(&mut context).is_pending());
        assert_eq!(count.0.load(Ordering::SeqCst), 0);
        answer.send(7).unwrap();
        assert_eq!(count.0.load(Ordering::SeqCst), 1);
        assert_eq!(future.as_mut().poll(&mut context), Poll::Ready(Some(Ok(7))));
    }

    #[test]
    fn a_future_that_always_yields_gives_way() {
        let count = Arc::new(Count::default());
        let waker = Waker::from(count.clone());
        let mut polls = 0;
        let greedy = poll_fn(|context| {
            polls += 1;
            context.waker().wake_by_ref();
            Poll::<()>::Pending
        });
        assert!(pin!(without_yields(greedy)).poll(&mut Context::from_waker(&waker)).is_pending());
        assert_eq!((polls, count.0.load(Ordering::SeqCst)), (POLLS_MAX, 1));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn no_wake_is_lost() {
        let rounds = (0..64).map(|_| {
            tokio::spawn(async {
                for number in 0..1_000 {
                    let (answer, answered) = oneshot::channel();
                    tokio::spawn(async move { answer.send(number).unwrap() });
                    let mut asked = FuturesUnordered::from_iter([answered]);
                    assert_eq!(without_yields(asked.next()).await, Some(Ok(number)));
                }
            })
        });
        join_all(rounds).await.into_iter().for_each(|round| round.unwrap());
    }
}
