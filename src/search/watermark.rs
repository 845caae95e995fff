//! Tracks the feed position up to which every write is searchable.
//!
//! An index's own position is not enough, because the index moves past large objects and queues them for later commits.

use super::plan::Progress;
use crate::domain::feed::Position;

#[derive(Default)]
pub(super) struct Watermark {
    pub(super) position: Position,
    /// The next position, and how many queued objects must be committed first. Objects that are queued later do not
    /// count, so the watermark advances even if the queue is never empty.
    pending: Option<(Position, usize)>,
}

impl Watermark {
    /// Call this after each successful step of the index.
    pub(super) fn advance(&mut self, progress: &Progress, has_indexed_large_object: bool) {
        if progress.large.is_empty() {
            *self = Self { position: progress.position, pending: None };
            return;
        }
        if let Some((_, objects_left)) = &mut self.pending {
            *objects_left -= usize::from(has_indexed_large_object);
        }
        if let Some((reached, _)) = self.pending.take_if(|(_, objects_left)| *objects_left == 0) {
            self.position = reached;
        }
        self.pending.get_or_insert((progress.position, progress.large.len()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watermark_waits_only_for_large_objects_that_were_queued_earlier() {
        let mut watermark = Watermark::default();
        for (position, queued, has_indexed_large_object, expected) in [
            (10, 0, false, 10),
            (20, 2, false, 10),
            (20, 1, true, 10),
            (30, 2, false, 10),
            (30, 1, true, 20),
            (40, 1, false, 20),
            (40, 0, true, 40),
        ] {
            let mut progress = Progress { position, ..Progress::default() };
            progress.large.resize_with(queued, Default::default);
            watermark.advance(&progress, has_indexed_large_object);
            assert_eq!(watermark.position, expected);
        }
    }
}
