//! Chooses the segments to merge. Tantivy's own policy counts documents, which says little about bytes here.

use std::sync::Arc;

use tantivy::index::SegmentId;

use super::files::Segment;
use crate::support::sorting::DynSort;

/// This bounds the memory, time and disk space of a merge.
const MERGE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// So many segments of a similar size are merged.
const WIDTH: usize = 8;
/// Smaller segments count as equal.
const SMALL_BYTES: u64 = 256 * 1024;
/// Sizes are similar within this factor.
const SIMILAR_TIMES: u64 = 4;

pub(crate) struct Merge {
    pub(super) segments: Arc<[SegmentId]>,
    /// About the size of the new segment.
    pub(crate) size_bytes: u64,
}

pub(super) fn choose<'a>(segments: impl Iterator<Item = &'a Segment>) -> Option<Merge> {
    let mut segments: Vec<_> = segments.map(|segment| (live_bytes(segment), segment)).collect();
    segments.dyn_sort_by_key(|(bytes, _)| *bytes);
    let is_similar = |group: &&[(u64, &Segment)]| group[WIDTH - 1].0 <= group[0].0.max(SMALL_BYTES) * SIMILAR_TIMES;
    let similar = segments.windows(WIDTH).filter(is_similar).map(merge_of).find(|merge| merge.segments.len() > 1);
    let is_wasteful =
        |(live_bytes, segment): &&(u64, &Segment)| segment.size_bytes - live_bytes > SMALL_BYTES.max(*live_bytes);
    similar.or_else(|| segments.iter().find(is_wasteful).map(|segment| merge_of(&[*segment])))
}

/// A merge of the first segment, and of as many others as fit.
fn merge_of(group: &[(u64, &Segment)]) -> Merge {
    let (mut segments, mut size_bytes) = (Vec::new(), 0);
    for (bytes, segment) in group {
        if segments.is_empty() || size_bytes + bytes <= MERGE_BYTES_MAX {
            segments.push(segment.reader.segment_id());
            size_bytes += bytes;
        }
    }
    Merge { segments: segments.into(), size_bytes }
}

/// An estimate of what is left of a segment without its deleted documents.
fn live_bytes(Segment { reader, columns, size_bytes, .. }: &Segment) -> u64 {
    let share = if reader.has_deletes() && columns.sizes.max_value() > SMALL_BYTES {
        let size = |doc| columns.sizes.first(doc).unwrap_or_default() as f64;
        reader.doc_ids_alive().map(size).sum::<f64>() / (0..reader.max_doc()).map(size).sum::<f64>()
    } else {
        f64::from(reader.num_docs()) / f64::from(reader.max_doc())
    };
    (*size_bytes as f64 * share) as u64
}
