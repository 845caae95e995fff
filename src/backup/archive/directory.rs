//! An archive in a directory. Each piece is a file that only its owner can read.
//!
//! Each operation opens the root directory, checks that it contains an archive, and resolves all paths relative to that
//! descriptor. So nothing is created below a mount point, even if the file system is unmounted during the operation.

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Mode, OFlags, Stat, linkat, mkdirat, openat, renameat, statat, unlinkat,
};
use rustix::io::Errno;

use super::backend::{Backend, Creation, MARKER, MARKER_CONTENT, Visitor, blocking};

/// The name of an incomplete file ends with this and a random number, because two servers may write the same key.
const PARTIAL: &str = ".partial-";
/// The errors with which file systems report that they have no hard links.
const NO_LINKS: [Errno; 5] = [Errno::PERM, Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOSYS, Errno::MLINK];

/// The key of a listed piece, even if the piece is incomplete.
pub(super) fn intended_key(listed: &str) -> &str {
    listed.split_once(PARTIAL).map_or(listed, |(key, _)| key)
}

#[derive(Clone)]
pub(super) struct Directory(Arc<Path>);

impl Directory {
    pub(super) fn new(path: PathBuf) -> Self {
        Self(path.into())
    }

    pub(super) async fn initialize(&self, may_create: bool) -> io::Result<()> {
        let path = self.0.clone();
        blocking(move || match Folder::open_archive(&path)? {
            Some(root) => {
                if root.stat(MARKER)?.is_none() {
                    // A history identifies the archive too, so a full or read-only one is usable without a marker.
                    let _ = root.put(MARKER, MARKER_CONTENT);
                }
                Ok(())
            }
            None if may_create => {
                create_root(&path)?;
                Folder::open(CWD, &path)?.put(MARKER, MARKER_CONTENT)
            }
            None => Err(missing_archive()),
        })
        .await
    }

    pub(super) async fn is_missing(&self) -> bool {
        let path = self.0.clone();
        matches!(blocking(move || Folder::open_archive(&path)).await, Ok(None))
    }

    /// Calls `work` with the root directory and `key`, on a thread that may block.
    async fn with_root<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(Folder, &str) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (path, key) = (self.0.clone(), key.to_owned());
        blocking(move || work(Folder::open_archive(&path)?.ok_or_else(missing_archive)?, &key)).await
    }
}

#[async_trait]
impl Backend for Directory {
    async fn put(&self, key: &str, content: Bytes) -> io::Result<()> {
        self.with_root(key, move |root, key| root.put(key, &content)).await
    }

    async fn create(&self, key: &str, content: Bytes) -> io::Result<Creation> {
        self.with_root(key, move |root, key| root.write(key, &content, Folder::link)).await
    }

    async fn get(&self, key: &str) -> io::Result<Option<Bytes>> {
        self.with_root(key, |root, key| if_exists(root.read(key, u64::MAX))).await
    }

    async fn read_fault(&self, key: &str) -> io::Result<Option<&'static str>> {
        Ok(self.with_root(key, |root, key| if_exists(root.read(key, 1))).await?.is_none().then_some("is missing"))
    }

    async fn list(&self, folder: &str, after: &str, visit: &mut Visitor<'_>) -> io::Result<()> {
        let mut folders = vec![folder.to_owned()];
        while let Some(folder) = folders.pop() {
            let after = after.to_owned();
            let entries = self.with_root(&folder, move |root, folder| if_exists(root.entries(folder, &after))).await?;
            for (key, stat) in entries.into_iter().flatten() {
                match is_folder(&stat) {
                    true => folders.push(key),
                    false => visit(&key, stat.st_size.unsigned_abs()),
                }
            }
        }
        Ok(())
    }

    async fn folders(&self) -> io::Result<Vec<String>> {
        self.with_root("", |root, _| root.subfolders()).await
    }

    async fn delete(&self, keys: &[String]) -> io::Result<()> {
        let keys = keys.to_vec();
        self.with_root("", move |root, _| keys.iter().try_for_each(|key| root.delete(key))).await
    }
}

/// An open directory.
struct Folder(File);

impl Folder {
    fn open(parent: impl AsFd, path: impl AsRef<Path>) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self(openat(parent, path.as_ref(), flags, Mode::empty())?.into()))
    }

    /// Opens the root directory if it contains an archive. Archives written by 0.3.0 have histories but no marker.
    fn open_archive(path: &Path) -> io::Result<Option<Self>> {
        let Some(root) = if_exists(Self::open(CWD, path))? else { return Ok(None) };
        // Opening the root of an NFS mount may not revalidate it: see `descend`. Old kernels lack this call.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::statx(&root.0, ".", AtFlags::STATX_FORCE_SYNC, rustix::fs::StatxFlags::MTIME);
        let is_history = |name: &String| name.len() == 16 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        Ok((root.stat(MARKER)?.is_some() || root.subfolders()?.iter().any(is_history)).then_some(root))
    }

    /// Opens each folder of a path in turn. An NFS client caches the absence of a name for up to a minute, but opening
    /// the parent directory makes it check for changes (close-to-open consistency).
    fn descend(self, path: &str) -> io::Result<Self> {
        path.split_terminator('/').try_fold(self, |parent, name| Self::open(&parent.0, name))
    }

    fn open_or_create(self, name: &str) -> io::Result<Self> {
        if let Some(folder) = if_exists(Self::open(&self.0, name))? {
            return Ok(folder);
        }
        match mkdirat(&self.0, name, Mode::RWXU) {
            Ok(()) | Err(Errno::EXIST) => self.0.sync_all().and_then(|()| Self::open(&self.0, name)),
            Err(error) => Err(error.into()),
        }
    }

    fn put(self, key: &str, content: &[u8]) -> io::Result<()> {
        self.write(key, content, |folder, partial, name| Ok(renameat(&folder.0, partial, &folder.0, name)?))
    }

    /// Writes and syncs a temporary file. `publish` receives its folder, its temporary name and its final name.
    fn write<T>(self, key: &str, content: &[u8], publish: fn(&Self, &str, &str) -> io::Result<T>) -> io::Result<T> {
        let (path, name) = split_key(key);
        let (folder, partial) = (path.split_terminator('/').try_fold(self, Self::open_or_create)?, partial_name(name)?);
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = File::from(openat(&folder.0, &partial, flags, Mode::RUSR | Mode::WUSR)?);
        let written = file.write_all(content).and_then(|()| file.sync_all());
        // NFS renames an open file instead of removing it.
        drop(file);
        let published = written.and_then(|()| publish(&folder, &partial, name));
        let _ = unlinkat(&folder.0, &partial, AtFlags::empty());
        published.and_then(|outcome| folder.0.sync_all().map(|()| outcome))
    }

    fn link(&self, partial: &str, name: &str) -> io::Result<Creation> {
        let link_as = |name: &str| match linkat(&self.0, partial, &self.0, name, AtFlags::empty()) {
            Ok(()) => Ok(Creation::Created),
            Err(Errno::EXIST) => Ok(Creation::Exists),
            Err(error) if NO_LINKS.contains(&error) => Ok(Creation::Unsupported),
            Err(error) => Err(error),
        };
        let outcome = link_as(name)?;
        // The kernel reports an existing name even if the file system has no links. That must not mislead the probe.
        if outcome == Creation::Exists && name == MARKER {
            let unused = partial_name(name)?;
            if link_as(&unused)? == Creation::Unsupported {
                return Ok(Creation::Unsupported);
            }
            let _ = unlinkat(&self.0, &unused, AtFlags::empty());
        }
        Ok(outcome)
    }

    fn read(self, key: &str, bytes_max: u64) -> io::Result<Bytes> {
        let ((path, name), mut content) = (split_key(key), Vec::new());
        let file = File::from(openat(self.descend(path)?.0, name, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?);
        content.try_reserve_exact(file.metadata()?.len().min(bytes_max) as usize)?;
        file.take(bytes_max).read_to_end(&mut content)?;
        Ok(content.into())
    }

    fn stat(&self, name: &str) -> io::Result<Option<Stat>> {
        if_exists(statat(&self.0, name, AtFlags::empty()))
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::read_from(&self.0)? {
            names.extend(
                entry?.file_name().to_str().ok().filter(|name| !matches!(*name, "." | "..")).map(str::to_owned),
            );
        }
        Ok(names)
    }

    fn subfolders(&self) -> io::Result<Vec<String>> {
        let mut folders = Vec::new();
        for name in self.names()? {
            folders.extend(self.stat(&name)?.filter(is_folder).map(|_| name));
        }
        Ok(folders)
    }

    /// The files in `path` whose keys are greater than `after`, and the folders that may contain such files.
    fn entries(self, path: &str, after: &str) -> io::Result<Vec<(String, Stat)>> {
        let (folder, mut entries) = (self.descend(path)?, Vec::new());
        for name in folder.names()? {
            let key = format!("{path}/{name}");
            if *key > *after || after.starts_with(&format!("{key}/")) {
                entries.extend(folder.stat(&name)?.map(|stat| (key, stat)));
            }
        }
        Ok(entries)
    }

    /// Also removes the folders that become empty.
    fn delete(&self, key: &str) -> io::Result<()> {
        if_exists(unlinkat(&self.0, key, AtFlags::empty()))?;
        // The history and its direct subfolders are kept, because another server may be about to write there.
        let mut folders = Path::new(key).ancestors().skip(1).take(key.matches('/').count().saturating_sub(2));
        let _ = folders.try_for_each(|folder| unlinkat(&self.0, folder, AtFlags::REMOVEDIR));
        Ok(())
    }
}

fn create_root(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| !path.is_dir()) else { return Ok(()) };
    create_root(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    File::open(parent)?.sync_all()
}

fn missing_archive() -> io::Error {
    let reason = format!("the marker file {MARKER} is missing: check the URL, and that the file system is mounted");
    io::Error::new(ErrorKind::NotFound, reason)
}

/// The folder and the file name of a key.
fn split_key(key: &str) -> (&str, &str) {
    key.rsplit_once('/').unwrap_or(("", key))
}

fn partial_name(name: &str) -> io::Result<String> {
    Ok(format!("{name}{PARTIAL}{:016x}", getrandom::u64().map_err(io::Error::other)?))
}

fn is_folder(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
}

fn if_exists<T>(result: Result<T, impl Into<io::Error>>) -> io::Result<Option<T>> {
    match result.map_err(Into::<io::Error>::into) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use futures_util::future::try_join_all;

    use super::*;

    async fn archive(path: &Path) -> Directory {
        let directory = Directory::new(path.to_owned());
        directory.initialize(true).await.unwrap();
        directory
    }

    #[test]
    fn puts_of_one_key_at_once_all_succeed_and_leave_one_of_them() {
        let dir = tempfile::tempdir().unwrap();
        let root = || Folder::open(CWD, dir.path()).unwrap();
        std::thread::scope(|scope| {
            for content in [&b"short"[..], b"a longer one"] {
                scope.spawn(move || (0..100).for_each(|_| root().put("history/key", content).unwrap()));
            }
        });
        let content = root().read("history/key", u64::MAX).unwrap();
        assert!(content == "short" || content == "a longer one", "{content:?}");
        assert_eq!(root().entries("history", "").unwrap().len(), 1);
    }

    #[tokio::test]
    async fn exactly_one_concurrent_create_wins() {
        let dir = tempfile::tempdir().unwrap();
        let directory = archive(dir.path()).await;
        let outcomes = try_join_all((0..16u8).map(|id| directory.create("a/key", vec![id].into()))).await.unwrap();
        let winners: Vec<u8> = (0..16u8).filter(|id| outcomes[usize::from(*id)] != Creation::Exists).collect();
        assert_eq!(fs::read(dir.path().join("a/key")).unwrap(), winners);
        assert_eq!(fs::read_dir(dir.path().join("a")).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn an_unmount_during_a_put_leaves_the_mount_point_empty() {
        let dir = tempfile::tempdir().unwrap();
        let (mount_point, detached) = (dir.path().join("archive"), dir.path().join("detached"));
        let directory = archive(&mount_point).await;
        let root = Folder::open_archive(&mount_point).unwrap().unwrap();
        fs::rename(&mount_point, &detached).unwrap();
        fs::create_dir(&mount_point).unwrap();
        root.put("a/key", b"content").unwrap();
        assert!(detached.join("a/key").exists() && directory.is_missing().await);
        assert!(directory.get("a/key").await.is_err() && directory.initialize(false).await.is_err());
        assert_eq!(fs::read_dir(&mount_point).unwrap().count(), 0);
    }
}
