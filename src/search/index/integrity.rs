//! Finds damaged files. Tantivy maps them into memory and trusts them: one that is cut short would end the process.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use tantivy::TantivyError;

use super::error::IndexError;

/// Verifies the checksums of the wanted files of segments.
pub(super) fn verify(
    index: &tantivy::Index,
    directory: &Path,
    is_wanted: impl Fn(&Path) -> bool,
) -> Result<(), IndexError> {
    for file in segment_files(index)?.iter().filter(|file| is_wanted(file)) {
        let Some((bytes, _)) = stamp(&directory.join(file)) else { continue };
        // Tantivy reads the last eight bytes without looking whether there are so many.
        if bytes < 8 || !index.directory().validate_checksum(file).map_err(TantivyError::from)? {
            return Err(IndexError::Damaged(format!("{} has a wrong checksum", file.display())));
        }
    }
    Ok(())
}

/// Not all of them exist.
fn segment_files(index: &tantivy::Index) -> Result<HashSet<PathBuf>, TantivyError> {
    Ok(index.load_metas()?.list_segment_files())
}

/// The size of a file, and when it was written.
type Stamp = (u64, SystemTime);

fn stamp(file: &Path) -> Option<Stamp> {
    let metadata = file.metadata().ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}

/// The files of the segments, which are written only once.
pub(super) struct Stamps(Vec<(PathBuf, Stamp)>);

impl Stamps {
    pub(super) fn take(index: &tantivy::Index, directory: &Path) -> Result<Self, IndexError> {
        let files = segment_files(index)?.into_iter().map(|file| directory.join(file));
        Ok(Self(files.filter_map(|file| stamp(&file).map(|stamp| (file, stamp))).collect()))
    }

    /// A file that was deleted does no harm, since its mapping stays.
    pub(super) fn check(&self) -> Result<(), IndexError> {
        match self.0.iter().any(|(file, known)| stamp(file).is_some_and(|now| now != *known)) {
            true => Err(IndexError::Damaged("another program has changed the index files".into())),
            false => Ok(()),
        }
    }
}
