//! Writes to standard output and standard error.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};

use serde_json::Value as Json;

use super::CliError;
use crate::api::json::value::bytes;
use crate::domain::printable;
use crate::support::telemetry::log_queue::{self, Stream};

/// The text in one line, with escapes for control characters and for bytes that are not UTF-8. JSON keeps its meaning.
pub(crate) fn escaped(text: &[u8]) -> String {
    printable::line(text)
}

/// Prints lines, with escapes for control characters.
///
/// # Errors
/// When the output cannot be written. It is no error if its reader has closed it.
pub(crate) fn print(text: &str) -> Result<(), CliError> {
    write(printable::lines(text).as_bytes()).map(drop)
}

/// Prints a warning or an error, with escapes for control characters. If nobody reads it, it is dropped.
pub(crate) fn warn(message: impl Display) {
    log_queue::write(Stream::Stderr, format!("ombak: {}\n", printable::lines(message.to_string())).as_bytes());
}

/// Writes bytes as they are. Returns whether the output still has a reader.
pub(super) fn write(bytes: &[u8]) -> Result<bool, CliError> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(CliError::failed(format!("cannot write the output: {error}"))),
    }
}

/// Prints a list of any length page by page: a line for each item, or one JSON object.
pub(crate) struct ListPrinter {
    is_json: bool,
    is_empty: bool,
    page: String,
}

impl ListPrinter {
    /// In JSON, the list is the member `name`.
    pub(crate) fn new(name: &str, is_json: bool) -> Self {
        Self { is_json, is_empty: true, page: if is_json { format!("{{\"{name}\": [") } else { String::new() } }
    }

    /// The JSON form of a name that may not be valid UTF-8.
    pub(crate) fn json_name(name: &[u8]) -> Json {
        bytes(name)
    }

    pub(super) fn push_name(&mut self, name: &[u8]) {
        self.push(&[name], || bytes(name));
    }

    /// Adds an item. In a line, tabs separate its columns.
    pub(crate) fn push(&mut self, columns: &[&[u8]], json: impl FnOnce() -> Json) {
        if self.is_json {
            self.page += if self.is_empty { "\n  " } else { ",\n  " };
            self.page += &printable::line(json().to_string());
        } else {
            self.page += &columns.iter().map(printable::line).collect::<Vec<_>>().join("\t");
            self.page.push('\n');
        }
        self.is_empty = false;
    }

    /// Prints the items so far. Returns whether the output still has a reader.
    pub(crate) fn flush(&mut self) -> Result<bool, CliError> {
        write(std::mem::take(&mut self.page).as_bytes())
    }

    /// Ends the list. Without this, JSON stays incomplete, so that nobody takes a part for the whole.
    pub(super) fn finish(self, continuation: Option<&[u8]>) -> Result<(), CliError> {
        let is_json = self.is_json;
        self.finish_with(continuation.map(|next| ("continuation", bytes(next))).as_slice())?;
        if let Some(next) = continuation.filter(|_| !is_json) {
            warn(format_args!("more may follow: --continuation {}", printable::line(next)));
        }
        Ok(())
    }

    /// Ends the list. In JSON, these members follow it.
    pub(crate) fn finish_with(mut self, members: &[(&str, Json)]) -> Result<(), CliError> {
        if self.is_json {
            let members: String = members.iter().map(|(name, value)| format!(", \"{name}\": {value}")).collect();
            self.page += &format!("\n]{}}}\n", printable::line(members));
        }
        self.flush().map(drop)
    }
}
