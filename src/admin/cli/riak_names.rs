//! Translates the command lines of `riak-admin`, `riak admin` and `riak`. Links with these names lead to this program.

use std::ffi::OsString;
use std::path::Path;

use super::CliError;

/// The options that may stand before a command, and take the next word.
const GLOBAL_OPTIONS: [&str; 2] = ["--data-dir", "--config"];

/// Commands of Riak that are not here, and what to do instead.
const MISSING: [(&[&str], &str); 3] = [
    (
        &["start", "daemon", "restart", "reboot"],
        "Ombak does not run as a daemon; run `ombak serve` under a supervisor, or in the background with &",
    ),
    (
        &["cluster", "join", "leave", "down", "member-status", "ring-status", "handoff"],
        "Ombak has no ring of nodes; see `ombak status`, or `ombak cassandra --help` to run multiple servers",
    ),
    (&["stat", "top", "diag", "vnode-status"], "this Riak command is not supported; see `ombak status --json`"),
];

/// The command line of `ombak` that means the same as this one, which begins with the name of the program.
///
/// # Errors
/// For commands of Riak that have no counterpart.
pub(crate) fn translate_arguments(mut words: Vec<OsString>) -> Result<Vec<OsString>, CliError> {
    let is_riak = has_riak_name(&words);
    match command_index(&words) {
        Some(index) if words[index] == "admin" => drop(words.remove(index)),
        _ if is_riak => {}
        _ => return Ok(words),
    }
    let Some(index) = command_index(&words) else { return Ok(words) };
    let command = words[index].to_string_lossy().replace('_', "-");
    for (names, advice) in MISSING {
        if let Some(argument) = names.iter().find(|name| **name == command) {
            return Err(CliError::Argument { argument, reason: advice.to_owned() });
        }
    }
    let ours: &[&str] = match command.as_str() {
        "foreground" | "console" => &["serve"],
        "chkconfig" => &["config", "check"],
        "version" => &["--version"],
        same => &[same],
    };
    if command == "security"
        && let Some(offset) = command_index(&words[index..])
    {
        words[index + offset] = words[index + offset].to_string_lossy().replace('_', "-").into();
    }
    if command == "ping" || command == "stop" {
        // Riak ignores further words. Ansible names the node there.
        let further = words[index + 1..].iter().take_while(|word| !word.as_encoded_bytes().starts_with(b"-")).count();
        words.drain(index + 1..=index + further);
    }
    words.splice(index..=index, ours.iter().map(OsString::from));
    Ok(words)
}

/// Whether the program was called as `riak` or `riak-admin`.
pub(crate) fn has_riak_name(words: &[OsString]) -> bool {
    let name = words.first().and_then(|program| Path::new(program).file_name()).unwrap_or_default();
    name == "riak" || name == "riak-admin"
}

fn command_index(words: &[OsString]) -> Option<usize> {
    let mut index = 1;
    while words.get(index)?.as_encoded_bytes().starts_with(b"-") {
        index += if GLOBAL_OPTIONS.iter().any(|option| words[index] == *option) { 2 } else { 1 };
    }
    Some(index)
}
