//! Reuses the paths of top-level fields between updates, because most applications update the same few fields.

use std::cell::RefCell;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::domain::cell::{FieldKind, FieldName, Path};

const SLOTS: usize = 256;
const NAME_BYTES_MAX: usize = 32;

thread_local! {
    static RECENT: RefCell<[Option<Path>; SLOTS]> = const { RefCell::new([const { None }; SLOTS]) };
}

/// Returns the same path as [`Path::child`].
pub(crate) fn child(parent: &Path, name: &Bytes, kind: FieldKind) -> Path {
    if !parent.fields().is_empty() || name.len() > NAME_BYTES_MAX {
        return parent.child(FieldName { name: name.clone(), kind });
    }
    top_level(name, kind)
}

pub(crate) fn top_level(name: &[u8], kind: FieldKind) -> Path {
    RECENT.with_borrow_mut(|recent| match &mut recent[(xxh3_64(name) as usize ^ kind as usize) % SLOTS] {
        Some(path) if matches!(path.fields(), [field] if field.kind == kind && field.name == *name) => path.clone(),
        // The name is copied, because a shared name would keep its whole request in memory.
        slot => slot.insert(Path::root().child(FieldName { name: Bytes::copy_from_slice(name), kind })).clone(),
    })
}

#[cfg(test)]
#[test]
fn names_that_share_a_slot_keep_their_own_paths() {
    for name in (0..2 * SLOTS).map(|number| Bytes::from(number.to_string())) {
        for kind in [FieldKind::Counter, FieldKind::Set] {
            let [first, second] = [(); 2].map(|()| child(&Path::root(), &name, kind));
            assert_eq!(first.fields(), [FieldName { name: name.clone(), kind }]);
            assert!(second.is_clone_of(&first));
        }
    }
}
