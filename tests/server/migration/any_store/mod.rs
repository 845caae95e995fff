//! Imports from a stand-in for Riak, into the store that the environment names.

mod contexts;
mod passes;
pub mod recorded;
mod replicas;
pub mod source;

use std::process::{Child, Output, Stdio};

use crate::support::{Server, ombak, text};

/// The exit code of an import that has listed problems.
pub const INCOMPLETE: i32 = 3;

/// Starts an import. The options are separated by blanks.
pub fn spawn_import(server: &Server, from: impl ToString, options: &str) -> Child {
    let mut command = ombak();
    command.arg("--data-dir").arg(&server.data_dir).args(["import", "riak", "--from", &from.to_string()]);
    command.args(options.split_whitespace()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

pub fn import(server: &Server, from: impl ToString, options: &str) -> Output {
    spawn_import(server, from, options).wait_with_output().unwrap()
}

/// Runs an import that must end with this exit code. Returns its lines about single things, sorted, and its last line.
#[track_caller]
pub fn imported(server: &Server, from: impl ToString, options: &str, exit_code: i32) -> (Vec<String>, String) {
    let output = import(server, from, options);
    assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
    let mut lines: Vec<_> = text(&output.stdout).lines().map(str::to_owned).collect();
    let last = lines.pop().unwrap();
    lines.sort();
    (lines, last)
}

/// An import that runs until it is dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
