//! `ombak completions`: prints the script with which a shell completes commands and options.

use clap::{Args, Command};
use clap_complete::Shell;

use super::CliOutcome;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  source <(ombak completions bash)
  ombak completions fish > ~/.config/fish/completions/ombak.fish")]
pub(crate) struct CompletionsArgs {
    /// Shell to generate the script for
    shell: Shell,
}

impl CompletionsArgs {
    pub(crate) fn run(&self, program: &Command) -> CliOutcome {
        // The generator would offer hidden commands too.
        let shown = program.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
        let mut program =
            Command::new("ombak").version(env!("CARGO_PKG_VERSION")).args(program.get_arguments()).subcommands(shown);
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut program, "ombak", &mut script);
        CliOutcome::done(String::from_utf8_lossy(&script))
    }
}
