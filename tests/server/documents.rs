//! Runs the examples in the documents. It changes only addresses and durations.
//!
//! The language of a fenced block decides how it is run:
//!
//! - `sh`: commands. Those of `ombak` run here, in order, on one server for each document. [`RUN_ELSEWHERE`] has the others.
//! - `bash`, `python`: a script, which runs here on a server of its own. One that only defines a function serves the
//!   later scripts of its document.
//! - `toml`: a configuration file.
//! - `haproxy`: a configuration that `tests/suites/security/haproxy.sh` runs.
//! - `text`: what the block before it prints.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::examples::{Block, blocks, expect_output};
use crate::support::{Server, ombak, text, unconfigured};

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

/// All documents at the top and in `docs`.
fn documents() -> Vec<PathBuf> {
    let dirs = [".", "docs", "docs/start", "docs/coding", "docs/operating", "docs/reference", "docs/internals"];
    let files = dirs.into_iter().flat_map(|dir| fs::read_dir(dir).unwrap());
    let mut documents: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    documents.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    documents.sort();
    assert!(documents.len() > 8, "{documents:?}");
    documents
}

/// The blocks of a language in all documents, with the document of each.
fn blocks_of(language: &str) -> Vec<(PathBuf, Block)> {
    let in_document = |path: PathBuf| blocks(&path).into_iter().map(move |block| (path.clone(), block));
    let found: Vec<_> = documents().into_iter().flat_map(in_document).filter(|(_, b)| b.language == language).collect();
    assert!(!found.is_empty(), "no example in {language}");
    found
}

/// The search path with the program in it.
pub fn path() -> String {
    let program = Path::new(env!("CARGO_BIN_EXE_ombak"));
    format!("{}:{}", program.parent().unwrap().display(), std::env::var("PATH").unwrap())
}

/// Runs all scripts of a language. `tests/suites` has those that need Riak's client or `nc`.
fn run_scripts(language: &str, interpreter: &str) {
    let all = blocks_of(language).into_iter().filter(|(document, _)| document != Path::new(SET_UP));
    let is_elsewhere = |script: &str| script.contains("from riak") || script.contains("nc -N");
    let mut functions: HashMap<PathBuf, String> = HashMap::new();
    for (document, block) in all.filter(|(_, block)| !is_elsewhere(&block.text)) {
        let functions = functions.entry(document.clone()).or_default();
        if block.text.lines().all(|line| line.contains("() { ")) {
            functions.push_str(&block.text);
            continue;
        }
        let server = Server::start();
        let script = format!("{functions}\n{}", block.text).replace("8087", &server.address.port().to_string());
        let script = script.replace("8098", &server.http.unwrap().port().to_string());
        let mut command = unconfigured(interpreter);
        command.env("OMBAK_DATA_DIR", &server.data_dir).env("OMBAK_PBC_LISTEN", server.address.to_string());
        command.env("OMBAK_HTTP_LISTEN", server.http.unwrap().to_string());
        // Some examples create files.
        command.current_dir(server.data_dir.parent().unwrap());
        let output = command.env("PATH", path()).args(["-c", &script]).output();
        let output = output.unwrap_or_else(|error| panic!("this test needs {interpreter}: {error}"));
        expect_output(&document, &block, &output);
    }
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
    let elsewhere = [SET_UP, OF_CLUSTERS, BACKUP_RUNBOOK, FAILOVER_RUNBOOK].map(Path::new);
    for document in documents().into_iter().filter(|document| !elsewhere.contains(&&**document)) {
        let mut blocks = blocks(&document);
        blocks.retain(|block| block.language == "sh" && block.text.starts_with("ombak "));
        if blocks.is_empty() {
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
            expect_output(&document, &block, &output);
            count += 1;
        }
    }
    assert!(count > 5, "{count}");
}

#[test]
fn configuration_files_are_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ombak.toml");
    for (document, block) in blocks_of("toml") {
        fs::write(&file, &block.text).unwrap();
        let output = ombak().arg("--config").arg(&file).args(["config", "show"]).output().unwrap();
        expect_output(&document, &block, &output);
        assert!(text(&output.stdout).contains("# Set by: file "), "{output:?}");
    }
}

#[test]
fn every_example_is_run_by_somebody() {
    for document in documents() {
        for Block { language, text, .. } in blocks(&document) {
            let place = document.display();
            match language.as_str() {
                "bash" | "python" | "toml" => {}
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
