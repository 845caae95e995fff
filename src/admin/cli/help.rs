//! Groups the commands in `ombak --help` by task. Clap has only one heading for all of them.

use std::fmt::Write as _;

use clap::Command;

use crate::support::sorting::DynSort;

pub(crate) const ABOUT: &str = "A Riak-compatible CRDT server, with client and administration commands";

pub(crate) const EXAMPLES: &str = "\
Examples:
  ombak serve
  ombak update maps/users alice '{\"update\": {\"visits_counter\": 1, \"name_register\": \"Alice\"}}'
  ombak fetch maps/users alice
  ombak bucket-type create carts '{\"props\": {\"datatype\": \"set\"}}'
  ombak bucket-type activate carts

You can set any configuration key with an environment variable, such as OMBAK_DATA_DIR for data_dir.
Run `ombak config show` to list all keys.";

/// The headings, each with its commands. A command that is not named here comes under the last one.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Run a server", &["serve", "stop", "status", "top", "ping", "test", "ringready", "wait-for-service"]),
    ("Set it up", &["config", "bucket-type", "props", "security", "cassandra"]),
    ("Read and write data", &["get", "put", "del", "fetch", "update", "watch", "changes", "map"]),
    ("Find data", &["buckets", "keys", "query", "index", "search", "inspect"]),
    (
        "Copy and maintain data",
        &["backup", "restore", "archive", "promote", "export", "import", "check", "repair", "compact"],
    ),
    ("Script and debug", &["pbc", "monitor"]),
    ("Other commands", &[]),
];

pub(crate) fn grouped(program: Command) -> Command {
    let place = |command: &Command| {
        let within = |(group, (_, names)): (usize, &(&str, &[&str]))| {
            Some((group, names.iter().position(|name| *name == command.get_name())?))
        };
        GROUPS.iter().enumerate().find_map(within).unwrap_or((GROUPS.len() - 1, 0))
    };
    let mut commands: Vec<_> = program.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    commands.dyn_sort_by_key(|command| place(command));
    let width = commands.iter().map(|command| command.get_name().len()).max().unwrap_or(0);
    let (header, literal) = (program.get_styles().get_header(), program.get_styles().get_literal());

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (group, (heading, _)) in GROUPS.iter().enumerate() {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in commands.iter().filter(|command| place(command).0 == group) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            // Details follow a colon. The command's own help has them.
            let summary = about.split(": ").next().unwrap_or_default();
            let _ = writeln!(template, "  {literal}{:width$}{literal:#}  {summary}", command.get_name());
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    program.help_template(template)
}
