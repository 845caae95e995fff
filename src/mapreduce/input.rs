//! The inputs of map and link phases. They name the objects to read, in one of many forms.

use bytes::Bytes;

use crate::domain::key::{BucketName, ObjectName};
use crate::support::erlang::Term;

/// An input of a map or link phase: the name of an object, with the key data that came with it.
///
/// Like Riak, this accepts any pair, and any list of two to four terms, as a name, because phases also pass on other
/// values. But an object can exist only if its name consists of binaries.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct MapInput {
    pub(super) bucket: Term,
    pub(super) key: Term,
    pub(super) key_data: Term,
}

impl MapInput {
    /// Parses an input in any of its forms. Returns `None` if the term is not an input.
    pub(super) fn of(term: &Term) -> Option<Self> {
        let undefined = || Term::atom("undefined");
        let given = |data: &Term| if data.is_atom("null") { undefined() } else { data.clone() };
        let (bucket, key, key_data) = match term {
            Term::Tuple(_) => {
                let (first, second) = term.as_pair()?;
                match first.as_pair() {
                    Some((bucket, key)) => (bucket.clone(), key, second.clone()),
                    None => (first.clone(), second, undefined()),
                }
            }
            Term::List(parts) => match &parts[..] {
                [bucket, key] => (bucket.clone(), key, undefined()),
                [bucket, key, data] => (bucket.clone(), key, given(data)),
                [bucket, key, data, bucket_type] => {
                    (Term::Tuple(vec![bucket_type.clone(), bucket.clone()]), key, given(data))
                }
                _ => return None,
            },
            _ => return None,
        };
        Some(Self { bucket, key: key.clone(), key_data })
    }

    /// The name of the object, if an object can have it.
    pub(super) fn object(&self) -> Option<ObjectName> {
        Some(ObjectName { bucket: bucket_name(&self.bucket)?, key: self.key.as_binary()?.clone() })
    }

    /// The name without key data: `{B,K}` or `{{T,B},K}`.
    pub(super) fn name(&self) -> Term {
        Term::Tuple(vec![self.bucket.clone(), self.key.clone()])
    }
}

/// Turns a tuple that names an object into a list: `[B,K]`, `[B,K,Data]` or `[B,K,Data,T]`. Other terms stay as they
/// are.
pub(super) fn as_list(input: Term) -> Term {
    let Term::Tuple(_) = input else { return input };
    let named = MapInput::of(&input).and_then(|named| Some((named.object()?, named.key_data)));
    let Some((ObjectName { bucket, key }, key_data)) = named else { return input };
    let mut parts = vec![Term::Binary(bucket.bucket.clone()), Term::Binary(key)];
    let has_data = !key_data.is_atom("undefined");
    if !bucket.is_default_type() {
        parts.push(if has_data { key_data } else { Term::atom("null") });
        parts.push(Term::Binary(bucket.bucket_type));
    } else if has_data {
        parts.push(key_data);
    }
    Term::List(parts)
}

/// The input that the first phase gets for a key: `{B,K}`, or with a bucket type `{{{T,B},K},undefined}`.
pub(super) fn key_term(bucket: &BucketName, key: Bytes) -> Term {
    let (name, key) = (Term::Binary(bucket.bucket.clone()), Term::Binary(key));
    if bucket.is_default_type() {
        return Term::Tuple(vec![name, key]);
    }
    let typed = Term::Tuple(vec![Term::Binary(bucket.bucket_type.clone()), name]);
    Term::Tuple(vec![Term::Tuple(vec![typed, key]), Term::atom("undefined")])
}

/// Parses a bucket: a binary, or a pair of a type and a name.
pub(super) fn bucket_name(term: &Term) -> Option<BucketName> {
    match term {
        Term::Binary(name) => Some(BucketName::new(None, name.clone())),
        _ => match term.as_pair()? {
            (Term::Binary(bucket_type), Term::Binary(name)) => {
                Some(BucketName::new(Some(bucket_type.clone()), name.clone()))
            }
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::erlang::{json, print};

    fn term(text: &str) -> Term {
        json::parse(text.as_bytes(), 100).unwrap()
    }

    /// Checks the printed name and key data of an input, and whether an object can have the name.
    #[track_caller]
    fn check(input: &Term, name: &str, key_data: &str, can_be: bool) {
        let named = MapInput::of(input).unwrap();
        assert_eq!(print::term(&named.name(), 100), name);
        assert_eq!(print::term(&named.key_data, 100), key_data);
        assert_eq!(named.object().is_some(), can_be);
    }

    #[test]
    fn objects_are_named_in_many_forms() {
        check(&term(r#"["b","k"]"#), r#"{<<"b">>,<<"k">>}"#, "undefined", true);
        check(&term(r#"["b","k",null]"#), r#"{<<"b">>,<<"k">>}"#, "undefined", true);
        check(&term(r#"["b","k",1]"#), r#"{<<"b">>,<<"k">>}"#, "1", true);
        check(&term(r#"["b","k",1,"t"]"#), r#"{{<<"t">>,<<"b">>},<<"k">>}"#, "1", true);
        let of = |bucket_type: Option<&'static str>| {
            key_term(&BucketName::new(bucket_type.map(Into::into), "b".into()), "k".into())
        };
        check(&of(None), r#"{<<"b">>,<<"k">>}"#, "undefined", true);
        check(&of(Some("t")), r#"{{<<"t">>,<<"b">>},<<"k">>}"#, "undefined", true);
    }

    #[test]
    fn any_pair_names_something() {
        check(&term("[1,2]"), "{1,2}", "undefined", false);
        check(&term(r#"["b",2,3]"#), r#"{<<"b">>,2}"#, "3", false);
        check(&term(r#"{"b":"k"}"#), r#"{struct,[{<<"b">>,<<"k">>}]}"#, "undefined", false);
        let marker = Term::Tuple(vec![Term::atom("error"), Term::atom("notfound")]);
        check(&marker, "{error,notfound}", "undefined", false);
        for text in ["1", "true", r#""bk""#, "[]", r#"["b"]"#, "[1,2,3,4,5]"] {
            assert_eq!(MapInput::of(&term(text)), None, "{text}");
        }
    }
}
