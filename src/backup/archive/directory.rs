//! An archive in a directory. Each piece is a file that only its owner can read.

use std::fs::{self, DirBuilder, DirEntry, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use bytes::Bytes;

/// Until a file is complete, its name goes on with this and a random number: two servers may write one key at once.
const PARTIAL: &str = ".partial-";

/// The key of a piece, also if it was never completed.
pub(super) fn intended_key(listed: &str) -> &str {
    listed.split_once(PARTIAL).map_or(listed, |(key, _)| key)
}

pub(super) fn put(dir: &Path, key: &str, content: &[u8]) -> io::Result<()> {
    let number = getrandom::u64().map_err(io::Error::other)?;
    let (path, partial) = (dir.join(key), dir.join(format!("{key}{PARTIAL}{number:016x}")));
    let folder = path.parent().unwrap_or(dir);
    make_folder(folder)?;
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
    let written = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&partial, &path));
    written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
    File::open(folder)?.sync_all()
}

fn make_folder(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    make_folder(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    File::open(parent)?.sync_all()
}

pub(super) fn get(path: &Path) -> io::Result<Option<Bytes>> {
    Ok(if_there(fs::read(path))?.map(Bytes::from))
}

pub(super) fn list<T>(
    dir: &Path,
    folder: &str,
    after: &str,
    parse: &dyn Fn(&str, u64) -> Option<T>,
) -> io::Result<Vec<T>> {
    let mut found = Vec::new();
    for (name, entry) in entries(&dir.join(folder))? {
        let key = format!("{folder}/{name}");
        if *key <= *after && !after.starts_with(&format!("{key}/")) {
            continue;
        }
        match if_there(fs::metadata(entry.path()))? {
            Some(metadata) if metadata.is_dir() => found.extend(list(dir, &key, after, parse)?),
            metadata => found.extend(metadata.and_then(|metadata| parse(&key, metadata.len()))),
        }
    }
    Ok(found)
}

pub(super) fn folders(dir: &Path) -> io::Result<Vec<String>> {
    Ok(entries(dir)?.into_iter().filter(|(_, entry)| entry.path().is_dir()).map(|(name, _)| name).collect())
}

/// Also removes the folders that it leaves empty.
pub(super) fn delete(dir: &Path, key: &str) -> io::Result<()> {
    let path = dir.join(key);
    if_there(fs::remove_file(&path))?;
    // The history and its first folders stay, since others may be about to write there.
    let mut folders = path.ancestors().skip(1).take(key.matches('/').count().saturating_sub(2));
    let _ = folders.try_for_each(fs::remove_dir);
    Ok(())
}

fn entries(folder: &Path) -> io::Result<Vec<(String, DirEntry)>> {
    let entries: Vec<_> = if_there(fs::read_dir(folder))?.into_iter().flatten().collect::<io::Result<_>>()?;
    Ok(entries.into_iter().filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry))).collect())
}

fn if_there<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn puts_of_one_key_at_once_all_succeed_and_leave_one_of_them() {
        let dir = tempfile::tempdir().unwrap();
        std::thread::scope(|scope| {
            for content in [&b"short"[..], b"a longer one"] {
                let dir = dir.path();
                scope.spawn(move || (0..100).for_each(|_| put(dir, "history/key", content).unwrap()));
            }
        });
        let content = get(&dir.path().join("history/key")).unwrap().unwrap();
        assert!(content == "short" || content == "a longer one", "{content:?}");
        assert_eq!(entries(&dir.path().join("history")).unwrap().len(), 1);
    }
}
