//! The entry point of the fuzz target for object headers. Ordinary builds do not have it.

use bytes::Bytes;

use super::objects::header::{Body, Header};
use super::row_key;
use crate::domain::cell::Path;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Folder, ValueBuilder, ValueSink};
use crate::store::encoding::cell_tree::{Edit, TreeSize};

/// Reads and changes the object in a row of any format.
///
/// # Panics
/// When a header that passes `ombak check` cannot be read, or changes when it is encoded again.
pub fn use_header(row: &Bytes) {
    let Ok(mut header) = Header::of_row(row) else { return };
    let (id, is_upgraded) = (header.id, header.upgrade().is_ok());
    let Body::Packed(packed) = &mut header.body else { return };
    let (tree, actors, mut cells) = (&mut packed.tree, &header.actors, Vec::new());
    let is_sound = is_upgraded && tree.check(actors).is_ok();
    let mut builder = ValueBuilder::new(DataType::Map);
    let mut folder = Folder::<dyn ValueSink + Send>::new(DataType::Map, &mut builder);
    let is_folded = tree.fold(actors, &Path::root(), &mut folder).is_ok();
    let _ = tree.cells_within(actors, &Path::root(), &mut cells);
    let is_found = cells.iter().all(|cell| tree.cells_at(actors, &cell.key, &mut Vec::new()).is_ok());
    assert!(!is_sound || (is_folded && is_found));
    for edit in [Edit::Delete, Edit::Put(id.dot())] {
        let _ = tree.edit(actors, edit, &mut cells.iter().step_by(2).collect(), TreeSize::MAX);
    }
    let (key, encoded) = (row_key::record(b"k"), header.encode(&row_key::record(b"k")));
    assert_eq!(Header::of_row(&encoded).map(|decoded| decoded.encode(&key)), Ok(encoded));
}
