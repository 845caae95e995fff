//! Keeps a recent jump of the [wall clock](wall_clock) in the data directory, so that a restart does not confirm it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::store::CLOCK_FILE;
use crate::support::telemetry::task::{self, AbortOnDropHandle};
use crate::support::wall_clock;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The monotonic clock starts again when the machine does, so the file is valid only for one boot.
fn boot_id() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

/// Continues with the jump that the last process has saved. Call this before the store is opened.
pub(super) fn load(data_dir: &Path) {
    let resume = || wall_clock::resume(fs::read_to_string(data_dir.join(CLOCK_FILE)).ok()?.strip_prefix(&boot_id()?)?);
    resume();
}

/// Keeps the file current until the result is dropped. The caller has locked the directory.
pub(super) fn keep(data_dir: &Path) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(task::spawn("the clock watcher", run(data_dir.join(CLOCK_FILE))))
}

async fn run(path: PathBuf) {
    // An earlier process may have left a file.
    let mut saved = Some(String::new());
    loop {
        let state = wall_clock::unconfirmed_state();
        if state != saved {
            let text = state.as_ref().and_then(|state| Some(boot_id()? + state));
            let path = path.clone();
            let saving = task::spawn_blocking("the clock file", move || match text {
                Some(text) => fs::write(path, text).is_ok(),
                None => fs::remove_file(&path).is_ok() || !path.exists(),
            });
            if saving.await.unwrap_or_default() {
                saved = state;
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
