//! Starts all tasks of the server, so that no panic goes unseen. A panic is logged and counted, and whoever waits for
//! the task gets a [`JoinError`].
//!
//! An `async fn` that takes a future holds it twice: as its argument, and where it awaits it. Nested ones multiply the size,
//! and each move copies all of it. So the wrappers here are plain functions.

use std::any::Any;
use std::future::poll_fn;
use std::io;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use thiserror::Error;
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::{self, JoinError, JoinSet};

/// Panics since the program was started. A panic ends one task and not the program, so there is one number for all.
static PANICS: AtomicU64 = AtomicU64::new(0);

/// The number of panics since the program was started.
pub(crate) fn panics() -> u64 {
    PANICS.load(Ordering::Relaxed)
}

/// Some work has panicked. The panic was logged and counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the operation failed because of an internal error")]
pub(crate) struct Panicked;

/// The output of any task. Tokio's code for a task is large, and would be compiled again for each type of output.
type AnyOutput = Box<dyn Any + Send>;

fn erase<T: Send + 'static>(output: T) -> AnyOutput {
    Box::new(output)
}

fn downcast<T: 'static>(output: AnyOutput) -> T {
    *output.downcast().unwrap_or_else(|_| unreachable!("a handle has the output type of its task"))
}

/// Waits for the output of a task. The task continues if its handle is dropped.
#[derive(Debug)]
pub(crate) struct JoinHandle<T>(task::JoinHandle<AnyOutput>, PhantomData<fn() -> T>);

impl<T> JoinHandle<T> {
    pub(crate) fn abort(&self) {
        self.0.abort();
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T: 'static> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map_ok(downcast)
    }
}

/// A [`JoinHandle`] that cancels its task when it is dropped.
#[derive(Debug)]
#[must_use = "dropping the handle cancels the task"]
pub(crate) struct AbortOnDropHandle<T>(JoinHandle<T>);

impl<T> AbortOnDropHandle<T> {
    pub(crate) fn new(handle: JoinHandle<T>) -> Self {
        Self(handle)
    }

    pub(crate) fn abort(&self) {
        self.0.abort();
    }
}

impl<T> Drop for AbortOnDropHandle<T> {
    fn drop(&mut self) {
        self.abort();
    }
}

impl<T: 'static> Future for AbortOnDropHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context)
    }
}

/// Starts a task. The log calls it `what`.
pub(crate) fn spawn<T: Send + 'static>(
    what: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    JoinHandle(tokio::spawn(watched(what, erased(Box::pin(work)))), PhantomData)
}

/// Runs work to its end, or until it panics. If this future is dropped before, the work goes on in a task of its own.
pub(crate) fn finished<T: Send + 'static>(
    what: &'static str,
    work: BoxFuture<'static, T>,
) -> impl Future<Output = Result<T, Panicked>> {
    let mut unfinished = Unfinished(Some(Box::pin(caught(what, work))));
    poll_fn(move |context| {
        let Some(work) = &mut unfinished.0 else { return Poll::Pending };
        let result = ready!(work.as_mut().poll(context));
        unfinished.0 = None;
        Poll::Ready(result)
    })
}

/// Work that goes on when this is dropped.
struct Unfinished<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> Drop for Unfinished<T> {
    fn drop(&mut self) {
        // Without a runtime, the program is about to end.
        if let (Some(work), Ok(_)) = (self.0.take(), Handle::try_current()) {
            spawn("unfinished work", work);
        }
    }
}

/// Runs work on a thread of its own. This is for work that computes or blocks for long.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    what: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    JoinHandle(task::spawn_blocking(noted(what, Box::new(|| erase(work())))), PhantomData)
}

/// Runs work that may wait for the disk, in a caller that cannot await. Another thread takes over this thread's tasks.
pub(crate) fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    if has_workers() { task::block_in_place(work) } else { work() }
}

/// Whether this thread belongs to a runtime with worker threads.
pub(crate) fn has_workers() -> bool {
    Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Work that logs and counts its panic before the panic goes on.
fn noted(what: &'static str, work: Box<dyn FnOnce() -> AnyOutput + Send>) -> impl FnOnce() -> AnyOutput {
    move || {
        // Nobody uses what the work has left behind, since the panic goes on.
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
            note(what, panic.as_ref());
            resume_unwind(panic)
        })
    }
}

/// The work in a pool for each of its threads, including the work that a thread is doing. More work waits outside.
const WORK_PER_THREAD_MAX: usize = 64;

/// Threads for work that blocks. They are started when they are needed. If all of them are busy, work waits in a queue.
#[derive(Debug)]
pub(crate) struct ThreadPool {
    /// This runtime never runs a task. Only its threads for blocking work are used.
    runtime: Option<Runtime>,
    handle: Handle,
    /// A permit for each piece of work in the pool. Clients that come and go could otherwise fill the queue without
    /// bound.
    places: Arc<Semaphore>,
}

impl ThreadPool {
    /// Up to `threads_max` threads with the given name.
    ///
    /// # Errors
    /// When the system has no resources for them.
    pub(crate) fn new(name: &str, threads_max: usize) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().thread_name(name).max_blocking_threads(threads_max).build()?;
        let places = Arc::new(Semaphore::new(threads_max * WORK_PER_THREAD_MAX));
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime), places })
    }

    /// Runs work on one of the threads. If this future is dropped, work that has begun goes on, and other work is never
    /// done.
    ///
    /// # Errors
    /// When the work panicked, or the pool was dropped.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        what: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        // Nobody closes the semaphore, so there is always a permit in the end.
        let place = self.places.clone().acquire_owned().await;
        let work = move || {
            let _place = place;
            erase(work())
        };
        AbortOnDropHandle(JoinHandle(self.handle.spawn_blocking(noted(what, Box::new(work))), PhantomData)).await
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        // A runtime that is simply dropped waits for its threads. Tasks must not wait like that.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs work to its end, or until it panics. After a panic, the locks that the work held are free again.
pub(crate) fn caught<T>(
    what: &'static str,
    work: impl Future<Output = T>,
) -> impl Future<Output = Result<T, Panicked>> {
    // The work is not polled again after a panic.
    AssertUnwindSafe(work).catch_unwind().map_err(move |panic| {
        note(what, panic.as_ref());
        Panicked
    })
}

/// A set of tasks. Dropping it ends them.
#[derive(Debug)]
pub(crate) struct Tasks<T>(JoinSet<AnyOutput>, PhantomData<fn() -> T>);

impl<T: Send + 'static> Tasks<T> {
    /// A set without tasks.
    pub(crate) fn new() -> Self {
        Self(JoinSet::new(), PhantomData)
    }

    /// Starts a task. The log calls it `what`.
    pub(crate) fn spawn(&mut self, what: &'static str, work: impl Future<Output = T> + Send + 'static) {
        self.0.spawn(watched(what, erased(Box::pin(work))));
    }

    /// Waits until one of the tasks has ended. Returns `None` when there is none left. It is cancellation safe.
    ///
    /// # Errors
    /// When the task panicked.
    pub(crate) async fn next(&mut self) -> Option<Result<T, JoinError>> {
        Some(self.0.join_next().await?.map(downcast))
    }

    /// Waits until all tasks have ended.
    pub(crate) async fn end(&mut self) {
        while self.next().await.is_some() {}
    }

    /// The number of tasks that have not ended.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

impl<T: Send + 'static> Default for Tasks<T> {
    fn default() -> Self {
        Self::new()
    }
}

fn erased<T: Send + 'static>(work: BoxFuture<'static, T>) -> BoxFuture<'static, AnyOutput> {
    Box::pin(async { erase(work.await) })
}

/// Runs work to its end. If it panics, this notes the panic and continues it.
async fn watched(what: &'static str, work: BoxFuture<'static, AnyOutput>) -> AnyOutput {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|panic| {
        note(what, panic.as_ref());
        resume_unwind(panic)
    })
}

/// Logs a panic and counts it.
pub(crate) fn note(what: &str, panic: &(dyn Any + Send)) {
    PANICS.fetch_add(1, Ordering::Relaxed);
    tracing::error!(reason = message(panic), "{what} panicked");
}

/// The text of a panic.
pub(crate) fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no panic message")
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::{Barrier, mpsc};
    use std::thread;

    use futures_util::poll;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn panics_are_counted_and_told_to_who_waits() {
        let before = panics();
        let number = std::hint::black_box(7);
        assert!(spawn("a task", async move { assert_eq!(number, 8) }).await.unwrap_err().is_panic());
        assert!(spawn_blocking("a computation", move || assert_eq!(number, 8)).await.unwrap_err().is_panic());
        assert_eq!(caught("a piece of work", async { assert_eq!(number, 8) }).await, Err(Panicked));
        let mut tasks = Tasks::new();
        tasks.spawn("one of several", async move { assert_eq!(number, 8) });
        assert!(tasks.next().await.unwrap().unwrap_err().is_panic());
        assert!(tasks.next().await.is_none());
        // Other tests may panic too.
        assert!(panics() >= before + 4);
        assert_eq!(caught("a piece of work", async { number }).await, Ok(7));
    }

    #[tokio::test]
    async fn a_pool_has_no_more_threads_than_it_may() {
        let pool = ThreadPool::new("waiting", 2).unwrap();
        let barrier = Arc::new(Barrier::new(3));
        let mut threads = HashSet::new();
        let mut held = Vec::new();
        for barrier in [barrier.clone(), barrier.clone()] {
            let wait = move || {
                barrier.wait();
                thread::current().id()
            };
            held.push(Box::pin(pool.run("a wait", wait)));
        }
        for wait in &mut held {
            assert!(poll!(wait).is_pending());
        }
        let here = || (thread::current().id(), thread::current().name().map(str::to_owned));
        let mut rest: Vec<_> = (0..50).map(|_| Box::pin(pool.run("some work", here))).collect();
        for work in &mut rest {
            assert!(poll!(work).is_pending(), "all threads are busy");
        }
        barrier.wait();
        for wait in held {
            threads.insert(wait.await.unwrap());
        }
        for work in rest {
            let (thread, name) = work.await.unwrap();
            assert_eq!(name.as_deref(), Some("waiting"));
            threads.insert(thread);
        }
        assert_eq!(threads.len(), 2);
    }

    #[tokio::test]
    async fn those_who_left_do_not_fill_a_pool_and_their_work_is_not_done() {
        let pool = ThreadPool::new("waiting", 1).unwrap();
        let (begin, begun) = mpsc::channel();
        let mut held = Box::pin(pool.run("a wait", move || begun.recv()));
        assert!(poll!(&mut held).is_pending());
        let done = Arc::<AtomicU64>::default();
        for _ in 0..2 * WORK_PER_THREAD_MAX {
            let done = done.clone();
            let mut left = Box::pin(pool.run("some work", move || done.fetch_add(1, Ordering::SeqCst)));
            assert!(poll!(&mut left).is_pending());
            // A task that does not yield finds everything pending after a while.
            task::yield_now().await;
        }
        assert_eq!(pool.places.available_permits(), 0);
        begin.send(()).unwrap();
        held.await.unwrap().unwrap();
        pool.run("more work", || ()).await.unwrap();
        assert_eq!(done.load(Ordering::SeqCst), 0);
        assert_eq!(pool.places.available_permits(), WORK_PER_THREAD_MAX);
    }

    #[tokio::test]
    async fn work_that_nobody_waits_for_any_more_goes_on() {
        let (begin, begun) = oneshot::channel();
        let (tell, told) = oneshot::channel();
        let work = async move {
            begun.await.unwrap();
            tell.send(7).unwrap();
        };
        let mut working = Box::pin(finished("some work", Box::pin(work)));
        assert!(poll!(&mut working).is_pending());
        drop(working);
        begin.send(()).unwrap();
        assert_eq!(told.await, Ok(7));
        assert_eq!(finished("some work", Box::pin(async { 7 })).await, Ok(7));
        let number = std::hint::black_box(7);
        assert_eq!(finished("some work", Box::pin(async move { assert_eq!(number, 8) })).await, Err(Panicked));
    }

    #[test]
    fn a_panic_says_why() {
        let panic = |work: fn()| catch_unwind(work).unwrap_err();
        assert_eq!(message(panic(|| panic!("plain")).as_ref()), "plain");
        assert_eq!(message(panic(|| panic!("at {}", std::hint::black_box(7))).as_ref()), "at 7");
        assert_eq!(message(panic(|| std::panic::panic_any(7)).as_ref()), "no panic message");
    }
}
