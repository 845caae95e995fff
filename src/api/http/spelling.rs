//! The spelling of header names in HTTP/1. Some clients compare names exactly. The library capitalises each word, and
//! has no public way to do otherwise. So the stream below it corrects the head of an answer.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::support::sorting::DynSort;

/// How much of a body is copied with its head, so that a small answer stays one write. This is a record of TLS.
const BODY_BYTES_MAX: usize = 16 * 1024;

/// Header names in their exact spelling.
#[derive(Clone, Debug, Default)]
pub(super) struct Spellings(Vec<Bytes>);

fn compare_ignoring_case(one: &[u8], other: &[u8]) -> Ordering {
    one.iter().map(u8::to_ascii_lowercase).cmp(other.iter().map(u8::to_ascii_lowercase))
}

impl FromIterator<Bytes> for Spellings {
    fn from_iter<I: IntoIterator<Item = Bytes>>(names: I) -> Self {
        let mut names = Vec::from_iter(names);
        names.dyn_sort_by(|one, other| compare_ignoring_case(one, other));
        Self(names)
    }
}

impl Spellings {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Corrects the names in lines of headers. Only the case of letters changes.
    pub(super) fn correct(&self, lines: &mut [u8]) {
        for line in lines.split_mut(|byte| *byte == b'\n') {
            if let Some(name) = line.split_mut(|byte| *byte == b':').next()
                && let Ok(at) = self.0.binary_search_by(|known| compare_ignoring_case(known, name))
            {
                name.copy_from_slice(&self.0[at]);
            }
        }
    }

    /// A corrected copy of the beginning of an answer. `None` if the bytes do not begin with a whole head.
    pub(super) fn corrected(&self, answer: &[u8]) -> Option<Bytes> {
        if !answer.starts_with(b"HTTP/1.") {
            return None;
        }
        let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
        let mut copy = answer[..answer.len().min(end + BODY_BYTES_MAX)].to_vec();
        self.correct(&mut copy[..end]);
        Some(copy.into())
    }
}
