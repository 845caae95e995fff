//! Keeps the last known time of the [wall clock](wall_clock) in the data directory, so that the next start notices a
//! wrong clock.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use crate::domain::dot::Time;
use crate::store::CLOCK_FILE;
use crate::support::telemetry::task::{self, AbortOnDropHandle};
use crate::support::wall_clock;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

fn boot_id() -> Option<String> {
    Some(fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().to_owned())
}

/// Compares the clock with the saved time. Call this before an engine starts on the store.
///
/// The store's `last_use` stands in for a missing file. If the store `is_shared`, it also shows the time of other
/// servers.
pub(super) fn load(data_dir: &Path, last_use: Option<Time>, is_shared: bool) {
    let text = fs::read_to_string(data_dir.join(CLOCK_FILE)).unwrap_or_default();
    let (boot, state) = text.split_once('\n').unzip();
    let last_use = last_use.filter(|time| time.0 > 0 && (is_shared || state.is_none()));
    wall_clock::resume(state, boot == boot_id().as_deref(), last_use.map(|time| Duration::from_micros(time.0)));
}

/// Saves the time now, and keeps the file current until the result is dropped.
pub(super) fn keep(data_dir: &Path) -> AbortOnDropHandle<()> {
    let data_dir = data_dir.to_owned();
    let mut saved = save(&data_dir, wall_clock::state()).ok();
    AbortOnDropHandle::new(task::spawn("the clock watcher", async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let state = wall_clock::state();
            if saved.as_ref() != Some(&state) {
                let data_dir = data_dir.clone();
                let saving = task::spawn_blocking("the clock file", move || save(&data_dir, state).ok());
                saved = saving.await.unwrap_or_default();
            }
        }
    }))
}

/// Returns the state once it is saved. A power failure leaves either the old or the new file.
fn save(data_dir: &Path, state: String) -> io::Result<String> {
    let path = data_dir.join(CLOCK_FILE);
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(format!("{}\n{state}", boot_id().unwrap_or_default()).as_bytes())?;
    file.sync_data()?;
    fs::rename(new, path).map(|()| state)
}
