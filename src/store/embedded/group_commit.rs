//! Decides how many entries a frame of the log waits for.
//!
//! Each frame costs as much CPU time as several requests. So if several clients write, the committer waits until about
//! half of them have written. While this half waits for the disk, the other half works. The committer does not know the
//! number of clients. It estimates the number from previous frames.

/// After each frame that got all wanted entries, the estimate rises by this part of itself.
const RISE: f32 = 1.0 / 64.0;
/// After each frame that could not get them, the estimate falls by this part of itself.
const FALL: f32 = 1.0 / 8.0;
/// If a frame is written with a single entry, the next writers have to wait for its sync.
const ENTRIES_MIN: u32 = 2;

/// An estimate of the number of clients that write at the same time. Each client waits until its entry is durable
/// before it writes the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Writers(f32);

/// The reason why a frame stopped waiting for more entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gathered {
    /// It did not wait.
    AtOnce,
    /// It had as many entries as were wanted.
    Enough,
    /// No thread was busy with requests, so no more entries would come soon.
    All,
    /// It had waited for the longest allowed time.
    Late,
}

impl Writers {
    /// The number of entries that the next frame waits for. A single client writes nothing until it has its reply, so
    /// its entry does not wait.
    pub(super) fn entries_wanted(self) -> Option<u32> {
        (self.0 > 1.0).then(|| ((self.0 / 2.0) as u32).max(ENTRIES_MIN))
    }

    /// Updates the estimate with the number of entries in a frame. There are at least as many clients.
    pub(super) fn learn(&mut self, entries: u32, gathered: Gathered) {
        let guess = match gathered {
            Gathered::AtOnce => 0.0,
            Gathered::Enough => self.0 * (1.0 + RISE),
            // All clients wait for a reply, so nearly all of them are in this frame.
            Gathered::All => self.0 * (1.0 - FALL),
            Gathered::Late => self.0,
        };
        self.0 = guess.max(entries as f32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entry_of_a_single_client_waits_for_no_other() {
        let mut writers = Writers::default();
        for _ in 0..10 {
            assert_eq!(writers.entries_wanted(), None);
            writers.learn(1, Gathered::AtOnce);
        }
    }

    #[test]
    fn a_frame_waits_for_half_of_those_who_write() {
        let mut writers = Writers::default();
        writers.learn(64, Gathered::AtOnce);
        assert_eq!(writers.entries_wanted(), Some(32));
        writers.learn(2, Gathered::Late);
        assert_eq!(writers.entries_wanted(), Some(32), "a slow frame says nothing of how many write");
        let mut few = Writers::default();
        few.learn(2, Gathered::AtOnce);
        assert_eq!(few.entries_wanted(), Some(2));
    }

    /// The estimate after many frames with this number of clients. Each client writes again as soon as it has its
    /// reply, and before the next frame is written.
    fn settled(mut writers: Writers, clients: u32) -> Writers {
        for _ in 0..1_000 {
            match writers.entries_wanted() {
                None => writers.learn(clients, Gathered::AtOnce),
                Some(wanted) if wanted <= clients / 2 => writers.learn(clients / 2, Gathered::Enough),
                Some(_) => writers.learn(clients / 2, Gathered::All),
            }
        }
        writers
    }

    #[test]
    fn the_guess_follows_the_number_of_clients() {
        let many = settled(Writers::default(), 100);
        let wanted = many.entries_wanted().unwrap();
        assert!((40..=52).contains(&wanted), "{wanted} of 100");
        let wanted = settled(many, 10).entries_wanted().unwrap();
        assert!((4..=6).contains(&wanted), "{wanted} of 10");
        assert_eq!(settled(many, 1).entries_wanted(), None);
    }
}
