//! Tells a data directory from its copies. Two directories must never write as the same actor, and neither may a
//! directory that is set back to an earlier state: a context from one history would cover unseen writes of the other.
//!
//! The file `IDENTITY` describes itself, its directory and that of the tables by what no copy keeps, and what does not
//! depend on path, device, host or owner. Each start and stop replaces the file, so an old text does not fit when it is
//! written back.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::directory::TABLES_DIR;
use super::tree::table_list::FILES_DIR;

pub(super) const NAME: &str = "IDENTITY";
const NEW_NAME: &str = "IDENTITY.new";

/// What the file system says of a file.
#[derive(Clone, Copy)]
struct Stamp {
    inode: u64,
    /// The time of its creation, in nanoseconds since 1970; 0 if that is not kept.
    born_ns: u128,
}

impl Stamp {
    fn of(file: &Metadata) -> Self {
        let born = file.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
        Self { inode: file.ino(), born_ns: born.unwrap_or_default().as_nanos() }
    }

    fn parse(line: &str) -> Option<Self> {
        let (inode, born_ns) = line.split_once(' ')?;
        Some(Self { inode: inode.parse().ok()?, born_ns: born_ns.parse().ok()? })
    }

    fn is_same_file(self, other: Self) -> bool {
        if self.born_ns == 0 || other.born_ns == 0 {
            return self.inode == other.inode;
        }
        // Some file systems number their inodes anew at each mount. But only on Linux can no tool set the time.
        self.born_ns == other.born_ns && (cfg!(target_os = "linux") || self.inode == other.inode)
    }
}

/// Whether a directory is a copy. Without the file, it is new or of an earlier release, and counts as the original.
pub(super) fn is_copy(dir: &Path) -> bool {
    let path = dir.join(NAME);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) => return error.kind() != ErrorKind::NotFound,
    };
    let mut noted = text.lines().map(Stamp::parse);
    ![dir, &path, &tables_dir(dir)].into_iter().all(|path| {
        let stamps = noted.next().flatten().zip(path.metadata().ok());
        stamps.is_some_and(|(noted, found)| noted.is_same_file(Stamp::of(&found)))
    })
}

/// Replaces the file of an original. A copy stays a copy.
pub(super) fn renew(dir: &Path) {
    if !is_copy(dir) {
        adopt(dir);
    }
}

/// Makes a directory an original. The tables of a copy must have its new actor durably before this.
pub(super) fn adopt(dir: &Path) {
    if let Err(error) = replace_file(dir) {
        tracing::warn!(%error, "the file {NAME} in the data directory cannot be written");
    }
}

fn tables_dir(dir: &Path) -> PathBuf {
    dir.join(TABLES_DIR).join(FILES_DIR)
}

fn replace_file(dir: &Path) -> io::Result<()> {
    let (new, directory) = (dir.join(NEW_NAME), File::open(dir)?);
    let mut file = File::create(&new)?;
    let stamps = [directory.metadata()?, file.metadata()?, tables_dir(dir).metadata()?].map(|file| Stamp::of(&file));
    file.write_all(stamps.map(|Stamp { inode, born_ns }| format!("{inode} {born_ns}\n")).concat().as_bytes())?;
    file.sync_all()?;
    fs::rename(new, dir.join(NAME))?;
    directory.sync_all()
}

/// Makes a directory a copy, wherever it is started.
pub(super) fn mark_as_copy(dir: &Path) -> io::Result<()> {
    fs::write(dir.join(NAME), "copy\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inodes_decide_only_where_the_time_of_creation_cannot() {
        let is_same = |a, b| Stamp::parse(a).unwrap().is_same_file(Stamp::parse(b).unwrap());
        assert!(is_same("1 5", "1 5") && !is_same("1 5", "1 6"));
        assert!(is_same("1 5", "1 0") && is_same("1 0", "1 5") && !is_same("1 0", "2 0"));
        assert_eq!(is_same("1 5", "2 5"), cfg!(target_os = "linux"));
    }
}
