//! Converts objects to the form in which JavaScript functions get them.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;

use crate::domain::content::Content;
use crate::domain::context::ObjectIdentity;
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::engine::ObjectView;
use crate::mapreduce::input::{MapInput, as_list};
use crate::support::erlang::{Term, json};

/// An object as Riak passes it to functions: `{"bucket_type"?, "bucket", "key", "vclock", "values": [{"metadata",
/// "data"}]}`.
pub(in crate::mapreduce) fn object(name: &ObjectName, view: ObjectView) -> Term {
    let vclock = BASE64_STANDARD.encode(view.context.encode(ObjectIdentity::of(name)));
    let values = view.siblings.into_iter().map(|(dot, content)| value(dot, content)).collect();
    let members = [("vclock", Term::binary(vclock.as_bytes())), ("values", Term::List(values))];
    structure(named(name).chain(members))
}

/// The result of a map for an object that does not exist: `{not_found,{B,K},Data}`.
pub(in crate::mapreduce) fn marker(input: MapInput) -> Term {
    Term::Tuple(vec![Term::atom("not_found"), input.name(), input.key_data])
}

/// Converts the marker of a missing object to the object that stands for it in JavaScript and JSON. Other terms stay as
/// they are.
pub(in crate::mapreduce) fn marker_as_object(term: Term) -> Term {
    let Term::Tuple(parts) = &term else { return term };
    let [kind, Term::Tuple(name), key_data] = &parts[..] else { return term };
    let ([bucket, key], true) = (&name[..], kind.is_atom("not_found")) else { return term };
    let mut members = match bucket.as_pair() {
        Some((bucket_type, bucket)) => vec![("bucket_type", bucket_type.clone()), ("bucket", bucket.clone())],
        None => vec![("bucket", bucket.clone())],
    };
    members.extend([("key", key.clone()), ("keydata", key_data.clone())]);
    structure([("not_found", structure(members))])
}

/// Converts such an object back to a marker, because a reduce function may return its inputs. Other terms stay as they
/// are.
pub(super) fn marker_of_object(term: Term) -> Term {
    match marked(&term) {
        Some(input) => marker(input),
        None => term,
    }
}

fn marked(term: &Term) -> Option<MapInput> {
    let (b"not_found", object) = json::Object::of(term)?.only()? else { return None };
    let object = json::Object::of(object)?;
    let bucket = object.get("bucket")?.clone();
    let bucket = match object.get("bucket_type") {
        Some(bucket_type) => Term::Tuple(vec![bucket_type.clone(), bucket]),
        None => bucket,
    };
    Some(MapInput { bucket, key: object.get("key")?.clone(), key_data: object.get("keydata")?.clone() })
}

/// The form in which a reduce function gets an input. Keys that come directly from the job's inputs are lists.
pub(super) fn reduce_input(input: Term) -> Term {
    match as_list(marker_as_object(input)) {
        pair if json::is_member(&pair) => Term::Tuple(vec![Term::atom("struct"), Term::List(vec![pair])]),
        other => other,
    }
}

fn named(name: &ObjectName) -> impl Iterator<Item = (&'static str, Term)> {
    let bucket_type = (!name.bucket.is_default_type()).then(|| Term::Binary(name.bucket.bucket_type.clone()));
    let bucket_type = bucket_type.map(|bucket_type| ("bucket_type", bucket_type));
    let bucket = ("bucket", Term::Binary(name.bucket.bucket.clone()));
    bucket_type.into_iter().chain([bucket, ("key", Term::Binary(name.key.clone()))])
}

fn value(dot: Dot, content: Content) -> Term {
    let data = Term::Binary(content.value.clone());
    structure([("metadata", metadata(dot, content)), ("data", data)])
}

fn metadata(dot: Dot, content: Content) -> Term {
    let given = |name, value: Option<Bytes>| value.map(|value| (name, Term::Binary(value)));
    let part = |part: Option<Bytes>| Term::Binary(part.unwrap_or_default());
    let links =
        content.links.into_iter().map(|link| Term::List(vec![part(link.bucket), part(link.key), part(link.tag)]));
    let pairs = |pairs: Vec<(Bytes, Bytes)>| {
        let pair = |(name, value)| Term::Tuple(vec![Term::Binary(name), Term::Binary(value)]);
        Term::Tuple(vec![Term::atom("struct"), Term::List(pairs.into_iter().map(pair).collect())])
    };
    let always = [
        ("X-Riak-VTag", Term::Binary(dot.vtag())),
        ("X-Riak-Last-Modified", Term::binary(http_date(content.modified).as_bytes())),
        ("X-Riak-Meta", pairs(content.user_metadata)),
        ("index", pairs(content.indexes)),
        ("Links", Term::List(links.collect())),
    ];
    let deleted = content.deleted.then(|| ("X-Riak-Deleted", Term::binary(b"true")));
    let optional = [
        given("content-type", content.content_type),
        given("charset", content.charset),
        given("content-encoding", content.content_encoding),
        deleted,
    ];
    structure(always.into_iter().chain(optional.into_iter().flatten()))
}

fn structure(members: impl IntoIterator<Item = (&'static str, Term)>) -> Term {
    let member = |(name, value): (&str, Term)| Term::Tuple(vec![Term::binary(name.as_bytes()), value]);
    Term::Tuple(vec![Term::atom("struct"), Term::List(members.into_iter().map(member).collect())])
}

/// Formats a time as in HTTP headers, such as `Thu, 01 Jan 1970 00:00:00 GMT`.
fn http_date(since_1970: Duration) -> String {
    // The form has four digits for the year.
    const LAST: Duration = Duration::from_secs(253_402_300_799);
    httpdate::fmt_http_date(UNIX_EPOCH + since_1970.min(LAST))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::content::Link;
    use crate::domain::dot::{ActorId, Time};
    use crate::domain::key::BucketName;

    #[test]
    fn an_object_has_riaks_form() {
        let bucket = BucketName::new(Some("t".into()), "b".into());
        let name = ObjectName { bucket, key: "k".into() };
        let dot = Dot { actor: ActorId(1), time: Time(2) };
        let content = Content {
            value: "v".into(),
            content_type: Some("text/plain".into()),
            links: vec![Link { bucket: Some("b".into()), key: Some("l".into()), tag: None }],
            user_metadata: vec![("a".into(), "1".into())],
            indexes: vec![("n_int".into(), "5".into())],
            modified: Duration::from_secs(1),
            ..Content::default()
        };
        let context = [dot].into_iter().collect();
        let view = ObjectView { siblings: vec![(dot, content)], typed: None, context };
        let text = json::render(&object(&name, view)).unwrap();
        let parsed: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(parsed["bucket_type"], "t");
        assert_eq!((&parsed["bucket"], &parsed["key"]), (&"b".into(), &"k".into()));
        assert!(!parsed["vclock"].as_str().unwrap().is_empty());
        let value = &parsed["values"][0];
        assert_eq!(value["data"], "v");
        let metadata = &value["metadata"];
        assert_eq!(metadata["content-type"], "text/plain");
        assert_eq!(metadata["X-Riak-Meta"], serde_json::json!({"a": "1"}));
        assert_eq!(metadata["index"], serde_json::json!({"n_int": "5"}));
        assert_eq!(metadata["Links"], serde_json::json!([["b", "l", ""]]));
        assert_eq!(metadata["X-Riak-Last-Modified"], "Thu, 01 Jan 1970 00:00:01 GMT");
        assert!(metadata.get("charset").is_none() && metadata.get("X-Riak-Deleted").is_none());
    }

    #[test]
    fn dates_are_those_of_the_calendar() {
        let date = |seconds| http_date(Duration::from_secs(seconds));
        assert_eq!(date(951_782_400), "Tue, 29 Feb 2000 00:00:00 GMT");
        assert_eq!(date(1_735_689_599), "Tue, 31 Dec 2024 23:59:59 GMT");
        assert_eq!(date(4_102_444_800), "Fri, 01 Jan 2100 00:00:00 GMT");
        assert_eq!(date(u64::MAX), "Fri, 31 Dec 9999 23:59:59 GMT");
    }
}
