//! Runs the examples in the documents. It changes only addresses and durations.
//!
//! The language of a fenced block decides how it is run:
//!
//! - `sh`: commands. Those of `ombak` run here, in order, on one server for each document. [`RUN_ELSEWHERE`] has the others.
//! - `bash`, `python`: a script, which runs here on a server of its own. One that only defines a function serves the
//!   later scripts of its document.
//! - `ts`: a script in one of the [`LIBRARY_PAGES`].
//! - `toml`: a configuration file.
//! - `haproxy`: a configuration that `tests/suites/security/haproxy.sh` runs.
//! - `text`: what the block before it prints.
//!
//! The manuals of releases since 0.4.0 run in the same way, except for examples that a later manual repeats.
//! `tests/fixtures/record/manual.py` records them.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::LazyLock;

use crate::examples::{Block, blocks, expect_output};
use crate::releases::released::{RELEASES_SINCE_0_4_0, unpack};
use crate::support::{Server, ombak, text, unconfigured};

/// Released examples that deliberately no longer work as shown. Each entry has a part of the example, and the sentence
/// in the changelog that describes the difference.
const DELIBERATE_DIFFERENCES: &[(&str, &str)] =
    &[("check_crl = on", "`ombak config convert` exits with status 3 if a setting needs manual conversion")];

/// Begins commands that are not run here. `tests/suites/grpc/run.sh` runs those of `grpcurl`.
/// `.ci/run` builds, and runs the scripts, with arguments of its own. `tests/long.sh` builds a release with PGO.
/// `pbc/published_layout.rs` runs the raw TCP example.
const RUN_ELSEWHERE: [&str; 9] = [
    "deploy/pgo/build.sh",
    "deploy/release.sh",
    "grpcurl ",
    "cargo ",
    ".ci/",
    "benches/",
    "tests/",
    "openssl ",
    "python3 examples/raw-tcp/",
];

/// This document sets up a server step by step. `logins/security.rs` runs all of it.
pub const SET_UP: &str = "docs/operating/security.md";

/// The document about Cassandra. `tests/cassandra` runs its commands, because they need a cluster.
const OF_CLUSTERS: &str = "docs/operating/cassandra.md";

/// `archive/runbooks.rs` runs the commands of these two documents, because they need an archive and several servers.
pub const BACKUP_RUNBOOK: &str = "docs/operating/backup.md";
pub const FAILOVER_RUNBOOK: &str = "docs/operating/failover.md";

/// `tests/suites/libraries` runs the examples in these documents that use a client library.
const LIBRARY_PAGES: [&str; 3] = ["README.md", "docs/coding/libraries.md", "docs/start/tutorial.md"];

/// The examples of a document.
struct Page {
    /// `None` for the current manual.
    release: Option<&'static str>,
    path: PathBuf,
    blocks: Vec<Block>,
}

/// The pages of all manuals, from the current manual to the oldest.
static PAGES: LazyLock<Vec<Page>> = LazyLock::new(|| {
    let mut pages = read_manual(Path::new("."), None);
    for release in RELEASES_SINCE_0_4_0.iter().rev() {
        let dir = tempfile::tempdir().unwrap();
        unpack(release, "manual.tar.gz", dir.path());
        pages.extend(read_manual(dir.path(), Some(release)));
    }
    pages
});

/// Reads all documents in `root`, in `docs` and in its folders.
fn read_manual(root: &Path, release: Option<&'static str>) -> Vec<Page> {
    let entries = |dir: PathBuf| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let dirs = entries(root.join("docs")).filter(|path| path.is_dir()).chain([root.to_owned(), root.join("docs")]);
    let mut files: Vec<_> = dirs.flat_map(entries).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    files.sort();
    assert!(files.len() > 8, "{files:?}");
    let read = |file: &PathBuf| Page { release, path: file.strip_prefix(root).unwrap().into(), blocks: blocks(file) };
    files.iter().map(read).collect()
}

impl Page {
    fn name(&self) -> PathBuf {
        Path::new(self.release.unwrap_or_default()).join(&self.path)
    }

    fn blocks_in(&self, language: &str) -> impl Iterator<Item = &Block> {
        self.blocks.iter().filter(move |block| block.language == language)
    }

    /// Whether an example uses the server, but needs more than the tests in this file provide. `tests/suites` runs the
    /// examples that need a client library, `nc` or `grpcurl`.
    fn needs_another_test(&self, block: &Block) -> bool {
        let has_own_test =
            [SET_UP, OF_CLUSTERS, BACKUP_RUNBOOK, FAILOVER_RUNBOOK].map(Path::new).contains(&&*self.path);
        match block.language.as_str() {
            "sh" if block.text.starts_with("ombak ") => has_own_test,
            "sh" => block.text.starts_with("grpcurl ") || block.text.starts_with("python3 "),
            "bash" | "python" => {
                let needs = ["from riak", "from ombak", "from metering", "nc -N"];
                self.path == Path::new(SET_UP) || needs.iter().any(|part| block.text.contains(part))
            }
            _ => false,
        }
    }

    fn differs_deliberately(&self, block: &Block) -> bool {
        self.release.is_some() && DELIBERATE_DIFFERENCES.iter().any(|(part, _)| block.text.contains(part))
    }

    #[track_caller]
    fn check(&self, block: &Block, output: &Output) {
        if !self.differs_deliberately(block) {
            return expect_output(&self.name(), block, output);
        }
        let works = output.status.success() && block.output.as_ref().is_none_or(|it| *it == text(&output.stdout));
        assert!(!works, "{}: this example is listed as different, but works:\n{}", self.name().display(), block.text);
    }
}

/// The released examples that the current manual lacks.
fn retired_examples() -> impl Iterator<Item = (&'static Page, &'static Block)> {
    let all = || PAGES.iter().flat_map(|page| page.blocks.iter().map(move |block| (page, block)));
    all().filter(move |(_, old)| {
        !all().any(|(page, block)| page.release.is_none() && block.text == old.text && block.output == old.output)
    })
}

/// The search path with the program in it.
pub fn path() -> String {
    let program = Path::new(env!("CARGO_BIN_EXE_ombak"));
    format!("{}:{}", program.parent().unwrap().display(), std::env::var("PATH").unwrap())
}

/// Runs all scripts of a language.
fn run_scripts(language: &str, interpreter: &str) {
    let mut seen = HashSet::new();
    for page in PAGES.iter() {
        let mut functions = String::new();
        for block in page.blocks_in(language).filter(|block| !page.needs_another_test(block)) {
            let script = format!("{functions}\n{}", block.text);
            if block.text.lines().all(|line| line.contains("() { ")) {
                functions.push_str(&block.text);
            } else if seen.insert((script.clone(), &block.output)) {
                page.check(block, &run_script(interpreter, &script));
            }
        }
    }
    assert!(!seen.is_empty(), "no example in {language}");
}

fn run_script(interpreter: &str, script: &str) -> Output {
    let server = Server::start();
    // The server's ports may contain the default ports, as 38098 does.
    let parts = script.split("8087").map(|part| part.replace("8098", &server.http.unwrap().port().to_string()));
    let script = parts.collect::<Vec<_>>().join(&server.address.port().to_string());
    let mut command = unconfigured(interpreter);
    command.env("OMBAK_DATA_DIR", &server.data_dir).env("OMBAK_PBC_LISTEN", server.address.to_string());
    command.env("OMBAK_HTTP_LISTEN", server.http.unwrap().to_string());
    // Some examples create files.
    command.current_dir(server.data_dir.parent().unwrap());
    let output = command.env("PATH", path()).args(["-c", &script]).output();
    output.unwrap_or_else(|error| panic!("this test needs {interpreter}: {error}"))
}

#[test]
fn scripts_in_bash_print_what_the_documents_say() {
    run_scripts("bash", "bash");
}

#[test]
fn scripts_in_python_print_what_the_documents_say() {
    run_scripts("python", "python3");
}

/// A command of `ombak bench` that takes a second.
fn shortened(line: &str) -> String {
    if !line.starts_with("ombak bench ") {
        return line.to_owned();
    }
    let mut words = line.split(' ');
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        match word {
            "--seconds" => drop(words.next()),
            word => kept.push(word),
        }
    }
    kept.join(" ") + " --seconds 1 --warm-up-ms 0"
}

#[test]
fn commands_of_ombak_work() {
    let standby = Server::start();
    let mut count = 0;
    let mut seen = HashSet::new();
    for page in PAGES.iter() {
        let mut blocks: Vec<_> = page.blocks_in("sh").collect();
        blocks.retain(|block| block.text.starts_with("ombak ") && !page.needs_another_test(block));
        // Commands depend on those before them, so only a whole page can be skipped.
        let content: Vec<_> = blocks.iter().map(|block| (&block.text, &block.output)).collect();
        if blocks.is_empty() || !seen.insert(content) {
            continue;
        }
        let server = Server::start();
        for block in blocks {
            let commands: Vec<_> = block.text.lines().map(shortened).collect();
            // The command follows the standby for as long as it runs.
            let follow_once = format!("--to {} --once", standby.grpc.unwrap());
            let script = commands.join("\n").replace("--to standby.example:5678", &follow_once);
            let script = script.replace("riak1:8087", &standby.address.to_string());
            let script = script.replace("--follow --pause", "--follow --passes 1 --pause");
            let mut shell = unconfigured("sh");
            shell.env("OMBAK_DATA_DIR", &server.data_dir).env("OMBAK_PBC_LISTEN", server.address.to_string());
            let output = shell
                .env("PATH", path())
                .args(["-ec", &script])
                .current_dir(server.data_dir.parent().unwrap())
                .output()
                .unwrap();
            page.check(block, &output);
            count += usize::from(page.release.is_none());
        }
    }
    assert!(count > 5, "{count}");
}

#[test]
fn configuration_files_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ombak.toml");
    let mut seen = HashSet::new();
    for page in PAGES.iter() {
        for block in page.blocks_in("toml").filter(|block| seen.insert(&block.text)) {
            fs::write(&file, &block.text).unwrap();
            let output = ombak().arg("--config").arg(&file).args(["config", "show"]).output().unwrap();
            page.check(block, &output);
            assert!(page.differs_deliberately(block) || text(&output.stdout).contains("# Set by: file "), "{output:?}");
        }
    }
    assert!(!seen.is_empty());
}

#[test]
fn the_changelog_describes_every_deliberate_difference() {
    let changelog = fs::read_to_string("CHANGELOG.md").unwrap();
    let changelog = changelog.split_whitespace().collect::<Vec<_>>().join(" ");
    for (part, sentence) in DELIBERATE_DIFFERENCES {
        assert!(!sentence.is_empty() && changelog.contains(sentence), "the changelog lacks `{sentence}`");
        assert!(retired_examples().any(|(_, block)| block.text.contains(part)), "no retired example has `{part}`");
    }
}

/// The commands with which the failover runbook of 0.4.0 recovers stranded writes. `releases/failover.rs` runs them.
pub fn recovery_of_0_4_0() -> impl Iterator<Item = &'static Block> {
    let page = PAGES.iter().find(|page| page.release == Some("0.4.0") && page.path == Path::new(FAILOVER_RUNBOOK));
    page.unwrap().blocks.iter().filter(|block| block.text.contains("stranded.jsonl"))
}

/// The planned failovers of earlier runbooks. `archive/runbooks.rs` runs them.
pub fn lossless_promotions() -> impl Iterator<Item = &'static Block> {
    retired_examples().map(|(_, block)| block).filter(|block| block.text.ends_with("ombak promote --lossless\n"))
}

/// The raw TCP example of each README. `pbc/published_layout.rs` runs them.
pub fn raw_tcp_examples() -> impl Iterator<Item = &'static Block> {
    PAGES.iter().flat_map(|page| &page.blocks).filter(|block| block.text.starts_with("python3 examples/raw-tcp/"))
}

/// The other tests read the current manual, so they cover a released example only as long as that manual has it.
#[test]
fn no_released_example_loses_its_test() {
    for (page, block) in retired_examples().filter(|(page, block)| page.needs_another_test(block)) {
        let is_run = recovery_of_0_4_0()
            .chain(raw_tcp_examples())
            .chain(lossless_promotions())
            .any(|tested| tested.text == block.text);
        assert!(is_run || page.differs_deliberately(block), "{}: nobody runs\n{}", page.name().display(), block.text);
    }
}

#[test]
fn every_example_is_run_by_somebody() {
    for Page { path: document, blocks, .. } in PAGES.iter().filter(|page| page.release.is_none()) {
        for Block { language, text, .. } in blocks {
            let place = document.display();
            match language.as_str() {
                "python" | "ts" if LIBRARY_PAGES.map(Path::new).contains(&&**document) => {}
                "python" => assert!(!text.contains("from ombak"), "{place}: nobody runs the library's examples here"),
                "bash" | "toml" => {}
                "haproxy" if document == Path::new("docs/operating/running.md") => {}
                "sh" if text.starts_with("ombak ") => {}
                "sh" => {
                    for line in text.lines().filter(|line| !line.starts_with(' ')) {
                        let is_known = RUN_ELSEWHERE.iter().any(|program| line.starts_with(program));
                        assert!(is_known, "{place}: nobody runs `{line}`");
                        let program = line.split(' ').next().unwrap_or_default();
                        assert!(!program.contains('/') || Path::new(program).is_file(), "{place}: no {program}");
                    }
                }
                other => panic!("{place}: no example may be in `{other}`"),
            }
        }
    }
}
