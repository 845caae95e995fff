//! Ends connections whose clients do not log in, or never begin with HTTP/2. Its pings start only after the preface.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::support::net::Caller;

/// The length of the preface of HTTP/2.
const PREFACE_BYTES: usize = 24;

/// What the requests of a connection tell its timeout.
#[derive(Debug, Default)]
pub(super) struct LoginState {
    must_log_in: AtomicBool,
    /// The open requests to services that need no login.
    anonymous: AtomicUsize,
    /// Whether such a request has ended since the last timeout.
    had_anonymous: AtomicBool,
}

impl LoginState {
    /// Notes that the client has logged in, or no longer needs to.
    pub(super) fn let_in(&self) {
        self.must_log_in.store(false, Ordering::Relaxed);
    }

    pub(super) fn begin_anonymous(self: &Arc<Self>) -> AnonymousRequest {
        self.anonymous.fetch_add(1, Ordering::SeqCst);
        AnonymousRequest(self.clone())
    }
}

/// A request that needs no login. It keeps its connection open.
pub(super) struct AnonymousRequest(Arc<LoginState>);

impl Drop for AnonymousRequest {
    fn drop(&mut self) {
        self.0.had_anonymous.store(true, Ordering::SeqCst);
        self.0.anonymous.fetch_sub(1, Ordering::SeqCst);
    }
}

#[derive(Debug)]
pub(super) struct LoginTimeout {
    pub(super) state: Arc<LoginState>,
    timeout: Duration,
    /// `None` once the outcome is known.
    timer: Option<Pin<Box<Sleep>>>,
    preface_bytes_left: usize,
    has_expired: bool,
}

impl LoginTimeout {
    pub(super) fn start(timeout: Duration, must_log_in: bool) -> Self {
        let state = Arc::new(LoginState { must_log_in: must_log_in.into(), ..LoginState::default() });
        let timer = Some(Box::pin(sleep(timeout)));
        Self { state, timeout, timer, preface_bytes_left: PREFACE_BYTES, has_expired: false }
    }

    pub(super) fn note_received(&mut self, bytes: usize) {
        self.preface_bytes_left = self.preface_bytes_left.saturating_sub(bytes);
    }

    /// Fails if the connection must end. Otherwise, the task is woken when that may change.
    pub(super) fn check(&mut self, ctx: &mut Context<'_>, caller: Caller) -> io::Result<()> {
        let LoginState { must_log_in, anonymous, had_anonymous } = &*self.state;
        while let Some(timer) = &mut self.timer {
            if self.preface_bytes_left == 0 && !must_log_in.load(Ordering::Relaxed) {
                self.timer = None;
            } else if timer.as_mut().poll(ctx).is_pending() {
                break;
            } else if anonymous.load(Ordering::SeqCst) > 0 || had_anonymous.swap(false, Ordering::SeqCst) {
                timer.as_mut().reset(Instant::now() + self.timeout);
            } else {
                caller.log_timed_out();
                (self.timer, self.has_expired) = (None, true);
            }
        }
        if self.has_expired { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::support::net::Protocol;

    const TIMEOUT: Duration = Duration::from_secs(30);

    async fn survives(timeout: &mut LoginTimeout) -> bool {
        sleep(TIMEOUT * 2).await;
        timeout.check(&mut Context::from_waker(Waker::noop()), Caller { protocol: Protocol::Grpc, peer: None }).is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_needs_its_preface_and_its_login() {
        for (bytes, must_log_in, logs_in, expected) in
            [(23, false, false, false), (24, false, false, true), (99, true, false, false), (99, true, true, true)]
        {
            let mut timeout = LoginTimeout::start(TIMEOUT, must_log_in);
            timeout.note_received(bytes);
            if logs_in {
                timeout.state.let_in();
            }
            assert_eq!(survives(&mut timeout).await, expected, "{bytes} {must_log_in} {logs_in}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn health_checks_keep_a_connection_while_they_go_on() {
        let mut timeout = LoginTimeout::start(TIMEOUT, true);
        timeout.note_received(99);
        let watch = timeout.state.begin_anonymous();
        assert!(survives(&mut timeout).await && survives(&mut timeout).await);
        drop(watch);
        assert!(survives(&mut timeout).await && !survives(&mut timeout).await);
    }
}
