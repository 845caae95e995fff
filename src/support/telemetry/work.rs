//! Counts the work of the store for each request. Each thread has its own counters. While a request runs on a thread,
//! they have the work of this request. So no function has to pass a counter on.

use std::cell::Cell;
use std::future::poll_fn;
use std::ops::Add;
use std::pin::pin;
use std::time::Instant;

use futures_util::future::Either;
use tracing::span::EnteredSpan;
use tracing::{Instrument, Level, Span, debug_span, span_enabled};

use super::operation::Operation;
use crate::support::activity;

/// The target of the spans of requests. The targets of the spans inside them begin with it.
pub(crate) const REQUEST: &str = "ombak::request";

thread_local! {
    static WORK: Cell<Work> =
        const { Cell::new(Work { rows_read: 0, rows_written: 0, store_ns: 0, write: None, ended: None }) };
    static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The work of the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Work {
    /// The number of rows that were read. The embedded store also counts lookups of rows that do not exist.
    pub rows_read: u64,
    /// The number of rows that were written or deleted.
    pub rows_written: u64,
    /// The time of this work, in nanoseconds. It is 0 unless somebody reads the spans of requests.
    pub store_ns: u64,
    /// The last write of an object in the request.
    pub(super) write: Option<Operation>,
    /// The end of the last operation on an object.
    pub ended: Option<Instant>,
}

impl Add for Work {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            rows_read: self.rows_read + other.rows_read,
            rows_written: self.rows_written + other.rows_written,
            store_ns: self.store_ns + other.store_ns,
            write: other.write.or(self.write),
            ended: other.ended.or(self.ended),
        }
    }
}

/// Whether anybody reads the spans of requests. This check is cheap.
pub(super) fn is_listened_to() -> bool {
    span_enabled!(target: REQUEST, Level::DEBUG)
}

/// Counts rows that were read.
pub(crate) fn note_read(rows: u64) {
    update(|work| Work { rows_read: work.rows_read + rows, ..work });
}

/// Counts rows that were written or deleted.
pub(crate) fn note_written(rows: u64) {
    update(|work| Work { rows_written: work.rows_written + rows, ..work });
}

/// Notes that the request writes an object.
pub(super) fn note_write(write: Operation) {
    update(|work| Work { write: Some(write), ..work });
}

/// Notes that an operation on an object has ended.
pub(super) fn note_end(at: Instant) {
    update(|work| Work { ended: Some(at), ..work });
}

/// The time at which the request that runs here has begun, for its first operation. Later operations must read the
/// clock.
pub(super) fn take_began() -> Option<Instant> {
    BEGAN.take()
}

/// Changes the counters of this thread.
fn update(change: impl FnOnce(Work) -> Work) {
    WORK.with(|work| work.update(change));
}

/// Makes the span of some work of the store. It is inside the span of the request.
fn store_span() -> Span {
    debug_span!(target: "ombak::request::store", "store")
}

fn add_time_since(began: Instant) {
    let took = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
    update(|work| Work { store_ns: work.store_ns.saturating_add(took), ..work });
}

/// Runs some work of the store. If somebody reads the spans of requests, the work has its own span, and this measures
/// the time.
#[inline(always)]
pub(crate) fn in_store<T>(work: impl FnOnce() -> T) -> T {
    activity::note_request();
    let _timer = is_listened_to().then(|| StoreTimer { began: Instant::now(), _span: store_span().entered() });
    work()
}

/// Adds its lifetime to the time of the store's work.
struct StoreTimer {
    began: Instant,
    _span: EnteredSpan,
}

impl Drop for StoreTimer {
    fn drop(&mut self) {
        add_time_since(self.began);
    }
}

/// Counts the work of a store that answers over a network.
pub(crate) fn in_remote_store<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    activity::note_request();
    if !is_listened_to() {
        return Either::Left(work);
    }
    // This future has twice the size of the work.
    Either::Right(Box::pin(async {
        let began = Instant::now();
        let result = work.instrument(store_span()).await;
        add_time_since(began);
        result
    }))
}

/// The span of the request that runs here. It is empty if nobody reads spans.
fn request_span() -> Span {
    if is_listened_to() { Span::current() } else { Span::none() }
}

/// Prepares some work of the store for another thread, while the request waits here. The waiting thread must pass the
/// returned work to [`take`].
pub(crate) fn for_another<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> (T, Work) {
    let request = request_span();
    move || {
        let before = WORK.replace(Work::default());
        let result = request.in_scope(|| in_store(work));
        (result, WORK.replace(before))
    }
}

/// Prepares a part of a request for a task of its own, while the request waits here. The waiting thread must pass the
/// returned work to [`take`].
pub(crate) fn for_task<T>(part: impl Future<Output = T>) -> impl Future<Output = (T, Work)> {
    counted(request_span(), None, part)
}

/// Adds the work that another thread has done for this one.
pub(crate) fn take(work: Work) {
    update(|own| own + work);
}

/// Runs a request inside its span. Returns its result and its work. If the request has just begun, `began` is this time.
pub(crate) async fn counted<T>(span: Span, mut began: Option<Instant>, request: impl Future<Output = T>) -> (T, Work) {
    let mut request = pin!(request);
    let mut work = Work::default();
    let result = poll_fn(|context| {
        let _entered = span.enter();
        BEGAN.set(began.take());
        let before = WORK.replace(work);
        let polled = request.as_mut().poll(context);
        work = WORK.replace(before);
        BEGAN.set(None);
        polled
    });
    (result.await, work)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrapper_holds_its_future_once() {
        let wrapped =
            in_remote_store(crate::support::telemetry::task::caught("work", std::future::ready([0_u8; 1000])));
        assert!(size_of_val(&wrapped) < 1100, "{}", size_of_val(&wrapped));
    }

    #[tokio::test]
    async fn what_others_do_meanwhile_is_not_counted() {
        let request = counted(Span::none(), None, async {
            note_read(1);
            tokio::task::yield_now().await;
            let ((), work) = std::thread::spawn(for_another(|| note_written(2))).join().unwrap();
            take(work);
            let ((), work) = tokio::spawn(for_task(async { note_written(3) })).await.unwrap();
            take(work);
            7
        });
        let other = async {
            note_read(1);
            note_written(1);
        };
        let ((result, work), ()) = tokio::join!(request, other);
        assert_eq!((result, work), (7, Work { rows_read: 1, rows_written: 5, ..Work::default() }));
    }
}
