//! Keeps the memory of the process near the memory of its store.

use std::thread;
use std::time::Duration;

use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

use crate::process::allocator;

/// The shortest interval at which the process checks its memory, and the size of the rows that clients can send in it.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
const BYTES_PER_INTERVAL: u64 = 50_000_000;
/// Far below the limit, so many intervals pass between two checks. Checks are most of an idle server's work.
const INTERVALS_MAX: u64 = 8;

/// Makes the allocator keep freed memory for a minute, because new memory from the system is slower. But while the
/// process has more than `resident_bytes_max`, freed memory goes back to the system at once.
///
/// If the system does not report the memory of the process, freed memory goes back after a second, as always.
pub fn keep_freed(resident_bytes_max: u64) {
    let Some(mut process) = Process::own() else { return };
    let look = move || {
        loop {
            let room_bytes = resident_bytes_max.checked_sub(process.resident_bytes());
            if room_bytes.is_none() {
                allocator::give_back();
            }
            let intervals = (room_bytes.unwrap_or(0) / BYTES_PER_INTERVAL).clamp(1, INTERVALS_MAX);
            thread::sleep(LOOK_INTERVAL * intervals as u32);
        }
    };
    if thread::Builder::new().name("memory".to_owned()).spawn(look).is_ok() {
        allocator::give_back_late();
    }
}

/// This process, as the system reports it.
struct Process {
    system: System,
    own: Pid,
}

impl Process {
    fn own() -> Option<Self> {
        let mut process = Self { system: System::new().ok()?, own: sysinfo::get_current_pid().ok()? };
        (process.resident_bytes() > 0).then_some(process)
    }

    /// The physical memory of the process in bytes. 0 if it is unknown.
    fn resident_bytes(&mut self) -> u64 {
        let wanted = ProcessRefreshKind::nothing().with_memory().without_tasks();
        self.system.refresh_processes_specifics(ProcessesToUpdate::Some(&[self.own]), false, wanted);
        self.system.process(self.own).map_or(0, sysinfo::Process::memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of a block. The allocator keeps freed blocks of this size.
    const BLOCK_BYTES: usize = 64 * 1024;
    const BYTES: u64 = 256 * 1024 * 1024;

    #[test]
    fn freed_memory_goes_back_when_the_process_has_too_much() {
        let mut process = Process::own().unwrap();
        allocator::give_back_late();
        let blocks: Vec<_> = (0..BYTES / BLOCK_BYTES as u64).map(|_| vec![1_u8; BLOCK_BYTES]).collect();
        drop(blocks);
        let kept = process.resident_bytes();
        assert!(kept >= BYTES / 2, "only {kept} bytes: they went back before anyone asked for it");
        keep_freed(kept - BYTES / 2);
        let is_given_back = (0..100).any(|_| {
            thread::sleep(LOOK_INTERVAL);
            process.resident_bytes() <= kept - BYTES / 2
        });
        assert!(is_given_back);
    }
}
