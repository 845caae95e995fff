//! Whole objects as JSON Lines (`docs/operating/export.md#format`).

mod counts;
mod export;
mod import;
mod long_line;
mod read;
mod values;
mod weight;
mod write;

pub(crate) use self::counts::Counts;
pub(crate) use self::export::{ExportOptions, LineSink, export};
pub(crate) use self::import::{ImportOptions, Importer, WITHDRAWN, imported_before};
pub(crate) use self::write::LINE_START;
