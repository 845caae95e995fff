//! Solr's local parameters, such as `{!cache=false}`, at the start of a query.

/// Removes the local parameters if none of them affects the result. The lexer rejects any that remain.
pub(crate) fn strip_hints(query: &str) -> &str {
    let is_hint = |parameter: &str| match parameter.split_once('=') {
        // A tag matters only to a facet with `ex`, which is rejected.
        Some(("cache" | "cost" | "tag", value)) => ['"', '\''].iter().all(|quote| value.matches(*quote).count() != 1),
        _ => matches!(parameter, "lucene" | "type=lucene"),
    };
    match query.strip_prefix("{!").and_then(|rest| rest.split_once('}')) {
        Some((parameters, rest)) if parameters.split_whitespace().all(is_hint) => rest,
        _ => query,
    }
}
