//! Job: bound the memory of all that is large and passes through the server: requests, answers, exports and imports.
//! Knows: numbers of bytes, and who waits for them.
//! Must not know: what the bytes are for, any other module.
//!
//! The budget has separate [pools](Pool), so that a slow reader never holds what a writer needs. Memory is reserved before
//! it is used. Small things need no reservation, and so never wait.

mod allowance;
mod import;
mod pool;

pub(crate) use self::allowance::{Allowance, NoMemory};
pub(crate) use self::import::ImportMemory;
pub(crate) use self::pool::{Pool, Reservation, WaitObserver};

/// Requests and answers of up to so many bytes are small.
pub(crate) const SMALL_BYTES_MAX: usize = 64 * 1024;

/// The budget of a server. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    /// For frames and bodies, until their requests are carried out.
    pub(crate) requests: Pool,
    /// For what is read for a client, an export or a backup, until it is sent.
    pub(crate) answers: Pool,
    /// For what an import decodes, until it is written.
    pub(crate) imports: Pool,
    /// For what is read only to be compared, by a condition or an import. It is held for a moment and never waits for a
    /// peer, so it is not a part of the budget's size.
    pub(crate) comparisons: Pool,
    /// What an import may take, together with the large requests and answers beside it.
    pub(crate) import_bytes_max: usize,
}

impl MemoryBudget {
    /// A budget of `bytes_max`, in a process that may have any amount of memory.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (requests, imports) = (bytes_max / 2, bytes_max / 8);
        let [requests, answers, imports] = [requests, bytes_max - requests - imports, imports].map(Pool::new);
        Self { requests, answers, imports, comparisons: Pool::new(bytes_max / 8), import_bytes_max: usize::MAX }
    }

    /// The same budget in a process that may have `process_bytes`, of which the store takes `store_bytes`. Zero means that the
    /// first is unknown.
    pub(crate) fn in_process_of(self, process_bytes: u64, store_bytes: u64) -> Self {
        // The other half is for threads, connections, copies in work, and what the allocator keeps.
        Self { import_bytes_max: part_of_rest(process_bytes, store_bytes, 2), ..self }
    }

    fn pools(&self) -> [&Pool; 3] {
        [&self.requests, &self.answers, &self.imports]
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.pools().map(Pool::used_bytes).iter().sum::<usize>() + self.comparisons.used_bytes()
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.pools().map(Pool::bytes_max).iter().sum()
    }
}

/// The largest budget that a process can afford. Most of what its store leaves is for the copies of requests, and for the
/// overdrafts, which are as large as a value can be.
pub(crate) fn affordable_bytes(process_bytes: u64, store_bytes: u64) -> usize {
    part_of_rest(process_bytes, store_bytes, 8)
}

/// A part of the memory that the store leaves. It has no limit if the memory of the process is unknown.
fn part_of_rest(process_bytes: u64, store_bytes: u64, part: u64) -> usize {
    let bytes = process_bytes.saturating_sub(store_bytes).max(process_bytes / 4) / part;
    usize::try_from(bytes).ok().filter(|bytes| *bytes > 0).unwrap_or(usize::MAX)
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self::new(256 * 1024 * 1024)
    }
}
