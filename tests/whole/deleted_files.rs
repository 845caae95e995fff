//! Deletes search index files under a running server, and recognizes the errors that this causes in a segment merge.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

/// The IDs of the index segments whose files the test has deleted.
#[derive(Default)]
pub struct DeletedFiles(Mutex<BTreeSet<String>>);

impl DeletedFiles {
    /// Files that the server adds in the meantime may remain.
    pub fn delete_folder(&self, folder: &Path) {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if entry.path().is_dir() {
                self.delete_folder(&entry.path());
            } else if fs::remove_file(entry.path()).is_ok() {
                let name = entry.file_name().into_string().unwrap();
                let segment = name.split('.').next().filter(|id| id.len() == 32);
                self.0.lock().unwrap().extend(segment.map(str::to_owned));
            }
        }
        drop(fs::remove_dir(folder));
    }

    /// Whether a logged error names a deleted segment. A segment that the server itself has lost is still a fault.
    pub fn explain(&self, error: &str) -> bool {
        self.0.lock().unwrap().iter().any(|segment| error.contains(segment))
    }
}
