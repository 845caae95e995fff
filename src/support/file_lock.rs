//! A file lock that ends when its last clone is dropped.

use std::fs::File;
use std::sync::Arc;

/// Closing a locked file is not enough: a child process that another thread is starting shares the lock until it
/// executes its program.
#[derive(Clone)]
pub(crate) struct FileLock {
    _file: Arc<LockedFile>,
}

struct LockedFile(File);

impl From<File> for FileLock {
    fn from(locked: File) -> Self {
        Self { _file: Arc::new(LockedFile(locked)) }
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        // If this fails, closing the file ends the lock.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inherited_descriptor_does_not_keep_the_lock() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let file = named.reopen().unwrap();
        file.lock().unwrap();
        let _inherited = file.try_clone().unwrap();
        let lock = FileLock::from(file);
        assert!(named.as_file().try_lock().is_err());
        drop(lock);
        assert!(named.as_file().try_lock().is_ok());
    }
}
