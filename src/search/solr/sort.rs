//! The parameter `sort`.

use super::error::{QueryError, excerpt};
use super::query::Names;
use super::schema::Schema;

const KEYS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SortKey {
    pub(crate) by: By,
    pub(crate) is_descending: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum By {
    Score,
    Field(String, Missing),
}

/// What a document counts as that lacks the field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Missing {
    Lowest,
    Highest,
    Term(String),
}

pub(crate) fn parse(names: Names<'_>, text: &str) -> Result<Vec<SortKey>, QueryError> {
    if text.trim().is_empty() {
        return Ok(vec![SortKey { by: By::Score, is_descending: true }]);
    }
    if text.contains(['(', '{']) {
        return Err(QueryError::unsupported("sorting by a function"));
    }
    let (mut keys, mut offset) = (Vec::new(), 0);
    for part in text.trim_end().split_terminator(',') {
        let (name, direction) = part.trim().split_once(char::is_whitespace).unwrap_or((part.trim(), ""));
        let is_descending = match direction.trim().to_ascii_lowercase().as_str() {
            "desc" | "top" => true,
            "asc" | "bottom" => false,
            _ => {
                let (text, at) = (excerpt(text), offset + part.len() - part.trim_start().len() + name.len());
                return Err(QueryError(format!(
                    "Can't determine a Sort Order (asc or desc) in sort spec '{text}', pos={at}"
                )));
            }
        };
        if keys.len() == KEYS_MAX {
            return Err(QueryError::unsupported(format_args!("sorting by more than {KEYS_MAX} fields")));
        }
        let by = match name {
            "score" if !(names.reads_documents && names.is_used(name)) => By::Score,
            "_docid_" => return Err(QueryError::unsupported("sorting by _docid_")),
            _ => match names.only_document(name)? {
                Some(target) => {
                    By::Field(target.name.to_string(), if is_descending { Missing::Lowest } else { Missing::Highest })
                }
                None => By::Field(name.into(), missing(names.schema, name, is_descending)?),
            },
        };
        keys.push(SortKey { by, is_descending });
        offset += part.len() + 1;
    }
    Ok(keys)
}

fn missing(schema: &Schema, name: &str, is_descending: bool) -> Result<Missing, QueryError> {
    let field = schema.searchable(name)?;
    let refuse = |what| Err(QueryError(format!("can not sort on {what}: {}", excerpt(name))));
    if !field.is_indexed {
        refuse("a field which is neither indexed nor has doc values")
    } else if field.is_multi_valued {
        refuse("multivalued field")
    } else if !field.is_sortable() {
        refuse("a tokenized text field")
    } else if field.sorts_missing_last || field.sorts_missing_first {
        Ok(if field.sorts_missing_last == is_descending { Missing::Lowest } else { Missing::Highest })
    } else {
        Ok(field.scalar().zero().map_or(Missing::Lowest, Missing::Term))
    }
}
