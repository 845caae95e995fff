//! The documents of an object: one for each sibling, with its tags and Riak's own fields.

use std::collections::HashSet;

use bytes::Bytes;

use super::formats::{ExtractError, Extractor};
use crate::domain::content::Content;
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::search::solr::document::{Builder, Document};
use crate::search::solr::error::BadDocument;
use crate::search::solr::problem::add_reason;
use crate::search::solr::schema::Schema;

#[derive(Debug, Default)]
pub(crate) struct Documents(pub(crate) Vec<Document>);

impl Documents {
    /// The documents of a plain object. Tombstones give none.
    pub(crate) fn of_siblings(
        schema: &Schema,
        name: &ObjectName,
        siblings: &[(Dot, &Content)],
        mut memory_bytes_max: usize,
    ) -> Result<Self, BadDocument> {
        let live = siblings.iter().filter(|(_, content)| !content.deleted);
        let has_several = live.clone().count() > 1;
        let documents = live.map(|(dot, content)| {
            let mut builder = Builder::new(content.modified, memory_bytes_max);
            let mut add = |name: &[u8], value: &[u8]| builder.add(schema, name, value);
            let extractor = content.content_type.as_deref().and_then(Extractor::of_content_type);
            match extractor.unwrap_or(Extractor::Nothing).run(&content.value, memory_bytes_max, &mut add) {
                Ok(()) => {}
                Err(ExtractError::Malformed(_)) => {
                    add(b"_yz_err", b"1")?;
                    // The parser's message may quote the value.
                    builder.record_omission("the value cannot be parsed as its content type");
                }
                Err(ExtractError::Rejected(rejection)) => return Err(rejection),
            }
            tags(&content.user_metadata).try_for_each(|(name, value)| builder.add(schema, &name, value))?;
            let document = finish(builder, schema, name, has_several.then(|| dot.vtag()))?;
            memory_bytes_max -= document.memory_bytes;
            Ok(document)
        });
        documents.collect::<Result<_, _>>().map(Self)
    }

    /// The reasons why values of the object were not indexed.
    pub(crate) fn omissions(&self) -> Vec<String> {
        let mut reasons = Vec::new();
        for reason in self.0.iter().flat_map(|document| &document.omissions) {
            add_reason(&mut reasons, reason.clone());
        }
        reasons
    }

    /// An estimate of the most memory that they take until they are in the index.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.iter().map(|document| document.memory_bytes).sum()
    }
}

/// The metadata that is listed as tags, by the names of its fields.
fn tags(metadata: &[(Bytes, Bytes)]) -> impl Iterator<Item = (Vec<u8>, &Bytes)> {
    let lists = metadata.iter().filter(|(name, _)| name.eq_ignore_ascii_case(b"x-riak-meta-yz-tags"));
    let listed = lists.flat_map(|(_, list)| list.split(|byte| b", \t".contains(byte)));
    let listed: HashSet<_> = listed.map(<[u8]>::to_ascii_lowercase).collect();
    metadata.iter().filter_map(move |(name, value)| {
        Some((listed.get(&name.to_ascii_lowercase())?.strip_prefix(b"x-riak-meta-")?.to_vec(), value))
    })
}

/// Adds the fields that name the object.
pub(super) fn finish(
    mut builder: Builder,
    schema: &Schema,
    name: &ObjectName,
    vtag: Option<Bytes>,
) -> Result<Document, BadDocument> {
    let mut id = b"1*".to_vec();
    for (field, part) in
        [(b"_yz_rt", &name.bucket.bucket_type), (b"_yz_rb", &name.bucket.bucket), (b"_yz_rk", &name.key)]
    {
        builder.add(schema, field, part)?;
        for byte in part {
            match byte {
                b'*' => id.extend(b"%1"),
                b'%' => id.extend(b"%2"),
                _ => id.push(*byte),
            }
        }
        id.push(b'*');
    }
    // An index is one partition.
    id.push(b'1');
    if let Some(vtag) = vtag {
        builder.add(schema, b"_yz_vtag", &vtag)?;
        id.push(b'*');
        id.extend(vtag);
    }
    builder.add(schema, b"_yz_id", &id)?;
    builder.finish(schema)
}
