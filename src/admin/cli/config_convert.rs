//! `ombak config convert`

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;

use super::outcome::PROBLEM;
use super::{CliError, CliOutcome};
use crate::admin::config::{check_companions, convert_riak_conf};
use crate::support::text_file;

/// The arguments of `ombak config convert`.
#[derive(Debug, Args)]
pub(crate) struct ConvertArgs {
    /// Path to riak.conf, or - for standard input
    file: PathBuf,
}

impl ConvertArgs {
    /// Converts the file. This needs no configuration.
    ///
    /// # Errors
    /// When the file cannot be read, or is no riak.conf, or is overridden by another file.
    pub(crate) fn run(&self) -> Result<CliOutcome, CliError> {
        let is_stdin = self.file == Path::new("-");
        let (name, text) = match is_stdin {
            true => ("standard input".into(), text_file::read_from(io::stdin().lock())),
            false => (self.file.to_string_lossy(), text_file::read(&self.file)),
        };
        let text = text.map_err(|error| CliError::failed(format!("cannot read {name}: {error}")))?;
        let refused = |reason| CliError::failed(format!("{name}: {reason}"));
        let mut converted = convert_riak_conf(&text).map_err(refused)?;
        if !is_stdin {
            converted.warnings.extend(check_companions(&self.file).map_err(refused)?);
        }
        let exit_code = if converted.is_incomplete { PROBLEM } else { 0 };
        let warning = (!converted.warnings.is_empty()).then(|| converted.warnings.join("\nombak: "));
        Ok(CliOutcome { warning, exit_code, ..CliOutcome::done(converted.toml) })
    }
}
