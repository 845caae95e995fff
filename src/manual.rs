//! `ombak man-pages DIR`: writes a manual page for each command. It is hidden, because only packagers need it.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Arg, ArgMatches, Command, value_parser};

const NAME: &str = "man-pages";
const DIR: &str = "DIR";

pub fn command() -> Command {
    let dir = Arg::new(DIR).help("Directory for the pages").required(true).value_parser(value_parser!(PathBuf));
    Command::new(NAME).about("Write a manual page for each command").hide(true).arg(dir)
}

/// The directory for the pages, if the arguments ask for them.
pub fn wanted(arguments: &ArgMatches) -> Option<&PathBuf> {
    arguments.subcommand_matches(NAME)?.get_one(DIR)
}

pub fn write(program: Command, dir: &Path) -> anyhow::Result<()> {
    let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(program, dir));
    written.with_context(|| format!("cannot write the pages to {}", dir.display()))
}
