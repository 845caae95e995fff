//! `ombak config`

use clap::Subcommand;

use super::config_convert::ConvertArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print the effective configuration as TOML, with a description of each key and the source of its value
    Show {
        /// Print only the keys that were set in the file, the environment or a flag
        #[arg(long)]
        changed: bool,
    },
    /// Validate the configuration and the files it refers to, without starting the server
    ///
    /// The exit code is 0 if the configuration is valid, and 1 otherwise.
    Check,
    /// Convert a riak.conf to ombak.toml format and print the result
    ///
    /// Settings that were not converted are listed in comments at the end of the output. Settings that need your
    /// attention are also reported on standard error. The exit code is 3 if you must convert a setting yourself.
    #[command(after_help = "Examples:\n  ombak config convert /etc/riak/riak.conf > ombak.toml")]
    Convert(ConvertArgs),
}
