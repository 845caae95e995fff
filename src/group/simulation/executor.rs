//! Runs tasks in simulated time, in an order that only the seed decides.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

struct Task {
    /// It ends and pauses with this node.
    node: Option<usize>,
    wake_at: Duration,
    /// The node whose changes it waits for.
    watches: Option<usize>,
    /// `None` while it runs.
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
    is_killed: bool,
}

#[derive(Default)]
pub(super) struct Executor {
    pub(super) now: Cell<Duration>,
    tasks: RefCell<Vec<Task>>,
    paused_until: RefCell<[Duration; 5]>,
    /// What the running task waits for.
    wish: Cell<(Duration, Option<usize>)>,
}

impl Executor {
    pub(super) fn spawn(&self, node: Option<usize>, future: impl Future<Output = ()> + 'static) {
        let future: Option<Pin<Box<dyn Future<Output = ()>>>> = Some(Box::pin(future));
        self.tasks.borrow_mut().push(Task { node, wake_at: self.now.get(), watches: None, future, is_killed: false });
    }

    pub(super) fn kill(&self, node: usize) {
        for task in self.tasks.borrow_mut().iter_mut().filter(|task| task.node == Some(node)) {
            (task.is_killed, task.node, task.wake_at) = (true, None, self.now.get());
        }
        self.paused_until.borrow_mut()[node] = Duration::ZERO;
    }

    pub(super) fn pause(&self, node: usize, until: Duration) {
        self.paused_until.borrow_mut()[node] = until;
    }

    /// Wakes the tasks that wait for a change of a node.
    pub(super) fn nudge(&self, node: usize) {
        for task in self.tasks.borrow_mut().iter_mut().filter(|task| task.watches == Some(node)) {
            task.wake_at = self.now.get();
        }
    }

    /// Waits for a condition on a node, and returns whether it came before the deadline.
    pub(super) async fn wait(&self, node: Option<usize>, deadline: Duration, mut holds: impl FnMut() -> bool) -> bool {
        poll_fn(|_| {
            if holds() {
                return Poll::Ready(true);
            }
            let (wake_at, watches) = self.wish.get();
            self.wish.set((wake_at.min(deadline), watches.or(node)));
            if self.now.get() >= deadline { Poll::Ready(false) } else { Poll::Pending }
        })
        .await
    }

    /// Runs all tasks until this one ends.
    pub(super) fn run<T: 'static>(&self, main: impl Future<Output = T> + 'static) -> T {
        let (result, received) = std::sync::mpsc::channel();
        self.spawn(None, async move { result.send(pin!(main).await).unwrap() });
        loop {
            self.run_next();
            if let Ok(result) = received.try_recv() {
                // The tasks hold the world, which holds them.
                drop(self.tasks.take());
                return result;
            }
        }
    }

    fn run_next(&self) {
        let (at, mut future, is_killed) = {
            let (mut tasks, paused_until) = (self.tasks.borrow_mut(), self.paused_until.borrow());
            let (mut at, mut first) = (0, Duration::MAX);
            for (index, task) in tasks.iter().enumerate() {
                let due = task.node.map_or(task.wake_at, |node| task.wake_at.max(paused_until[node]));
                if due < first {
                    (at, first) = (index, due);
                }
            }
            self.now.set(self.now.get().max(first));
            (at, tasks[at].future.take().unwrap(), tasks[at].is_killed)
        };
        self.wish.set((Duration::MAX, None));
        if is_killed || future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            self.tasks.borrow_mut().swap_remove(at);
        } else {
            let task = &mut self.tasks.borrow_mut()[at];
            (task.wake_at, task.watches) = self.wish.get();
            task.future = Some(future);
        }
    }
}
