//! Tells whether the file of a table is the one that the list means, without reading all of it at each start.
//!
//! The list has only the checksum of the whole file. So the file `VERIFIED` has a *fingerprint* of each table that was
//! written or verified here: a hash of that checksum and of the table's metadata, with the time of its creation. A table
//! without a fingerprint is read once. The file is only a cache: it may be missing, damaged or from another copy.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Seek};
use std::path::Path;

use lsm_tree::table::Block;
use lsm_tree::{CompressionType, Table};
use xxhash_rust::xxh3::xxh3_64;

pub(super) const NAME: &str = "VERIFIED";
/// A start removes files with this beginning.
const NEW_NAME: &str = ".tmpVERIFIED";

type Fingerprint = [u8; 8];

/// The fingerprints of a directory.
pub(super) struct Verified(HashSet<Fingerprint>);

impl Verified {
    pub(super) fn read(dir: &Path) -> Self {
        Self(fs::read(dir.join(NAME)).unwrap_or_default().as_chunks().0.iter().copied().collect())
    }

    pub(super) fn has(&self, table: &Table) -> bool {
        self.0.contains(&fingerprint(table))
    }

    /// Replaces the file. If that fails, or a crash takes it, the next start reads more.
    pub(super) fn write<'a>(dir: &Path, tables: impl Iterator<Item = &'a Table>) {
        let (new, fingerprints) = (dir.join(NEW_NAME), tables.flat_map(fingerprint).collect::<Vec<_>>());
        if fs::write(&new, fingerprints).and_then(|()| fs::rename(&new, dir.join(NAME))).is_err() {
            let _ = fs::remove_file(new);
        }
    }
}

fn fingerprint(table: &Table) -> Fingerprint {
    let about = &table.metadata;
    let parts = [table.checksum().into_u128(), *about.created_at, about.file_size.into(), about.item_count.into()];
    xxh3_64(parts.map(u128::to_be_bytes).as_flattened()).to_be_bytes()
}

/// Whether each block of a table has its own checksum. If the file has another checksum than the list says, this tells
/// another table from a damaged one.
pub(super) fn has_sound_blocks(path: &Path) -> bool {
    let read_all = || {
        let archive = sfa::Reader::new(path).map_err(io::Error::other)?;
        // Rows, index and filter come before this section.
        let end = archive.toc().section(b"table_version").map_or(0, |section| section.pos());
        let mut file = BufReader::new(File::open(path)?);
        while file.stream_position()? < end {
            Block::from_reader(&mut file, CompressionType::None).map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };
    read_all().is_ok()
}
