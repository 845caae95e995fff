//! Wakes the merger when there may be something to merge, when somebody orders a compaction, or when it must end.

use std::mem;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use crate::support::receipt::StoreError;

/// An order to merge all tables. It takes the result.
pub(super) type Order = oneshot::Sender<Result<(), StoreError>>;

/// A signal from all threads to the merger.
#[derive(Default)]
pub(super) struct MergeSignal {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    is_wanted: bool,
    is_ended: bool,
    orders: Vec<Order>,
}

impl MergeSignal {
    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changed.notify_all();
    }

    /// Makes the merger look for tables to merge.
    pub(super) fn want(&self) {
        self.change(|state| state.is_wanted = true);
    }

    /// Makes the merger merge all tables. If it ends before that, the order is dropped.
    pub(super) fn order(&self, order: Order) {
        self.change(|state| {
            state.is_wanted = true;
            state.orders.retain(|order| !order.is_closed());
            state.orders.extend((!state.is_ended).then_some(order));
        });
    }

    /// Ends the merger.
    pub(super) fn end(&self) {
        self.change(|state| *state = State { is_ended: true, ..State::default() });
    }

    /// Waits until there may be something to merge, or until the interval is over. Returns the new orders, or `None`
    /// once the merger must end.
    pub(super) fn wait(&self, interval: Duration) -> Option<Vec<Order>> {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| !state.is_wanted && !state.is_ended, interval);
        state.is_wanted = false;
        (!state.is_ended).then(|| mem::take(&mut state.orders))
    }
}
