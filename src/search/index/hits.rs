//! Reads the stored fields of a match.

use std::sync::Arc;

use tantivy::schema::Value as _;
use tantivy::{DocAddress, TantivyDocument};

use super::error::IndexError;
use super::files::View;
use super::layout;
use super::meter::Meter;
use super::ranking::Match;
use crate::search::solr::answer::Hit;
use crate::search::solr::packed::{self, Fields, Items};
use crate::search::solr::request::FieldList;

/// While it is read, a document is there as a block, as a value, and in tantivy's form.
const READ_COPIES: usize = 3;
/// What the allocations of a hit take besides their contents.
const HIT_BYTES: usize = 64;

pub(super) fn read(view: &View, found: &Match, list: &FieldList, meter: &Arc<Meter>) -> Result<Hit, IndexError> {
    let name = layout::name_of(found.name_term());
    let mut stored = String::new();
    let of_name = [("_yz_rt", &name.bucket.bucket_type), ("_yz_rb", &name.bucket.bucket), ("_yz_rk", &name.key)];
    if list.patterns.iter().all(|pattern| of_name.iter().any(|(field, _)| field == pattern)) {
        // So the key of a huge object is as cheap as any other.
        for (field, part) in of_name.into_iter().filter(|(field, _)| list.has(field)) {
            let mut values = String::new();
            packed::push(&mut values, 0, &String::from_utf8_lossy(part));
            packed::push_field(&mut stored, field, &values);
        }
    } else {
        for_each_field(view, found.address, meter, |field, values| {
            if meter.step(list.patterns.len() * field.len()) && list.has(field) {
                packed::push_field(&mut stored, field, values.0);
            }
        })?;
    }
    stored.shrink_to_fit();
    meter.keep(HIT_BYTES + found.name_term().len() + stored.len())?;
    Ok(Hit { name, score: list.has_score.then(|| found.score()), stored })
}

pub(super) fn stored_bytes(view: &View, address: DocAddress) -> usize {
    view.segments[address.segment_ord as usize].columns.sizes.first(address.doc_id).unwrap_or_default() as usize
}

/// Calls `take` with the name and values of each stored field of a document.
pub(super) fn for_each_field(
    view: &View,
    address: DocAddress,
    meter: &Arc<Meter>,
    mut take: impl FnMut(&str, Items<'_>),
) -> Result<(), IndexError> {
    let _copies = meter.lend(READ_COPIES * stored_bytes(view, address))?;
    let document: TantivyDocument = view.searcher.doc(address)?;
    let all = document.get_first(layout::VALUES).and_then(|value| str::from_utf8(value.as_bytes()?).ok());
    let all = all.ok_or_else(|| IndexError::Damaged("a document has no values".into()))?;
    Fields(all).for_each(|(field, values)| take(field, values));
    meter.work(all.len())
}
