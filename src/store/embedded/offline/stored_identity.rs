//! Reads the identity of a stopped store without changing its directory.

use crate::store::embedded::directory::TABLES_DIR;
use crate::store::embedded::examine::examine;
use crate::store::embedded::metadata;
use crate::store::embedded::options::EmbeddedOptions;

/// The identity with which the store last ran, if it can be read. The caller must keep the directory locked.
pub(crate) fn identity(options: &EmbeddedOptions) -> Option<u64> {
    let examined = examine(options, &options.dir.join(TABLES_DIR), false).ok()?;
    Some(metadata::actor(&examined.tables).ok()??.0)
}
