//! Generates `commands.md` from the definitions of the commands, and checks that the page is up to date.

use clap::{Arg, ArgAction, Command, CommandFactory, Subcommand};
use ombak::cli::Cli;
use ombak::maintenance::MaintenanceCommand;

use super::source::read;

const PAGE: &str = "docs/reference/commands.md";
const REGENERATE: &str = "UPDATE_DOCS=1 cargo test --test house commands";

fn program() -> Command {
    let mut program = ombak::program::definition().disable_help_subcommand(true);
    program.build();
    program
}

/// All commands below this one, each before its own subcommands.
fn descendants(command: &Command) -> Vec<&Command> {
    let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
    shown.flat_map(|command| [vec![command], descendants(command)].concat()).collect()
}

fn row(argument: &Arg) -> String {
    let mut help = argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
    if argument.get_action().takes_values() {
        for default in argument.get_default_values() {
            help += &format!(" [default: {}]", default.display());
        }
        let values = argument.get_possible_values();
        for (index, value) in values.iter().enumerate() {
            let name = value.get_name();
            help += &match value.get_help() {
                Some(meaning) => format!("<br>`{name}`: {meaning}"),
                None => format!("{} `{name}`", if index == 0 { ". One of" } else { "," }),
            };
        }
    }
    if let Some(variable) = argument.get_env() {
        help += &format!(" [environment: `{}`]", variable.display());
    }
    let [name, help] = [argument.to_string(), help].map(|cell| cell.replace('|', "\\|").replace('\n', " "));
    format!("| `{name}` | {help} |\n")
}

fn rows(command: &Command) -> Vec<String> {
    let arguments = command.get_positionals().chain(command.get_arguments().filter(|one| !one.is_positional()));
    let is_shown = |one: &&Arg| !one.is_hide_set() && !matches!(one.get_action(), ArgAction::Help);
    arguments.filter(is_shown).map(row).collect()
}

fn table(rows: &[String]) -> String {
    if rows.is_empty() { String::new() } else { format!("\n| argument | meaning |\n|---|---|\n{}", rows.concat()) }
}

/// Paragraphs with a layout become indented blocks. Fenced ones would be run as examples.
fn notes(command: &Command) -> String {
    let Some(text) = command.get_after_long_help().or(command.get_after_help()) else { return String::new() };
    let paragraph = |text: &str| {
        let indent = if text.contains("\n  ") { "    " } else { "" };
        text.lines().fold("\n".to_owned(), |all, line| all + indent + line + "\n")
    };
    text.to_string().split("\n\n").map(paragraph).collect()
}

fn page() -> String {
    let program = program();
    let global = rows(&program);
    // These two commands share only the options of their connections.
    let [mut connection, bench] = ["get", "bench"].map(|name| rows(program.find_subcommand(name).unwrap()));
    connection.retain(|row| bench.contains(row) && !global.contains(row));
    let is_security =
        |row: &String| ["--tls", "--user", "--password"].iter().any(|flag| row.starts_with(&format!("| `{flag}")));
    let (security, connection): (Vec<_>, Vec<_>) = connection.into_iter().partition(is_security);
    let shared = [("Connection options", connection), ("TLS and login options", security)];

    let mut page = format!("# Commands\n\nThis page is generated from the help texts: `{REGENERATE}`.\n\n");
    page += "| command | purpose |\n|---|---|\n";
    for command in program.get_subcommands().filter(|command| !command.is_hide_set()) {
        page += &format!("| [{0}](#ombak-{0}) | {1} |\n", command.get_name(), command.get_about().unwrap());
    }
    page += &format!("\n## Global options\n{}{}", table(&global), notes(&program));
    for (heading, rows) in &shared {
        page += &format!("\n## {heading}\n{}", table(rows));
    }
    for command in descendants(&program) {
        let name = command.get_bin_name().unwrap();
        let about = command.get_long_about().or(command.get_about()).unwrap();
        page += &format!("\n{} {name}\n\n", "#".repeat(name.split(' ').count()));
        if !command.has_subcommands() {
            page += &format!("`{}`\n\n", command.clone().render_usage().to_string().trim_start_matches("Usage: "));
        }
        page += &format!("{about}\n");
        let mut own = rows(command);
        own.retain(|row| !global.contains(row));
        for (heading, rows) in &shared {
            if rows.iter().any(|row| own.contains(row)) {
                own.retain(|row| !rows.contains(row));
                own.push(format!("| … | [{heading}](#{}) |\n", heading.to_lowercase().replace(' ', "-")));
            }
        }
        page += &(table(&own) + &notes(command));
    }
    page
}

#[test]
fn the_reference_is_up_to_date() {
    let page = page();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    assert!(read(PAGE) == page, "{PAGE} is outdated: run `{REGENERATE}`");
}

/// A program that was written against 0.2.0 joins the public enums, which have no help of their own.
#[test]
fn the_released_enums_show_the_help_of_the_program() {
    let (program, released) = (program(), ombak::cli::program(MaintenanceCommand::augment_subcommands));
    assert_eq!(released.get_subcommands().count(), 32);
    assert_eq!(released.get_about(), program.get_about());
    let about = |command: &Command| [command.get_about(), command.get_long_about()].map(|text| text.cloned());
    for command in released.get_subcommands().chain(Cli::command().get_subcommands()) {
        assert_eq!(about(command), about(program.find_subcommand(command.get_name()).unwrap()));
    }
}
