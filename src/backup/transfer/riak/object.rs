//! Turns the reply to a get into an object. The source may also be an Ombak, which shows a data type by its value.

use std::time::Duration;

use prost::Message;
use xxhash_rust::xxh3::xxh3_128;

use crate::api::pbc::client::{RpbContent, RpbGetResp, opaque_value};
use crate::api::pbc::message::has_more_members;
use crate::api::riak::content_message;
use crate::domain::content::Content;
use crate::domain::datatype::DataType;
use crate::domain::imported::Arrival;
use crate::domain::key::BucketName;
use crate::domain::props::BucketProps;
use crate::domain::riak_clock::may_be_riak_clock;
use crate::domain::riak_object::{MEMBER_BYTES, NO_MEMORY, RiakObject, StateError};
use crate::engine::decode_aside;

/// A compressed state takes about this many times as long as a plain value of its size.
const DECODING_WEIGHT: usize = 32;
/// A field in the value of a map takes the memory of so many members.
const FIELD_WEIGHT: usize = 5;

/// The object in a reply; `None` if there is none.
///
/// # Errors
/// Why it cannot be copied.
pub(super) fn arrival(
    reply: RpbGetResp,
    bucket: &BucketName,
    props: &BucketProps,
    memory_bytes_max: usize,
) -> Result<Option<Arrival>, String> {
    if reply.unchanged() {
        return Err("the source does not return the object because its vclock is empty".to_owned());
    }
    if reply.content.iter().all(RpbContent::deleted) {
        return Ok(None);
    }
    let (vclock, data_type) = (reply.vclock.unwrap_or_default(), props.data_type_in(bucket));
    let size_bytes: usize = reply.content.iter().map(|content| content.value.len()).sum();
    decode_aside(size_bytes.saturating_mul(DECODING_WEIGHT), || {
        let mut digest = 0_u128;
        let contents = reply.content.into_iter().map(|message| {
            // The vtag tells two writes of one value apart. The order of siblings may change from one get to the next.
            digest = digest.wrapping_add(xxh3_128(&message.encode_to_vec()));
            content(message)
        });
        let contents = contents.collect();
        let object = match data_type {
            Some(data_type) if !vclock.is_empty() && !may_be_riak_clock(&vclock) => {
                of_ombak(contents, data_type, memory_bytes_max)?
            }
            _ => RiakObject::decode_within(contents, data_type, bucket.is_default_type(), memory_bytes_max)
                .map_err(|it| it.to_string())?,
        };
        Ok(Some(Arrival { object, vclock, digest }))
    })
}

fn content(message: RpbContent) -> Content {
    let modified =
        Duration::from_secs(message.last_mod().into()) + Duration::from_micros(message.last_mod_usecs().into());
    let (content, indexes) = content_message::from_message(message);
    let indexes = indexes.into_iter().map(|(name, term)| (name, term.unwrap_or_default())).collect();
    Content { modified, indexes, ..content }
}

/// An Ombak shows the data type first.
fn of_ombak(mut contents: Vec<Content>, data_type: DataType, memory_bytes_max: usize) -> Result<RiakObject, String> {
    let media_type = format!("application/riak_{}", data_type.name());
    let first = contents.first().filter(|first| first.content_type.as_deref() == Some(media_type.as_bytes()));
    if first.is_some_and(|first| has_more_members(&first.value, memory_bytes_max / MEMBER_BYTES, FIELD_WEIGHT)) {
        return Err(StateError::TooLarge(NO_MEMORY).to_string());
    }
    let Some(value) = first.and_then(|first| opaque_value(data_type, first.value.clone())) else {
        return RiakObject::decode(contents, None, false).map_err(|error| error.to_string());
    };
    let modified = contents.remove(0).modified;
    RiakObject::of_value(&value, modified, contents).ok_or_else(|| {
        "the source is an Ombak server, which returns only the estimate of a HyperLogLog: use `ombak export` on the \
         source"
            .to_owned()
    })
}
