//! The arguments and results of administration, with their JSON.

pub(crate) mod bucket_type;
pub(crate) mod inspection;
pub(crate) mod map;
pub(crate) mod wire_bytes;
