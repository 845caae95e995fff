//! Power failures while a set with many scattered tombstones is copied to a new id.

use fastrand::Rng;
use ombak::internals::message::Reply;
use tempfile::TempDir;

use crate::disk::Disk;
use crate::journal::{Journal, Marks, Record, build_library};
use crate::requests::{fetch, set, update};
use crate::run::{Run, data};
use crate::scratch;
use crate::support::{Server, sized, stop, wait_until};

const REMOVED: usize = 11_000;
/// After so many reads, a cleanup is worthwhile.
const READS: usize = 25;

fn members(server: &Server) -> Vec<bytes::Bytes> {
    let Reply::DtFetch(reply) = server.connect().ask(&fetch("sets", "k")) else { panic!("the fetch failed") };
    reply.value.unwrap().set_value
}

/// Stops a server during a cleanup, and lets the next one begin again. `None` if the cleanup finished before the stop.
fn interrupt_cleanup(names: &[&str]) -> Option<(Run, TempDir)> {
    let dir = tempfile::tempdir().unwrap();
    let (library, run) = (build_library(dir.path()), Run::new(dir.path()));
    let (removed, kept) = names.split_at(REMOVED);
    let start = || {
        let mut command = run.serve(&library);
        command.env("OMBAK_SLOW_REQUEST_MS", "0");
        run.start(command).unwrap()
    };
    let server = start();
    server.connect().ask(&update("sets", "k", set(names, &[])));
    stop(server);

    // The stop flushes an unfinished copy.
    let server = start();
    server.connect().ask(&update("sets", "k", set(&[], removed)));
    Marks::of(&run.journal).note(b"removed");
    wait_until("the copy has begun", || {
        assert_eq!(members(&server), kept);
        server.metric("ombak_store_rows_put_total") > 100.0
    });
    stop(server);
    // The next server deletes that copy. The reads meet the tombstones and start a cleanup, which `compact` waits for.
    let server = start();
    (0..READS).for_each(|_| assert_eq!(members(&server), kept));
    server.printed(&["compact"]);
    let was_unfinished = server.metric("ombak_store_rows_put_total") > 100.0;
    stop(server);
    was_unfinished.then_some((run, dir))
}

#[test]
fn a_power_failure_during_a_cleanup_changes_no_member() {
    // The removed members come first, and lie between the others.
    let mut names: Vec<_> = (0..21_000).map(|number| format!("{number:05}")).collect();
    Rng::with_seed(1).shuffle(&mut names);
    names[REMOVED..].sort();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let (run, _dir) = (0..20).find_map(|_| interrupt_cleanup(&names)).expect("no cleanup was interrupted");
    let journal = Journal::read(&run.journal);
    let (mut disk, mut random) = (Disk::new(&run.root), Rng::with_seed(1));
    let acknowledged = journal.records().iter().position(|record| matches!(record, Record::Mark(_))).unwrap();
    let mut syncs = 0_usize;
    for (at, record) in journal.records().iter().enumerate() {
        disk.apply(record, &journal);
        if at < acknowledged || !matches!(record, Record::SyncEnd { .. }) {
            continue;
        }
        syncs += 1;
        if syncs.is_multiple_of(sized(6, 1)) {
            let root = scratch();
            let told = disk.fail(&journal, &mut random, root.path());
            let server = Server::start_on(&data(root.path()), &[("OMBAK_SLOW_REQUEST_MS", "0")]);
            assert!(members(&server) == names[REMOVED..], "record {at}: {told}");
        }
    }
    assert!(syncs >= 12, "{syncs}");
}
