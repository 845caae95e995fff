//! From an object to its documents.

mod data_type;
mod formats;
mod map_document;
mod object;

pub(crate) use self::data_type::DataTypeExtractor;
pub(crate) use self::formats::{ExtractError, Extractor};
pub(crate) use self::object::Documents;
