//! The progress of a feed.

/// The phase of a feed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FeedPhase {
    /// It is connecting to the standby.
    #[default]
    Connecting,
    /// It compares keys, and sends those that the standby lacks.
    Comparing,
    /// It sends changes when they happen.
    Following,
}

/// The progress of a feed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedProgress {
    /// The current phase.
    pub phase: FeedPhase,
    /// The number of keys that were compared.
    pub compared: u64,
    /// The number of keys to compare.
    pub keys: u64,
    /// Entries that the standby has acknowledged since the feed began.
    pub acknowledged: u64,
    /// An upper bound of the changes that the standby has not acknowledged. Several may be of the same key.
    pub behind: u64,
    /// The reason why the connection was lost, until there is a new one.
    pub problem: Option<String>,
}

/// A callback that gets each change of the progress.
pub type Tell<'a> = Box<dyn Fn(&FeedProgress) + Send + Sync + 'a>;

/// The progress with its callback.
pub(super) struct Progress<'a> {
    pub(super) now: FeedProgress,
    pub(super) tell: Tell<'a>,
}

impl Progress<'_> {
    pub(super) fn change(&mut self, change: impl FnOnce(&mut FeedProgress)) {
        change(&mut self.now);
        (self.tell)(&self.now);
    }
}
