//! The commands of start scripts and operators.

mod basics;
mod bench;
mod bucket_types;
mod connecting;
mod data;
mod escapes;
mod inspect;
mod messages;
mod monitor;
mod packaging;
mod pbc;
mod requests;
mod scripts;
pub mod top;
mod usability;

use std::io::{Seek, Write};
use std::process::Output;

use serde_json::Value as Json;

use crate::support::{Server, ombak, text};

/// Runs a command line, in which single blanks separate the words, with this standard input.
fn run(server: &Server, line: &str, input: &[u8]) -> Output {
    let mut stdin = tempfile::tempfile().unwrap();
    stdin.write_all(input).unwrap();
    stdin.rewind().unwrap();
    let mut command = ombak();
    command.env("OMBAK_DATA_DIR", &server.data_dir).env("OMBAK_PBC_LISTEN", server.address.to_string());
    command.args(line.split(' ')).stdin(stdin).output().unwrap()
}

#[track_caller]
fn printed(server: &Server, line: &str) -> String {
    server.printed(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn json_of(server: &Server, line: &str) -> Json {
    serde_json::from_str(&printed(server, line)).unwrap()
}

/// Runs a command that must end with exit code 1, and print this text.
#[track_caller]
fn fails(server: &Server, line: &str, expected: &str) {
    let output = run(server, line, b"");
    let said = text(&output.stdout) + &text(&output.stderr);
    assert!(output.status.code() == Some(1) && said.contains(expected), "{line}: {output:?}");
}
