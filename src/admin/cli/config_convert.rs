//! `ombak config convert`

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;

use super::{CliError, Outcome};
use crate::admin::config::convert_riak_conf;
use crate::support::text_file;

/// The arguments of `ombak config convert`.
#[derive(Debug, Args)]
pub struct ConvertArgs {
    /// Path to riak.conf, or - for standard input
    file: PathBuf,
}

impl ConvertArgs {
    /// Converts the file. This needs no configuration.
    ///
    /// # Errors
    /// When the file cannot be read, or is no riak.conf.
    pub fn run(&self) -> Result<Outcome, CliError> {
        let (name, text) = match self.file == Path::new("-") {
            true => ("standard input".into(), text_file::read_from(io::stdin().lock())),
            false => (self.file.to_string_lossy(), text_file::read(&self.file)),
        };
        let text = text.map_err(|error| CliError::failed(format!("cannot read {name}: {error}")))?;
        let converted = convert_riak_conf(&text).map_err(|reason| CliError::failed(format!("{name}: {reason}")))?;
        let warning = (!converted.warnings.is_empty()).then(|| converted.warnings.join("\nombak: "));
        Ok(Outcome { warning, ..Outcome::done(converted.toml) })
    }
}
