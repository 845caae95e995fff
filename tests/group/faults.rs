//! Faults under load. After each, the history is checked, and all members are compared. `OMBAK_GROUP_ROUNDS` repeats them.
//! With `OMBAK_GROUP_SHARED`, a second group has half of the partitions in all of them.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::runtime::Runtime;

use crate::check;
use crate::cluster::{Cluster, NAMES, PRODUCTION_TIMEOUTS};
use crate::disk::Disk;
use crate::grpc_client::{Everything, everything, listed};
use crate::journal::{Journal, build_library, preload};
use crate::load::{COUNTERS, Load, Outcome, Request};
use crate::proxy::{Mode, Proxy};
use crate::support::{Env, Server, seed, skip, wait_until};

const ORDERS: [[usize; 3]; 6] = [[2, 1, 0], [0, 1, 2], [1, 0, 2], [0, 2, 1], [1, 2, 0], [2, 0, 1]];

/// A group under load.
struct Run {
    runtime: Runtime,
    cluster: Cluster,
    /// A group of three with the partitions 5 to 8.
    neighbour: Option<Cluster>,
    proxies: Vec<Proxy>,
    load: Arc<Load>,
    round: usize,
}

fn rounds(play: impl Fn(usize) -> Result<(), String>) {
    for round in 0..std::env::var("OMBAK_GROUP_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap()) {
        fastrand::seed(seed() + round as u64);
        play(round).unwrap_or_else(|fault| panic!("round {round}: {fault}"));
    }
}

impl Run {
    fn new(round: usize, count: usize, env: Env) -> Run {
        Run::prepared(round, Cluster::new(&[PRODUCTION_TIMEOUTS, env].concat()), count, |_, _| ())
    }

    fn prepared(round: usize, cluster: Cluster, count: usize, prepare: impl Fn(usize, &mut Command)) -> Run {
        Run::start(round, cluster, count, prepare, std::env::var_os("OMBAK_GROUP_SHARED").is_some())
    }

    fn start(
        round: usize,
        mut cluster: Cluster,
        count: usize,
        prepare: impl Fn(usize, &mut Command),
        shares: bool,
    ) -> Run {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let proxies =
            (0..count).map(|member| Proxy::start(&runtime, cluster.proxy(member), cluster.grpc(member))).collect();
        cluster.has_proxies = true;
        cluster.start_etcd(&[]);
        let mut neighbour = shares.then(|| cluster.neighbour("upper", "5-8"));
        if let Some(neighbour) = &mut neighbour {
            cluster.share("test", "1-4");
            neighbour.form(3, |_, _| ());
        }
        cluster.form(count, prepare);
        let addresses = |group: &Cluster| group.running().into_iter().map(|member| group.grpc(member)).collect();
        let load = Load::new(addresses(&cluster), neighbour.as_ref().map(addresses).unwrap_or_default());
        runtime.block_on(async {
            for key in COUNTERS {
                load.session(0).insist(key, |load| load.put(0)).await;
            }
            load.start(round as u64);
        });
        let run = Run { runtime, cluster, neighbour, proxies, load, round };
        run.work();
        run
    }

    /// Waits until the group has acknowledged some more writes.
    #[track_caller]
    fn work(&self) {
        self.work_in(0);
    }

    #[track_caller]
    fn work_in(&self, group: usize) {
        let acknowledged = || self.load.acknowledged[group].load(Ordering::Relaxed);
        let goal = acknowledged() + fastrand::u64(30..90);
        wait_until("writes are acknowledged", || acknowledged() >= goal);
    }

    /// The primary, and then the others.
    fn roles(&self) -> [usize; 3] {
        let primary = self.cluster.wait_until_whole();
        let mut members = [0, 1, 2];
        members.sort_by_key(|member| *member != primary);
        members
    }

    /// Starts a member alone that lacks writes, and sees that it waits.
    fn start_in_vain(&mut self, member: usize) {
        self.cluster.start(member);
        self.cluster.wait_for_problem(member, "there is no primary");
        let term = self.cluster.status(member)["term"].clone();
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(self.cluster.status(member)["term"], term);
        let call = self.runtime.block_on(self.load.session(member).call("stale", Request::Get));
        assert!(call.is_none_or(|call| call.outcome != Outcome::Done));
    }

    /// Makes requests for some keys, several at a time.
    fn insist(&self, keys: &[String], request: impl Fn(&Load) -> Request) {
        self.runtime.block_on(join_all(keys.chunks(keys.len().div_ceil(8)).map(async |keys| {
            let mut session = self.load.session(0);
            for key in keys {
                session.insist(key, &request).await;
            }
        })));
    }

    /// The keys and values of a member that has stopped.
    fn entries_of(&self, group: &Cluster, member: usize) -> Everything {
        assert!(!group.log(member).contains("panic"));
        let mut alone = Server::start_on(&group.data(member), &[]);
        alone.warnings();
        let mut entries = self.runtime.block_on(everything(alone.grpc.unwrap()));
        // Each member forgets removals by itself.
        entries.retain(|_, (_, value)| value.is_some());
        entries
    }

    /// Starts all members, and checks everything.
    fn finish(mut self) -> Result<(), String> {
        self.proxies.iter().for_each(|proxy| proxy.set(Mode::Open));
        let counts = [self.proxies.len(), 3];
        for (group, count) in [&mut self.cluster].into_iter().chain(&mut self.neighbour).zip(counts) {
            let stopped: Vec<_> = (0..count).filter(|member| group.members[*member].is_none()).collect();
            stopped.into_iter().for_each(|member| group.start(member));
            group.wait_until_whole();
        }
        self.work();
        self.load.is_paused.store(true, Ordering::Relaxed);
        wait_until("the calls end", || self.load.calls.lock().unwrap().iter().all(|call| call.ended < u64::MAX));
        let keys: BTreeSet<_> = self.load.calls.lock().unwrap().iter().map(|call| call.key.clone()).collect();
        self.insist(&Vec::from_iter(keys), |_| Request::Get);
        for group in [&mut self.cluster].into_iter().chain(&mut self.neighbour) {
            wait_until("all members have everything", || {
                let (_, status) = group.whole_primary()?;
                let members = status["members"].as_array()?;
                members.iter().all(|member| member["behind"].as_u64().unwrap_or(0) == 0).then_some(())
            });
            group.running().into_iter().for_each(|member| group.kill(member));
        }
        let calls = self.load.calls.lock().unwrap().clone();
        check::history(&calls, self.cluster.dir.path())?;
        let partitions = if self.neighbour.is_some() { [1..=4, 5..=8] } else { [1..=8, 1..=8] };
        for ((group, count), partitions) in
            [&self.cluster].into_iter().chain(&self.neighbour).zip(counts).zip(partitions)
        {
            let mut copies = (0..count).map(|member| self.entries_of(group, member));
            let first = copies.next().unwrap();
            if copies.any(|copy| copy != first) {
                return Err("the members differ".to_owned());
            }
            assert!(first.keys().all(|(partition, ..)| partitions.contains(partition)), "{:?}", first.keys());
        }
        let count = |outcome| calls.iter().filter(|call| call.outcome == outcome).count();
        let terms: BTreeSet<_> = calls.iter().filter_map(|call| call.by.as_ref()).collect();
        let (done, unknown, round) = (count(Outcome::Done), count(Outcome::Unknown), self.round);
        println!("round {round}: {done} calls were done, {unknown} unknown, in {} terms", terms.len());
        Ok(())
    }
}

#[test]
fn the_primary_is_killed() {
    rounds(|round| {
        let mut run = Run::new(round, 3, &[]);
        let [primary, ..] = run.roles();
        run.cluster.kill(primary);
        run.work();
        run.cluster.start(primary);
        // No request follows the last ones that were acknowledged.
        let [primary, others @ ..] = run.roles();
        run.load.is_paused.store(true, Ordering::Relaxed);
        run.insist(&["last".to_owned()], |load| load.put(0));
        run.cluster.kill(primary);
        run.cluster.primary_among(&others);
        run.load.is_paused.store(false, Ordering::Relaxed);
        run.finish()
    });
}

#[test]
fn one_of_two_groups_serves_while_the_other_is_lost() {
    rounds(|round| {
        let mut run = Run::start(round, Cluster::new(PRODUCTION_TIMEOUTS), 3, |_, _| (), true);
        let [primary, ..] = run.roles();
        let neighbour = run.neighbour.as_mut().unwrap();
        neighbour.kill(neighbour.wait_until_whole());
        run.cluster.kill(primary);
        [0, 1].into_iter().for_each(|group| run.work_in(group));
        (0..3).for_each(|member| run.cluster.kill(member));
        run.work_in(1);
        run.finish()
    });
}

fn crash_at(round: usize, point: &str) -> Result<(), String> {
    let fault = format!("{point}:{}", if point == "mid-round" { 40 } else { 300 } + round);
    let plant = |member, command: &mut Command| _ = command.env("PLANTED_FAULT", if member == 0 { &fault } else { "" });
    let mut run = Run::prepared(round, Cluster::new(PRODUCTION_TIMEOUTS), 3, plant);
    wait_until("the primary crashes", || {
        // On a busy machine, another member may have taken over.
        for other in
            [1, 2].into_iter().filter(|other| run.cluster.status(*other)["role"] == "primary").collect::<Vec<_>>()
        {
            if run.cluster.whole_primary().is_some() {
                run.cluster.kill(other);
                run.cluster.start(other);
            }
        }
        run.cluster.members[0].as_mut().unwrap().0.try_wait().unwrap()
    });
    run.cluster.kill(0);
    run.work();
    run.finish()
}

#[test]
fn the_primary_crashes_after_it_has_stored_a_write() {
    rounds(|round| crash_at(round, "after-append"));
}

#[test]
fn the_primary_crashes_after_one_backup_has_answered() {
    rounds(|round| crash_at(round, "after-first-ack"));
}

#[test]
fn the_primary_crashes_before_it_replies() {
    rounds(|round| crash_at(round, "before-reply"));
}

#[test]
fn the_primary_crashes_in_the_middle_of_a_round() {
    rounds(|round| crash_at(round, "mid-round"));
}

#[test]
fn a_member_that_has_missed_writes_never_leads() {
    rounds(|round| {
        let mut run = Run::new(round, 3, &[]);
        let [primary, backup, stale] = run.roles();
        run.cluster.kill(stale);
        run.cluster.wait_until_whole();
        run.work();
        run.cluster.kill(primary);
        run.cluster.kill(backup);
        run.start_in_vain(stale);
        run.cluster.start([primary, backup][round % 2]);
        run.work();
        run.finish()
    });
}

#[test]
fn the_primary_is_paused() {
    rounds(|round| {
        let run = Run::new(round, 3, &[]);
        let [primary, others @ ..] = run.roles();
        run.cluster.signal(primary, "STOP");
        run.cluster.primary_among(&others);
        run.work();
        run.cluster.signal(primary, "CONT");
        run.finish()
    });
}

/// The primary dies with writes that one backup has, or none.
fn leave_tails(round: usize, fault: &str) -> Result<(), String> {
    let mut run = Run::new(round, 3, &[("OMBAK_GROUP_LAG_MS_MAX", "10s"), ("PLANTED_FAULT", fault)]);
    let [primary, next, ahead] = run.roles();
    run.insist(&["replaced".to_owned(), "removed".to_owned()], |load| load.put(0));
    for (cut, keys) in [(next, ["replaced", "new"]), (ahead, ["removed", "newer"])] {
        run.proxies[cut].set(Mode::Cut);
        run.runtime.block_on(join_all(keys.map(async |key| {
            let request = if key == "removed" { Request::Remove } else { run.load.put(0) };
            run.load.session(primary).call(key, request).await
        })));
    }
    run.cluster.kill(primary);
    run.proxies.iter().for_each(|proxy| proxy.set(Mode::Open));
    run.work();
    run.finish()
}

#[test]
fn writes_that_nobody_has_acknowledged_are_overruled() {
    rounds(|round| leave_tails(round, ""));
}

/// A round may miss a planted fault: a disk can keep all that was not synced, or a takeover can come too early.
#[track_caller]
fn expect_found(play: impl Fn(usize) -> Result<(), String>, signs: &[&str]) {
    let found = (0..12).find_map(|round| play(round).err()).expect("the fault is found");
    assert!(signs.iter().any(|sign| found.contains(sign)), "{found}");
}

/// The next primary also gives the versions of lost writes to others.
const LOSS: &[&str] = &["writes are lost", "a version is used twice"];

#[test]
fn an_answer_before_the_backups_is_found() {
    expect_found(|round| leave_tails(round, "ack-before-backups"), LOSS);
}

#[test]
fn versions_that_begin_again_are_found() {
    expect_found(|round| leave_tails(round, "reset-timestamp"), &["a version is used twice"]);
}

#[test]
fn a_merge_by_digest_alone_is_found() {
    expect_found(|round| leave_tails(round, "merge-by-digest"), &["the members differ", "writes are lost"]);
}

#[test]
fn an_emptied_member_never_leads() {
    rounds(|round| {
        let mut run = Run::new(round, 3, &[]);
        let emptied = run.roles()[round % 2];
        (0..3).for_each(|member| run.cluster.kill(member));
        fs::remove_dir_all(run.cluster.data(emptied)).unwrap();
        run.start_in_vain(emptied);
        run.finish()
    });
}

#[test]
fn connections_are_cut_delayed_and_chopped() {
    rounds(|round| {
        let run = Run::new(round, 3, &[]);
        for mode in [Mode::Cut, Mode::Mute] {
            let [primary, _, backup] = run.roles();
            run.proxies[backup].set(mode);
            run.cluster
                .wait_for(primary, "a backup is dropped", |status| status["members"][backup]["in_sync"] == false);
            run.work();
            run.proxies[backup].set(Mode::Open);
        }
        // The primary still has etcd, and must give up by itself.
        let [_, others @ ..] = run.roles();
        others.iter().for_each(|backup| run.proxies[*backup].set(Mode::Cut));
        run.cluster.primary_among(&others);
        run.work();
        for mode in [Mode::Slow, Mode::Chop] {
            run.proxies.iter().for_each(|proxy| proxy.set(mode));
            run.work();
        }
        run.finish()
    });
}

#[test]
fn all_members_are_killed() {
    rounds(|round| {
        let mut run = Run::new(round, 3, &[]);
        (0..3).for_each(|member| run.cluster.signal(member, "KILL"));
        (0..3).for_each(|member| run.cluster.kill(member));
        for member in ORDERS[round % ORDERS.len()] {
            run.cluster.start(member);
            run.cluster.wait_for(member, "a member sees the view", |status| status["term"] != 0);
        }
        run.finish()
    });
}

/// The values fill several pages and rounds of a link.
#[test]
fn a_member_catches_up_on_forgotten_removals_while_either_end_is_killed() {
    rounds(|round| {
        let mut run = Run::new(round, 3, &[("OMBAK_MAP_TOMBSTONE_RETENTION_MS", "1s")]);
        let keys: Vec<_> = (0..240).map(|number| format!("large-{number}")).collect();
        run.insist(&keys, |load| load.put(0));
        let [primary, _, away] = run.roles();
        run.cluster.kill(away);
        run.insist(&keys[..80], |_| Request::Remove);
        run.insist(&keys[60..], |load| load.put(64 * 1024));
        wait_until("removals are forgotten", || {
            let listed = run.runtime.block_on(listed(run.cluster.grpc(primary)));
            listed.iter().all(|(_, _, found)| !keys[..60].contains(&found.key))
        });
        run.proxies[away].set(Mode::Slow);
        for killed in [away, primary] {
            run.cluster.start(away);
            run.cluster.wait_for_problem(away, "this member is not in sync");
            std::thread::sleep(Duration::from_millis(fastrand::u64(300..1500)));
            run.cluster.kill(killed);
        }
        run.proxies[away].set(Mode::Open);
        run.insist(&keys[40..100], |_| Request::Remove);
        run.finish()
    });
}

#[test]
fn each_of_two_members_is_killed() {
    rounds(|round| {
        let mut run = Run::new(round, 2, &[]);
        let primary = run.cluster.wait_until_whole();
        let (first, second) = if round % 2 == 0 { (primary, 1 - primary) } else { (1 - primary, primary) };
        run.cluster.kill(first);
        run.cluster.wait_until_whole();
        run.work();
        run.cluster.kill(second);
        run.start_in_vain(first);
        let problem = run.cluster.status(first)["problem"].to_string();
        assert!(problem.contains(&format!("have the data to take over: {}", NAMES[second])), "{problem}");
        run.finish()
    });
}

#[test]
fn etcd_is_away() {
    rounds(|round| {
        let mut run = Run::new(round, 2, &[]);
        let primary = run.cluster.wait_until_whole();
        run.cluster.etcd = None;
        run.cluster.wait_for_problem(primary, "etcd at http://");
        let call = run.runtime.block_on(run.load.session(primary).call("stale", Request::Get));
        assert!(call.is_none_or(|call| call.outcome != Outcome::Done));
        run.cluster.start_etcd(&[]);
        run.finish()
    });
}

/// Each disk keeps what was synced, and some of the rest. The primary's comes back last.
fn cut_the_power(round: usize, fault: &str) -> Result<(), String> {
    let cluster = Cluster::new(PRODUCTION_TIMEOUTS);
    let (library, roots) = (build_library(cluster.dir.path()), [0, 1, 2].map(|member| cluster.root(member)));
    let journal = |member: usize| roots[member].with_extension("journal");
    let prepare = |member, command: &mut Command| {
        preload(command.env("PLANTED_FAULT", fault), &library, &journal(member), &roots[member]);
    };
    let mut run = Run::prepared(round, cluster, 3, prepare);
    let [_, others @ ..] = run.roles();
    (0..3).for_each(|member| run.cluster.signal(member, "USR2"));
    let mut random = fastrand::Rng::with_seed(round as u64);
    for (member, root) in roots.iter().enumerate() {
        run.cluster.wait_for_end(member);
        let (journal, mut disk) = (Journal::read(&journal(member)), Disk::new(root));
        journal.records().iter().for_each(|record| disk.apply(record, &journal));
        fs::remove_dir_all(root).and_then(|()| fs::create_dir(root)).unwrap();
        disk.fail(&journal, &mut random, root);
        // These are new files, but they stand for the same ones.
        fs::remove_file(root.join("data/IDENTITY")).unwrap();
    }
    others.into_iter().for_each(|member| run.cluster.start(member));
    run.work();
    run.finish()
}

#[test]
fn the_power_of_all_members_fails() {
    rounds(|round| cut_the_power(round, ""));
}

#[test]
fn an_answer_before_the_disk_is_found() {
    expect_found(|round| cut_the_power(round, "ack-before-disk"), LOSS);
}

/// The release founds the group. Then its members are replaced one by one, under load.
#[test]
fn members_of_an_earlier_release_are_upgraded() {
    let Some(program) = std::env::var_os("OMBAK_EARLIER_PROGRAM") else {
        return skip("OMBAK_EARLIER_PROGRAM is not set");
    };
    let as_earlier = |_, command: &mut Command| {
        let mut earlier = Command::new(&program);
        earlier.env_clear().args(command.get_args());
        earlier.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        *command = earlier;
    };
    rounds(|round| {
        let mut run = Run::start(round, Cluster::new(PRODUCTION_TIMEOUTS), 3, as_earlier, false);
        for member in ORDERS[round % ORDERS.len()] {
            run.cluster.signal(member, "TERM");
            assert!(run.cluster.wait_for_end(member).success());
            run.work();
            run.cluster.start(member);
            run.cluster.wait_until_whole();
            run.work();
        }
        run.finish()
    });
}
