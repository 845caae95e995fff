//! Objects: `/buckets/BUCKET/keys/KEY` and its other forms.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use hyper::{Method, StatusCode};

use super::content::{self, Sibling};
use super::link;
use crate::api::http::guarantees::{IDEMPOTENCY_KEY, conditions};
use crate::api::http::request::{Head, encoded};
use crate::api::http::response::{self, MULTIPART, Response, TEXT, set};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::{self, Found};
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::{HttpRefusal, index_entries};
use crate::api::http::riak::multipart::Multipart;
use crate::api::http::riak::negotiate::{Chosen, Encoding, Offer, media_type};
use crate::api::http::riak::parameter::{Reader, Replicas, timeout};
use crate::api::http::riak::route::Form;
use crate::api::http::riak::spelling::MetadataNames;
use crate::api::riak::ReplyValue;
use crate::domain::content::{Content, Link};
use crate::domain::context::ObjectIdentity;
use crate::domain::index;
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::metadata::{MetadataLimits, MetadataSize};
use crate::domain::object::PutCondition;
use crate::domain::precondition::{Preconditions, Tags};
use crate::engine::{DeleteRequest, Guarantees, ObjectView, PutRequest, name_to_write};

/// An object. Without a key, this is a new object, which gets a generated key.
pub(super) struct Object {
    bucket: BucketName,
    key: Option<Bytes>,
    form: Form,
    replicas: Replicas,
    /// The new content for a write.
    written: Content,
    indexes: Vec<(Bytes, Option<Bytes>)>,
    /// The current values, if they were read.
    seen: Option<Seen>,
    /// The vclock of a deleted object.
    deleted: Option<Bytes>,
}

/// The values of an object, and its vclock.
struct Seen {
    siblings: Vec<Sibling>,
    vclock: Bytes,
    version: Found,
}

impl Object {
    pub(super) fn new(bucket: BucketName, key: Option<Bytes>, form: Form) -> Self {
        Self {
            bucket,
            key,
            form,
            replicas: Replicas::default(),
            written: Content::default(),
            indexes: Vec::new(),
            seen: None,
            deleted: None,
        }
    }

    /// Reads the new content from the headers.
    fn read_content(&mut self, head: &Head, limits: MetadataLimits) -> Result<(), HttpRefusal> {
        let Some(media_type) = head.text("content-type").filter(|media_type| !media_type.is_empty()) else {
            return Err(HttpRefusal::malformed("Missing Content-Type request header\n"));
        };
        let mut parts = media_type.split(';').map(str::trim);
        let owned = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let media_type = owned(parts.next().unwrap_or_default());
        let charset = parts.find_map(|parameter| parameter.strip_prefix("charset="));
        let links: Vec<Link> = match head.header("link") {
            Some(header) => link::parse(&header, &self.bucket.bucket, self.form).map_err(HttpRefusal::malformed)?,
            None => Vec::new(),
        };
        self.indexes = content::index_entries(head);
        if !self.indexes.is_empty() {
            // The work to normalize the entries grows with the size that this limits.
            let name = self.name(&self.key.clone().unwrap_or_default());
            limits.check(MetadataSize::of(&name, &Content::default(), &self.indexes)).map_err(HttpRefusal::Metadata)?;
        }
        if let Err(error) = index::normalize(self.indexes.clone()) {
            return Err(HttpRefusal::malformed(index_entries(&error.0)));
        }
        self.written = Content {
            content_type: Some(media_type),
            charset: charset.map(|charset| owned(charset.trim_matches('"'))),
            content_encoding: head.header("content-encoding").map(|encoding| encoding.into_owned().into()),
            links,
            user_metadata: content::metadata(head),
            ..Content::default()
        };
        Ok(())
    }

    fn guarantees(&self, head: &Head) -> Result<Guarantees, HttpRefusal> {
        let (preconditions, if_context) = (conditions(head), vclock(head, "X-Riak-If-Not-Modified")?);
        Ok(Guarantees { preconditions, if_context, ..condition::of_write(head, self.replicas, self.key.is_some())? })
    }

    fn name(&self, key: &Bytes) -> ObjectName {
        ObjectName { bucket: self.bucket.clone(), key: key.clone() }
    }

    /// Reads the object. `None` if it does not exist.
    async fn look(&mut self, key: &Bytes, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        let name = self.name(key);
        let read = self.replicas.of_read(ask.props(&self.bucket)?.n_val);
        let mut typed = ReplyValue::of_object(&ask.api.engine, &name, &ask.api.service)?;
        // Writes and deletes need the tag and the time, but no value.
        let view = match ask.head.is_read() {
            true => ask.api.engine.get(&name, read, Some(&mut typed), ask.receipt).await,
            false => ask.api.engine.get_versions(&name, read, ask.receipt).await,
        };
        let mut view = view.map_err(|error| HttpRefusal::of_object(error, None))?;
        if view.is_deleted() {
            self.deleted = view.tombstone_context(&name);
            return if ask.head.is_read() { Err(HttpRefusal::NotFound(self.deleted.take())) } else { Ok(None) };
        }
        if let Some(vtag) = ask.head.parameter("vtag").filter(|_| ask.head.is_read()) {
            view.siblings.retain(|(dot, _)| dot.vtag() == vtag);
            view.typed = view.typed.filter(|typed| typed.dot.vtag() == vtag);
            if view.siblings.is_empty() && view.typed.is_none() {
                return Err(HttpRefusal::Missing("The object has no such vtag.\n".into()));
            }
        }
        Ok(Some(self.seen.insert(Seen::new(&name, view, typed)).version.clone()))
    }

    async fn delete(self, ask: &mut Ask<'_>, chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let Some(key) = self.key.as_ref().filter(|_| self.seen.is_some() || self.may_be_retry(ask.head)) else {
            return Err(HttpRefusal::NotFound(self.deleted));
        };
        let Replicas { read, write, rw, .. } = self.replicas;
        let delete = DeleteRequest { context: vclock(ask.head, "X-Riak-Vclock")?, rw, read, write };
        let guarantees = self.guarantees(ask.head)?;
        let deleted = ask.api.engine.delete(&self.name(key), delete, &guarantees, ask.receipt).await;
        deleted
            .map_err(|error| HttpRefusal::of_object(error, Some(&chosen.media_type.clone().into())))?
            .into_result()?;
        Ok(response::empty(StatusCode::NO_CONTENT))
    }

    async fn put(self, ask: &mut Ask<'_>) -> Result<Response, HttpRefusal> {
        let media_type = self.written.content_type.clone().unwrap_or_default();
        check_media_type(&media_type)?;
        let name = name_to_write(self.bucket.clone(), self.key.clone())?;
        let returns_body = ask.head.says("returnbody", "true");
        let guarantees = self.guarantees(ask.head)?;
        let put = PutRequest {
            content: Content { value: ask.body().await?, ..self.written },
            indexes: self.indexes,
            context: vclock(ask.head, "X-Riak-Vclock")?,
            condition: PutCondition { if_none_match: is_only_new(&guarantees.preconditions), if_not_modified: false },
            options: self.replicas.write,
            return_view: returns_body,
        };
        let mut typed =
            returns_body.then(|| ReplyValue::of_object(&ask.api.engine, &name, &ask.api.service)).transpose()?;
        let sink = typed.as_mut().map(|typed| typed as _);
        let view = ask.api.engine.put(&name, put, &guarantees, sink, ask.receipt).await;
        let view = view.map_err(|error| HttpRefusal::of_object(error, Some(&media_type)))?.into_result()?;

        let mut response = match view.zip(typed) {
            Some((view, typed)) => shown(view, typed, &name, self.form, ask.head)?,
            None => response::empty(StatusCode::NO_CONTENT),
        };
        if self.key.is_none() {
            if response.status() != StatusCode::MULTIPLE_CHOICES {
                *response.status_mut() = StatusCode::CREATED;
            }
            let headers = response.headers_mut();
            set(headers, "location", location(&name, self.form));
            if !headers.contains_key("content-type") {
                set(headers, "content-type", media_type);
            }
        }
        Ok(response)
    }
}

/// The answer with the object after a write.
fn shown(
    view: ObjectView,
    typed: ReplyValue,
    name: &ObjectName,
    form: Form,
    head: &Head,
) -> Result<Response, HttpRefusal> {
    let seen = Seen::new(name, view, typed);
    // Without the header `Accept`, the answer is text. With `*/*`, it has all values.
    let preferred = head.text("accept").and_then(|accepted| media_type(&[MULTIPART, TEXT], &accepted));
    let mut response = seen.response(&name.bucket.bucket, form, preferred.unwrap_or(TEXT))?;
    response.headers_mut().remove("content-encoding");
    Ok(response)
}

impl Seen {
    fn new(name: &ObjectName, view: ObjectView, typed: ReplyValue) -> Self {
        let (vclock, version) = (view.context.encode(ObjectIdentity::of(name)), view.version(name));
        Self { siblings: content::siblings(view, typed), vclock, version }
    }

    /// The answer with the object's values and headers. Several values are listed as text, or sent as parts.
    fn response(self, bucket: &[u8], form: Form, media_type: &str) -> Result<Response, HttpRefusal> {
        let mut siblings = self.siblings;
        let mut response = if siblings.len() == 1 {
            let sibling = siblings.remove(0);
            let headers = sibling.describe(bucket, form)?;
            let names = MetadataNames::of(&sibling.content);
            let mut response = Response::new(sibling.content.value.into());
            *response.headers_mut() = headers;
            if let Some(names) = names {
                response.extensions_mut().insert(names);
            }
            response
        } else if media_type == MULTIPART {
            let mut parts = Multipart::new()?;
            for sibling in &siblings {
                let mut headers = sibling.describe(bucket, form)?;
                set(&mut headers, "etag", sibling.vtag.clone());
                parts.push(&headers, &sibling.content);
            }
            let content_type = parts.content_type();
            let mut response = response::with_body(StatusCode::MULTIPLE_CHOICES, MULTIPART, parts.finish());
            set(response.headers_mut(), "content-type", content_type);
            response
        } else {
            let mut text = b"Siblings:\n".to_vec();
            for sibling in &siblings {
                text.extend_from_slice(&sibling.vtag);
                text.push(b'\n');
            }
            response::text(StatusCode::MULTIPLE_CHOICES, text)
        };
        let headers = response.headers_mut();
        response::set_tag(headers, &self.version.tag.unwrap_or_default());
        set(headers, "last-modified", condition::http_date(self.version.modified.unwrap_or_default()));
        set(headers, "x-riak-vclock", BASE64.encode(self.vclock));
        Ok(response)
    }
}

impl Resource for Object {
    const METHODS: &'static [Method] = &[Method::DELETE, Method::GET, Method::HEAD, Method::POST, Method::PUT];

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        let head = ask.head;
        let is_write = head.method == Method::PUT || head.method == Method::POST;
        let timeout = timeout(head, "\n")?;
        let mut reader = Reader::new(head);
        let mut replicas = reader.replicas();
        // This has no effect. The write is an ordinary put.
        reader.boolean("asis");
        replicas.sync_on_write = reader.sync_on_write();
        reader.finish()?;
        (replicas.read.timeout, replicas.write.timeout) = (timeout, timeout);
        self.replicas = replicas;
        if is_write { self.read_content(head, ask.api.engine.metadata_limits()) } else { Ok(()) }
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        if ask.api.engine.buckets().props(&self.bucket).is_none() {
            let name = String::from_utf8_lossy(&self.bucket.bucket_type);
            return Err(HttpRefusal::Missing(format!("Unknown bucket type: {name}").into()));
        }
        let Some(key) = self.key.clone() else { return Ok(None) };
        let is_write = ask.head.method == Method::PUT || ask.head.method == Method::POST;
        // The engine decides the conditions of a put. This read only refuses it early, in Riak's order of errors.
        let conditions = is_write.then(|| conditions(ask.head));
        if conditions.is_some_and(|conditions| conditions.is_empty() || is_only_new(&conditions)) {
            return Ok(None);
        }
        self.look(&key, ask).await
    }

    fn may_be_retry(&self, head: &Head) -> bool {
        !head.is_read() && head.headers.contains_key(IDEMPOTENCY_KEY)
    }

    fn offer(&self, ask: &Ask<'_>) -> Offer {
        let is_write = ask.head.method == Method::PUT || ask.head.method == Method::POST;
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        match self.seen.as_ref().map(|seen| &seen.siblings[..]) {
            _ if is_write => Offer::of(&self.written.content_type.as_ref().map(text).unwrap_or_default()),
            Some([one]) => Offer {
                types: vec![one.media_type()],
                charset: one.content.charset.as_ref().map(text),
                encoding: one
                    .content
                    .content_encoding
                    .as_ref()
                    .map_or(Encoding::Gzip, |one| Encoding::Stored(text(one))),
            },
            Some(_) => Offer { types: vec![TEXT.into(), MULTIPART.into()], charset: None, encoding: Encoding::Gzip },
            // There is nothing to delete, whatever the client accepts.
            None => Offer { encoding: Encoding::Plain, ..Offer::to_all() },
        }
    }

    async fn answer(self, ask: &mut Ask<'_>, chosen: &Chosen) -> Result<Response, HttpRefusal> {
        if ask.head.method == Method::DELETE {
            return self.delete(ask, chosen).await;
        }
        if !ask.head.is_read() {
            return self.put(ask).await;
        }
        let Some(seen) = self.seen else { return Err(HttpRefusal::NotFound(self.deleted)) };
        let response = seen.response(&self.bucket.bucket, self.form, &chosen.media_type)?;
        Ok(if chosen.gzip { response } else { part(response, ask.head) })
    }
}

/// Whether the only condition is that the object is new.
fn is_only_new(conditions: &Preconditions) -> bool {
    *conditions == Preconditions { if_none_match: Some(Tags::Any), ..Preconditions::default() }
}

/// The causal context in a header.
fn vclock(head: &Head, name: &str) -> Result<Option<Bytes>, HttpRefusal> {
    let Some(vclock) = head.header(name) else { return Ok(None) };
    let decoded = BASE64.decode(&vclock[..]).ok().filter(|vclock| !vclock.is_empty());
    decoded
        .map(|vclock| Some(vclock.into()))
        .ok_or_else(|| HttpRefusal::malformed(format!("{name} is not a valid vclock.\n")))
}

/// Checks a media type. Riak only allows lower case.
fn check_media_type(media_type: &[u8]) -> Result<(), HttpRefusal> {
    let parts: Vec<_> = media_type.split(|byte| *byte == b'/').collect();
    let text = String::from_utf8_lossy(media_type);
    if parts.len() != 2 || parts.iter().any(|part| part.is_empty()) {
        let text = format!("\"{text}\" is not a valid media type for the Content-type header.\n");
        return Err(HttpRefusal::ContentType(text.into()));
    }
    if media_type.iter().any(u8::is_ascii_uppercase) {
        return Err(HttpRefusal::ContentType("The Content-Type must be lowercase.\n".into()));
    }
    Ok(())
}

/// The URL of an object with a generated key.
pub(super) fn location(name: &ObjectName, form: Form) -> String {
    let [bucket_type, bucket, key] =
        [&name.bucket.bucket_type, &name.bucket.bucket, &name.key].map(|part| encoded(part));
    match form {
        Form::Old => format!("/riak/{bucket}/{key}"),
        Form::New => format!("/buckets/{bucket}/keys/{key}"),
        Form::Typed => format!("/types/{bucket_type}/buckets/{bucket}/keys/{key}"),
    }
}

/// The part of the value that the request asks for. Without a valid range, it is the whole value.
fn part(response: Response, head: &Head) -> Response {
    let size = response.body().held_bytes();
    let range =
        head.text("range").filter(|_| response.status() == StatusCode::OK).and_then(|range| bounds(&range, size));
    let Some((first, last)) = range else { return response };
    let (mut parts, body) = response.into_parts();
    parts.status = StatusCode::PARTIAL_CONTENT;
    set(&mut parts.headers, "content-range", format!("bytes {first}-{last}/{size}"));
    Response::from_parts(parts, body.slice(first..last + 1))
}

/// The first and the last byte of a range. `None` if the range is invalid or empty.
fn bounds(range: &str, size: usize) -> Option<(usize, usize)> {
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    let (first, last) = match (first, last) {
        ("", length) => (size.saturating_sub(length.parse().ok()?), size.checked_sub(1)?),
        (first, "") => (first.parse().ok()?, size.checked_sub(1)?),
        (first, last) => (first.parse().ok()?, last.parse::<usize>().ok()?.min(size.checked_sub(1)?)),
    };
    (first <= last).then_some((first, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_within_the_value() {
        for (range, expected) in [
            ("bytes=2-4", Some((2, 4))),
            ("bytes=8-99", Some((8, 9))),
            ("bytes=7-", Some((7, 9))),
            ("bytes=-3", Some((7, 9))),
            ("bytes=-30", Some((0, 9))),
            ("bytes=50-", None),
            ("bytes=4-2", None),
            ("bytes=-0", None),
            ("bytes=1-2,4-5", None),
            ("garbage", None),
        ] {
            assert_eq!(bounds(range, 10), expected, "{range}");
        }
        assert_eq!(bounds("bytes=0-", 0), None);
    }

    #[test]
    fn a_generated_key_is_found_where_the_answer_says() {
        let bucket = BucketName { bucket_type: "t".into(), bucket: "b c\r\n".into() };
        let name = ObjectName { bucket, key: "k".into() };
        assert_eq!(location(&name, Form::Old), "/riak/b%20c%0D%0A/k");
        assert_eq!(location(&name, Form::New), "/buckets/b%20c%0D%0A/keys/k");
        assert_eq!(location(&name, Form::Typed), "/types/t/buckets/b%20c%0D%0A/keys/k");
    }
}
