//! Reads all rows that damaged tables still have, and tells where others may have been.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::iter;
use std::ops::{Bound, RangeBounds};
use std::path::Path;

use bytes::Bytes;
use lsm_tree::coding::Decode;
use lsm_tree::table::Scanner;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::{CompressionType, InternalValue, Slice, Table};

use super::damage::{is_damage, tables_error};
use super::table_files::{TableFile, TableFiles};
use super::table_set::may_hide;
use super::view::Range;
use crate::support::receipt::StoreError;

/// The versions in a table, in order. An error stands for those that cannot be read.
type Versions<'a> = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + 'a>;

/// The rows of tables that may be damaged.
pub(crate) struct Salvage<'a> {
    files: &'a [TableFile],
    gaps: Vec<Gap>,
    /// Tables with a wrong checksum whose rows can all be read, and their keys. Either the damage is in a filter or an
    /// index, or the file is another table with the same number.
    pub(crate) altered: Vec<(&'a Path, Range)>,
}

/// Keys among which a table has rows that cannot be read.
struct Gap {
    range: Range,
    run: usize,
    table: Option<Table>,
}

/// The last version of a row that can be read.
pub(crate) struct Salvaged {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    /// Whether a later version, or a delete, may be lost.
    pub(crate) may_be_older: bool,
}

impl<'a> Salvage<'a> {
    /// Finds the gaps in the tables that are not verified.
    ///
    /// # Errors
    /// When a read fails for another reason than damage.
    pub(crate) fn new(tables: &'a TableFiles) -> Result<Self, StoreError> {
        let (mut gaps, mut altered) = (Vec::new(), Vec::new());
        for (at, file) in tables.files.iter().enumerate().filter(|(_, file)| !file.is_verified) {
            let Range { mut start, end } = extent(tables, at);
            let gap = |start, end| Gap { range: Range { start, end }, run: file.listed.run, table: file.table.clone() };
            let (mut is_in_gap, gaps_before) = (false, gaps.len());
            for version in versions(file) {
                match version {
                    Ok(version) => {
                        let key = Bound::Excluded(version.key.user_key.to_vec());
                        gaps.extend(is_in_gap.then(|| gap(start, key.clone())));
                        (start, is_in_gap) = (key, false);
                    }
                    Err(error) if is_damage(&error) => is_in_gap = true,
                    Err(error) => return Err(tables_error(error)),
                }
            }
            gaps.extend(is_in_gap.then(|| gap(start, end)));
            if gaps.len() == gaps_before && file.table.is_some() && tables.is_listed {
                altered.push((file.path.as_path(), extent(tables, at)));
            }
        }
        if tables.files.is_empty() && !tables.is_listed {
            gaps.push(Gap { range: Range::all(), run: 0, table: None });
        }
        Ok(Self { files: &tables.files, gaps, altered })
    }

    /// The ranges in which rows may be lost.
    pub(crate) fn gaps(&self) -> impl Iterator<Item = &Range> {
        self.gaps.iter().map(|gap| &gap.range)
    }

    /// Whether any version of a row may be lost.
    pub(crate) fn may_lack(&self, key: &[u8]) -> bool {
        self.may_lack_before(key, usize::MAX)
    }

    /// The same for versions that are later than the one in a run.
    fn may_lack_before(&self, key: &[u8], run: usize) -> bool {
        let mut gaps = self.gaps.iter().filter(|gap| gap.run <= run);
        gaps.any(|gap| {
            RangeBounds::<[u8]>::contains(&gap.range.bounds(), key)
                && gap.table.as_ref().is_none_or(|table| may_hide(table, key))
        })
    }

    /// The rows in order. `advance` is called for each version that is read.
    pub(crate) fn rows(&self, advance: impl Fn()) -> impl Iterator<Item = Result<Salvaged, StoreError>> {
        let mut sources: Vec<_> = self.files.iter().map(readable_versions).collect();
        // The next version of each table, the latest of a row first.
        let mut nexts = BTreeMap::new();
        let mut due: Vec<usize> = (0..sources.len()).collect();
        let mut last = None;
        iter::from_fn(move || {
            loop {
                while let Some(at) = due.pop() {
                    match sources[at].next() {
                        Some(Ok(next)) => {
                            drop(nexts.insert((next.key.user_key.clone(), Reverse(next.key.seqno), at), next))
                        }
                        Some(Err(error)) => return Some(Err(tables_error(error))),
                        None => {}
                    }
                }
                let ((key, _, at), version) = nexts.pop_first()?;
                due.push(at);
                advance();
                if last.replace(key.clone()).as_ref() != Some(&key) && !version.is_tombstone() {
                    let may_be_older = self.may_lack_before(&key, self.files[at].listed.run);
                    return Some(Ok(Salvaged { key: key.into(), value: version.value.into(), may_be_older }));
                }
            }
        })
    }
}

/// The keys that a table may have. If it does not tell, its neighbours in the run do.
fn extent(tables: &TableFiles, at: usize) -> Range {
    let file = &tables.files[at];
    if let Some(table) = &file.table {
        let keys = &table.metadata.key_range;
        return Range { start: Bound::Included(keys.min().to_vec()), end: Bound::Included(keys.max().to_vec()) };
    }
    let keys = |other: &TableFile| {
        let table = other.table.as_ref().filter(|_| tables.is_listed && other.listed.run == file.listed.run)?;
        Some(table.metadata.key_range.clone())
    };
    let (before, after) = (tables.files[..at].iter().rev().find_map(keys), tables.files[at..].iter().find_map(keys));
    Range {
        start: before.map_or(Bound::Unbounded, |keys| Bound::Excluded(keys.max().to_vec())),
        end: after.map_or(Bound::Unbounded, |keys| Bound::Excluded(keys.min().to_vec())),
    }
}

/// The versions of a table without the errors for its known gaps.
fn readable_versions(file: &TableFile) -> Versions<'_> {
    Box::new(versions(file).filter(|version| file.is_verified || !version.as_ref().is_err_and(is_damage)))
}

fn versions(file: &TableFile) -> Versions<'_> {
    let Some(table) = &file.table else { return leading_versions(file) };
    if file.is_verified || table.iter().all(|version| version.is_ok()) {
        return Box::new(table.iter());
    }
    // The scanner needs no index, but cannot pass a damaged block. The index leads to the blocks behind it.
    let scanned = || table.scan().into_iter().flatten().map_while(Result::ok);
    let last: Option<Slice> = scanned().last().map(|version| version.key.user_key);
    let is_complete = last.as_ref() == Some(table.metadata.key_range.max());
    let rest = (!is_complete).then(|| table.range((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)));
    Box::new(scanned().map(Ok).chain(rest.into_iter().flatten()))
}

/// The versions at the beginning of a table whose end cannot be read, up to the first damaged block.
fn leading_versions(file: &TableFile) -> Versions<'_> {
    let scan = |compression| Scanner::new(&file.path, usize::MAX, compression, file.listed.global_seqno);
    let mut scanner = match compression_of(&file.path).and_then(scan) {
        Ok(scanner) => Some(scanner),
        Err(error) => return Box::new(iter::once(Err(error))),
    };
    Box::new(iter::from_fn(move || {
        let error = match scanner.as_mut()?.next()? {
            Ok(version) => return Some(Ok(version)),
            Err(error) => error,
        };
        scanner = None;
        match error {
            // The block has its checksum, but no rows. So it is the first one behind them.
            lsm_tree::Error::Decompress(_) => None,
            lsm_tree::Error::InvalidTag(("BlockType", tag)) if BlockType::try_from(tag).is_ok() => None,
            error => Some(Err(error)),
        }
    }))
}

/// The compression of a table, by its first block.
fn compression_of(path: &Path) -> lsm_tree::Result<CompressionType> {
    let mut file = File::open(path)?;
    let header = Header::decode_from(&mut file)?;
    let mut block = vec![0; header.data_length as usize];
    file.read_exact(&mut block)?;
    let whole_bytes = header.uncompressed_length as usize;
    let is_compressed = block.len() != whole_bytes
        || lz4_flex::block::decompress_into(&block, &mut vec![0; whole_bytes]).is_ok_and(|bytes| bytes == whole_bytes);
    Ok(if is_compressed { CompressionType::Lz4 } else { CompressionType::None })
}
