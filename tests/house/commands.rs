//! Generates the tables of `commands.md` from the definitions of the commands.

use clap::{Arg, ArgAction, Command};

use super::generated::{Row, check_page};

/// Groups of options that the page describes once. If a command has a group's first option, a link replaces the group.
const SHARED_OPTIONS: [(&str, &[&str]); 2] = [
    ("[connection](#connection-options)", &["host", "timeout", "starttls"]),
    ("[TLS](#tls-and-login-options)", &["tls", "tls-ca", "tls-cert", "tls-key", "user", "password-file"]),
];

fn program() -> Command {
    let mut program = ombak::internals::program::definition().disable_help_subcommand(true);
    program.build();
    program
}

/// All commands below this one, each before its own subcommands.
fn descendants(command: &Command) -> Vec<&Command> {
    let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
    shown.flat_map(|command| [vec![command], descendants(command)].concat()).collect()
}

fn options(command: &Command) -> Vec<&Arg> {
    let shown = command.get_arguments().filter(|option| !option.is_positional() && !option.is_hide_set());
    shown.filter(|option| !matches!(option.get_action(), ArgAction::Help)).collect()
}

fn is_one_of(option: &Arg, names: &[&str]) -> bool {
    names.iter().any(|&name| option.get_long() == Some(name))
}

fn option_row(option: &Arg) -> Row {
    let mut meaning = option.get_long_help().or(option.get_help()).unwrap().to_string();
    if option.get_action().takes_values() {
        for default in option.get_default_values() {
            meaning += &format!(" [default: {}]", default.display());
        }
    }
    let syntax = format!("`{option}`");
    Row::new(&option.to_string(), ["option", "meaning"], [syntax.as_str(), meaning.as_str()])
}

fn option_list(command: &Command) -> String {
    let mut own = options(command);
    own.retain(|option| !option.is_global_set());
    let mut links = Vec::new();
    for (link, names) in SHARED_OPTIONS {
        if own.iter().any(|option| option.get_long() == Some(names[0])) {
            own.retain(|option| !is_one_of(option, names));
            links.push(link.to_owned());
        }
    }
    own.iter().map(|option| format!("`{option}`")).chain(links).collect::<Vec<_>>().join(", ")
}

fn command_row(command: &Command) -> Row {
    let usage = command.clone().render_usage().to_string().replace(" [OPTIONS]", "");
    let usage = usage.trim_start_matches("Usage: ombak ");
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let cells = [format!("`{usage}`"), about.replace("\n\n", "<br>"), option_list(command)];
    Row::new(usage, ["command", "purpose", "options"], cells.each_ref().map(String::as_str))
}

/// The JSON syntax of updates, which the guides link to.
fn update_operations(program: &Command) -> Row {
    let update = program.find_subcommand("update").unwrap();
    let help = update.get_after_long_help().or(update.get_after_help()).unwrap().to_string();
    Row::preformatted("operations", help.split("\n\n").next().unwrap())
}

#[test]
fn the_reference_is_up_to_date() {
    let program = program();
    let mut shared = options(program.find_subcommand("get").unwrap());
    shared.retain(|option| SHARED_OPTIONS.iter().any(|&(_, names)| is_one_of(option, names)));
    let mut rows: Vec<Row> = options(&program).into_iter().chain(shared).map(option_row).collect();
    rows.extend(descendants(&program).into_iter().filter(|command| !command.has_subcommands()).map(command_row));
    rows.push(update_operations(&program));
    check_page("docs/reference/commands.md", &rows);
}
