//! Follows the backup and failover runbooks, using the commands and settings on their pages.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::Path;

use super::s3::Fault;
use super::{Site, lose_volume, status, wait_for_status, writez};
use crate::archives::{State, history_of, make, now, stop, wait_until_followed, wait_until_shipped};
use crate::documents::{BACKUP_RUNBOOK, FAILOVER_RUNBOOK, lossless_promotions, path};
use crate::examples::{Block, blocks, expect_output};
use crate::support::{Server, text, unconfigured, wait_until};

/// Example values on the pages, which a reader replaces.
const SINCE: &str = "2030-01-31T14:00:00Z";
const RESTORE_AT: &str = "2030-01-31T14:05:00Z";
const HISTORY: &str = "5831f012ee71b3db";
const DATA_DIR: &str = "/srv/ombak/data";

/// The examples of a page, which a test uses in order.
struct Runbook {
    page: &'static Path,
    remaining: VecDeque<Block>,
    site: Site,
    /// The settings that the page has shown so far.
    config: String,
    replacements: BTreeMap<&'static str, String>,
}

impl Runbook {
    fn open(page: &'static str) -> Self {
        let (page, site) = (Path::new(page), Site { url: "s3://backups/ombak".to_owned(), ..Site::new() });
        Self { page, remaining: blocks(page).into(), site, config: String::new(), replacements: BTreeMap::new() }
    }

    #[track_caller]
    fn next_block(&mut self, expected: &str) -> Block {
        let block = self.remaining.pop_front().expect("the page has no more examples");
        assert!(block.text.contains(expected), "the next example lacks `{expected}`:\n{}", block.text);
        block
    }

    /// Adds the next example to the configuration file.
    #[track_caller]
    fn configure(&mut self, expected: &str) {
        let block = self.next_block(expected);
        self.config.push_str(&block.text);
        fs::write(self.site.path("ombak.toml"), &self.config).unwrap();
    }

    fn replace(&mut self, example: &'static str, actual: &str) {
        self.replacements.insert(example, actual.to_owned());
    }

    /// Starts a server with the configuration file.
    fn start(&self, name: &str) -> Server {
        let mut server = self.site.start(name, &[("OMBAK_CONFIG", self.site.path("ombak.toml").to_str().unwrap())]);
        server.warnings();
        server
    }

    /// Runs the next example for the data directory `name`, and returns its standard output.
    #[track_caller]
    fn run(&mut self, name: &str, expected: &str) -> String {
        let block = self.next_block(expected);
        let script = block.text.replace(DATA_DIR, name);
        let script = self.replacements.iter().fold(script, |script, (example, actual)| script.replace(example, actual));
        assert!(!script.contains(" /"), "an example uses a path outside the test's directory:\n{script}");
        let mut shell = unconfigured("sh");
        shell.envs(self.site.env.iter().cloned()).env("PATH", path()).env("OMBAK_DATA_DIR", self.site.path(name));
        let output = shell.current_dir(self.site.dir.path()).args(["-ec", &script]).output().unwrap();
        expect_output(self.page, &block, &output);
        text(&output.stdout)
    }

    #[track_caller]
    fn expect_end(&self) {
        assert_eq!(self.remaining.front().map(|block| &block.text), None, "an example was not run");
    }
}

fn add_visits(server: &Server, user: &str, count: u64) {
    server.printed(&["update", "maps/users", user, &format!(r#"{{"update": {{"visits_counter": {count}}}}}"#)]);
}

/// The contents of `maps/users`, as `KEY=VISITS`.
fn visits(server: &Server) -> Vec<String> {
    let describe = |line: &str| {
        let object: serde_json::Value = serde_json::from_str(line).unwrap();
        format!("{}={}", object["key"].as_str().unwrap(), object["value"]["visits_counter"])
    };
    server.printed(&["export", "maps/users"]).lines().map(describe).collect()
}

#[track_caller]
fn wait_until_healthy(servers: &[&Server], count: u64) {
    for server in servers {
        wait_until("the server has all writes and no problem", || {
            let status = status(server);
            if State::of(server) == State::after(count) && !status.contains("PROBLEM") { Ok(()) } else { Err(status) }
        });
    }
}

#[test]
fn the_backup_runbook_recovers_the_data() {
    let mut book = Runbook::open(BACKUP_RUNBOOK);
    book.configure("archive_url");
    let server = book.start("data");
    make(&server, 0..10);
    wait_until_shipped(&server);
    assert!(book.run("data", "archive status").contains(&format!("history {}, of", history_of(&server))));

    lose_volume(server);
    book.run("data", "restore --from-archive");
    let server = book.start("data");
    make(&server, 10..20);
    wait_until_shipped(&server);
    book.run("data", "archive verify");
    assert_eq!(State::of(&book.site.start("drill", &[])), State::after(20));

    book.replace(SINCE, &now());
    ["alice", "bob"].into_iter().for_each(|user| add_visits(&server, user, 100));
    ["alice", "bob"].into_iter().for_each(|user| drop(server.printed(&["del", "maps/users", user])));
    add_visits(&server, "bob", 7);
    make(&server, 20..30);
    wait_until_shipped(&server);
    let log = book.run("data", "archive log");
    let first_delete = log.lines().find(|line| line.contains("\tdelete\t")).unwrap();
    book.replace(RESTORE_AT, first_delete.rsplit('\t').next().unwrap());
    book.run("data", "import jsonl");
    assert_eq!(visits(&server), ["alice=100", "bob=7"]);

    let discarded = history_of(&server);
    book.run("data", "ombak stop");
    let server = book.start("data");
    wait_until_healthy(&[&server], 20);
    assert_eq!(visits(&server), ["alice=100", "bob=100"]);
    assert_eq!(book.site.restored(&["--history", &discarded]), State::after(30));

    make(&server, 20..25);
    wait_until_shipped(&server);
    lose_volume(server);
    book.configure("archive_restore_if_empty");
    let server = book.start("data");
    wait_until_healthy(&[&server], 25);

    // The day could change between two commands.
    book.replace("$(date +%a)", "Mon");
    book.run("data", "backup --to");
    book.run("data", "restore --from ");
    book.run("data", "--checkpoint");
    for name in ["restored", "checkpoint"] {
        assert_eq!(State::of(&book.site.start(name, &[])), State::after(25), "{name}");
    }
    book.expect_end();
}

#[test]
fn the_failover_runbook_keeps_every_write() {
    let mut book = Runbook::open(FAILOVER_RUNBOOK);
    let mut first = book.site.primary("first", &[]);
    first.warnings();
    make(&first, 0..10);
    book.configure("standby_of_archive");
    let second = book.start("second");
    wait_until_healthy(&[&second], 10);
    book.run("second", "ombak status");
    assert_eq!(writez([&first, &second]), [200, 503]);

    make(&first, 10..20);
    book.run("second", "ombak promote\n");
    assert_eq!((State::of(&second), writez([&first, &second])), (State::after(20), [503, 200]));

    make(&second, 20..30);
    stop(first);
    let link = book.site.s3.another_endpoint();
    let env = [
        ("OMBAK_ARCHIVE_URL", &book.site.url[..]),
        ("OMBAK_ARCHIVE_S3_ENDPOINT", &link.endpoint),
        // A tombstone that is purged after the link fails would be another stranded write.
        ("OMBAK_DELETE_MODE", "keep"),
    ];
    let mut first = book.site.standby("first", &env);
    wait_until_healthy(&[&first], 30);
    book.run("first", "ombak promote\n");
    assert_eq!(writez([&first, &second]), [200, 503]);
    add_visits(&first, "alice", 1);
    make(&first, 30..40);
    wait_until_healthy(&[&first, &second], 40);

    // The primary dies with writes that it could not archive.
    wait_until_followed(&first, &second);
    let old = history_of(&first);
    link.set(Fault::Refuses);
    add_visits(&first, "alice", 10);
    add_visits(&first, "bob", 5);
    first.kill();
    book.run("second", "promote --accept-loss");
    add_visits(&second, "alice", 1);
    assert_eq!(visits(&second), ["alice=2"]);

    let first = book.start("first");
    wait_for_status(&second, &format!("stranded in history {old}"));
    wait_for_status(&first, "does not become a standby");
    book.replace(HISTORY, &old);
    let listed = book.run("second", "archive merge");
    assert!(listed.starts_with("merge\tmaps/users\talice\nmerge\tmaps/users\tbob\n"), "{listed}");
    assert_eq!(visits(&second), ["alice=12", "bob=5"]);
    lose_volume(first);
    let first = book.start("first");
    wait_until_healthy(&[&first, &second], 40);

    book.replace("/srv/large/data", "moved");
    book.run("second", "cp -a");
    let moved = book.start("moved");
    make(&moved, 40..50);
    wait_until_healthy(&[&moved, &first], 50);

    let second = book.start("second");
    wait_for_status(&moved, "the database has forked");
    book.run("moved", "promote --force");
    wait_until("only the chosen server accepts writes", || writez([&moved, &second, &first]) == [200, 503, 503]);
    make(&moved, 50..60);
    wait_until_healthy(&[&moved, &first], 60);
    assert_eq!(visits(&first), ["alice=12", "bob=5"]);
    book.expect_end();
}

#[test]
fn the_planned_failovers_of_released_runbooks_still_work() {
    let scripts: BTreeMap<_, _> = lossless_promotions().map(|block| (&block.text, block)).collect();
    assert!(!scripts.is_empty());
    for block in scripts.into_values() {
        let mut book = Runbook { remaining: [block.clone()].into(), ..Runbook::open(FAILOVER_RUNBOOK) };
        let mut first = book.site.primary("first", &[]);
        make(&first, 0..10);
        let second = book.site.archiving_standby("second");
        wait_until_healthy(&[&second], 10);
        book.run("second", "--lossless");
        assert_eq!(writez([&first, &second]), [503, 200]);
        first.expect_warning("a standby was promoted");
    }
}
