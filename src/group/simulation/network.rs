//! The simulated network: requests to etcd, the calls of a primary, and what its backups do with them.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use super::etcd::Etcd;
use super::maps::Maps;
use super::store::number;
use super::world::Sim;
use crate::domain::atomix::{Partition, Role};
use crate::group::LinkError;
use crate::group::link::{self, Backup, Listing, Round};
use crate::group::machine::Call;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Connection {
    sim: Rc<Sim>,
    from: usize,
    to: usize,
    call: Call,
    /// The number of its stream at the backup.
    stream: u64,
}

fn lost(reason: impl ToString) -> LinkError {
    LinkError::received(&reason.to_string())
}

impl Connection {
    pub(super) fn open(sim: Rc<Sim>, from: usize, to: usize, call: Call) -> Self {
        sim.node(to).stream += 1;
        let stream = sim.node(to).stream;
        Self { sim, from, to, call, stream }
    }

    /// Has the backup run a task. It may do so long after this has failed.
    async fn ask<T: 'static>(
        &self,
        serve: impl AsyncFnOnce(&Sim, usize, Call) -> Result<T, LinkError> + 'static,
    ) -> Result<T, LinkError> {
        let (sim, from, to, call) = (self.sim.clone(), self.from, self.to, self.call);
        if sim.node(to).machine.is_none() {
            return Err(lost("connection refused"));
        }
        let answer = Rc::new(RefCell::new(None));
        let answered = answer.clone();
        self.sim.spawn(Some(to), async move {
            let pass = async |from: usize, to: usize| {
                let until = sim.node(from).cut_until[to];
                sim.sleep(until.saturating_sub(sim.now())).await;
                sim.travel().await;
            };
            pass(from, to).await;
            let result = match sim.step(to, |machine, _| machine.follow(call).map(drop)) {
                Ok(()) => serve(&sim, to, call).await,
                Err(rejection) => Err(lost(rejection)),
            };
            pass(to, from).await;
            *answered.borrow_mut() = Some(result);
            sim.executor.nudge(from);
        });
        let timeout = if self.sim.is_unlucky(100) { self.sim.duration(40) } else { TIMEOUT };
        self.sim.executor.wait(Some(from), self.sim.now() + timeout, || answer.borrow().is_some()).await;
        answer.take().unwrap_or_else(|| Err(lost("no answer")))
    }
}

impl Backup for Connection {
    async fn list(&self, partition: Partition, after: Option<u64>, timestamp: u64) -> Result<Listing, LinkError> {
        self.ask(async move |sim: &Sim, node, call: Call| {
            let mark = sim.step(node, |machine, _| machine.membership.mark(call.from, partition.index()));
            let listing = link::list(&Maps(sim, node), call.term, partition, (after, mark), timestamp).await?;
            if listing.has_forgotten {
                sim.step(node, |machine, _| machine.membership.drop_marks(partition.index(), call.from));
                sim.node(node).save();
                sim.sync(node).await;
            }
            Ok(listing)
        })
        .await
    }

    async fn send(&mut self, round: Round) -> Result<(), LinkError> {
        let stream = self.stream;
        self.ask(async move |sim: &Sim, node, call: Call| {
            let maps = Maps(sim, node);
            let check = || (sim.node(node).stream == stream).then_some(()).ok_or_else(|| lost("the stream has ended"));
            check()?;
            for change in round.into_iter().flat_map(|(_, changes)| changes) {
                maps.hold(call.term, Role::Backup).await?;
                check()?;
                let (mut numbers, ours) = maps.read(number(&change.key));
                if change.entry.replaces(ours.as_ref()) {
                    numbers.see(change.entry.digest, true);
                    maps.write(number(&change.key), numbers, change.entry);
                }
            }
            sim.step(node, |machine, _| machine.follow(call).map(drop)).map_err(lost)?;
            sim.sync(node).await;
            Ok(())
        })
        .await
    }

    async fn mark(&self, marked: Vec<u64>, holders: Vec<u64>) -> Result<Vec<u64>, LinkError> {
        self.ask(async move |sim: &Sim, node, call| {
            let positions = sim.node(node).store.positions();
            sim.step(node, |machine, _| machine.mark(call, &marked, &holders, &positions)).map_err(lost)?;
            sim.sync(node).await;
            Ok(positions)
        })
        .await
    }
}

/// Makes a request. Without an answer, it may have happened, or happen later.
pub(super) async fn ask_etcd<T>(
    sim: &Rc<Sim>,
    node: usize,
    request: impl FnOnce(&Sim, &mut Etcd) -> T + 'static,
) -> Option<T> {
    let serve = |sim: &Sim| {
        let etcd = &mut *sim.etcd.borrow_mut();
        etcd.expire(sim.now());
        request(sim, etcd)
    };
    let is_cut = sim.now() < sim.node(node).etcd_cut_until;
    if is_cut || sim.is_unlucky(15) {
        let later = sim.clone();
        if !is_cut {
            sim.spawn(None, async move {
                later.sleep_up_to([100, 3000][later.random(0..2)]).await;
                serve(&later);
            });
        }
        sim.sleep_up_to(1000).await;
        return None;
    }
    sim.travel().await;
    let answer = serve(sim);
    sim.travel().await;
    Some(answer)
}
