//! Link walking: from an object to the targets of its links, step by step.

use std::collections::HashSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use hyper::{HeaderMap, Method, StatusCode};

use super::content::{self, Sibling};
use super::link;
use crate::api::http::request::decoded;
use crate::api::http::response::{self, MULTIPART, Response, set};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::{Found, http_date};
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::multipart::Multipart;
use crate::api::http::riak::negotiate::{Chosen, Offer};
use crate::api::http::riak::route::Form;
use crate::api::riak::ReplyValue;
use crate::domain::content::Link;
use crate::domain::context::ObjectIdentity;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::ReadOptions;

/// The greatest number of objects that one request may visit. An answer with more of them would be useless.
const OBJECTS_MAX: usize = 100_000;
/// The time after which the answer expires, according to its header.
const EXPIRES_AFTER: Duration = Duration::from_secs(600);

const USAGE: &str = "Invalid link walk query submitted. Valid link walk query format is: \
    /riak/some_bucket/some_key/<bucket>,<riaktag>,0|1/...";
const TYPED: &str = "Link-walking is not allowed on keys stored in bucket-types.";

/// One step: the links that it follows, and whether the answer has their targets.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Step {
    /// Only links into this bucket are followed.
    bucket: Option<Bytes>,
    /// Only links with this tag are followed.
    tag: Option<Bytes>,
    is_kept: bool,
}

pub(super) struct Walk {
    start: ObjectName,
    segments: Vec<String>,
    form: Form,
    steps: Vec<Step>,
    /// The links of the first object.
    links: Vec<Link>,
}

/// An object that the walk has reached.
struct Seen {
    siblings: Vec<Sibling>,
    vclock: Bytes,
}

impl Walk {
    pub(super) fn new(start: ObjectName, segments: Vec<String>, form: Form) -> Self {
        Self { start, segments, form, steps: Vec::new(), links: Vec::new() }
    }
}

/// Reads the steps in a path. `None` if one of them is invalid. Each step is split at its commas before it is decoded.
fn steps(segments: &[String]) -> Option<Vec<Step>> {
    let step = |(index, segment): (usize, &String)| {
        let parts: Vec<_> = segment.split(',').collect();
        let [bucket, tag, keep] = parts[..] else { return None };
        let wanted = |part: &str| (part != "_").then(|| decoded(part));
        let is_kept = match keep {
            "1" => true,
            "0" => false,
            _ => index + 1 == segments.len(),
        };
        // If there is only one step, the answer always has its targets.
        Some(Step { bucket: wanted(bucket), tag: wanted(tag), is_kept: is_kept || segments.len() == 1 })
    };
    segments.iter().enumerate().map(step).collect()
}

impl Step {
    fn follows(&self, link: &Link) -> bool {
        let fits = |wanted: &Option<Bytes>, found: &Option<Bytes>| {
            wanted.as_ref().is_none_or(|wanted| *wanted == found.as_deref().unwrap_or_default())
        };
        fits(&self.bucket, &link.bucket) && fits(&self.tag, &link.tag)
    }
}

async fn read(name: &ObjectName, ask: &mut Ask<'_>) -> Result<Option<Seen>, HttpRefusal> {
    let mut typed = ReplyValue::of_object(&ask.api.engine, name, &ask.api.service)?;
    let view = ask.api.engine.get(name, ReadOptions::default(), Some(&mut typed), ask.receipt).await?;
    let vclock = view.context.encode(ObjectIdentity::of(name));
    // A deleted object is shown until it is reaped.
    let siblings = content::siblings(view, typed);
    Ok((!siblings.is_empty()).then_some(Seen { siblings, vclock }))
}

impl Resource for Walk {
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD, Method::POST];

    async fn read(&mut self, _ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        self.steps = steps(&self.segments).ok_or(HttpRefusal::malformed(USAGE))?;
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        if !self.start.bucket.is_default_type() {
            return Err(HttpRefusal::Forbidden(TYPED));
        }
        let missing = HttpRefusal::Missing("The starting object of the link walk does not exist.\n".into());
        let start = read(&self.start, ask).await?.ok_or(missing)?;
        self.links = links(start.siblings);
        Ok(Some(Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::plain(MULTIPART)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        if ask.head.method == Method::POST {
            return Ok(response::empty(StatusCode::NO_CONTENT));
        }
        let Self { steps, form, mut links, .. } = self;
        let bytes_max = ask.api.service.reply_size_bytes_max;
        let mut kept = Multipart::new()?;
        let mut objects = 0;
        for step in steps {
            let mut found = Multipart::new()?;
            let mut seen = HashSet::new();
            let mut next = Vec::new();
            for link in links.into_iter().filter(|link| step.follows(link)) {
                let (Some(bucket), Some(key)) = (link.bucket, link.key) else { continue };
                let name = ObjectName { bucket: BucketName::new(None, bucket), key };
                if !seen.insert(name.clone()) {
                    continue;
                }
                objects += 1;
                let Some(object) = read(&name, ask).await? else { continue };
                if step.is_kept {
                    push(&mut found, &name, &object, form)?;
                }
                next.extend(self::links(object.siblings));
                if objects > OBJECTS_MAX
                    || next.len() > OBJECTS_MAX
                    || kept.size_bytes() + found.size_bytes() > bytes_max
                {
                    return Err(HttpRefusal::AnswerTooLarge);
                }
            }
            if step.is_kept {
                kept.push_parts(found);
            }
            links = next;
        }
        let content_type = kept.content_type();
        let mut response = response::with_body(StatusCode::OK, MULTIPART, kept.finish());
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        set(response.headers_mut(), "content-type", content_type);
        set(response.headers_mut(), "expires", http_date(now + EXPIRES_AFTER));
        Ok(response)
    }
}

fn links(siblings: Vec<Sibling>) -> Vec<Link> {
    siblings.into_iter().flat_map(|sibling| sibling.content.links).collect()
}

/// Adds an object as a part, with its first value and the URLs of the others.
fn push(parts: &mut Multipart, name: &ObjectName, object: &Seen, form: Form) -> Result<(), HttpRefusal> {
    let [first, others @ ..] = &object.siblings[..] else { return Ok(()) };
    let mut location = link::path(&name.bucket.bucket, &name.key, form);
    let tags: Vec<_> = others.iter().map(|sibling| String::from_utf8_lossy(&sibling.vtag)).collect();
    let mut headers = HeaderMap::new();
    set(&mut headers, "x-riak-vclock", BASE64.encode(&object.vclock));
    if !tags.is_empty() {
        location.push_str(&format!("?vtag={}", String::from_utf8_lossy(&first.vtag)));
    }
    set(&mut headers, "location", location);
    if !tags.is_empty() {
        set(&mut headers, "x-riak-sibling-vtags", tags.join(","));
    }
    headers.extend(first.describe(&name.bucket.bucket, form)?);
    set(&mut headers, "etag", first.vtag.clone());
    parts.push(&headers, &first.content);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(segments: &[&str]) -> Option<Vec<Step>> {
        steps(&segments.iter().map(|&segment| segment.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn the_last_step_is_kept_where_nothing_is_said() {
        let kept =
            |segments: &[&str]| -> Vec<bool> { parsed(segments).unwrap().iter().map(|step| step.is_kept).collect() };
        assert_eq!(kept(&["_,_,0"]), [true]);
        assert_eq!(kept(&["_,_,_", "_,_,x", "_,_,"]), [false, false, true]);
        assert_eq!(kept(&["_,_,1", "_,_,0"]), [true, false]);
    }

    #[test]
    fn only_what_is_written_so_has_a_meaning() {
        let step = parsed(&["%5F,a%2Cb,1"]).unwrap().remove(0);
        assert_eq!((step.bucket.unwrap(), step.tag.unwrap()), (Bytes::from("_"), Bytes::from("a,b")));
        let step = parsed(&["_,_,1"]).unwrap().remove(0);
        assert!(step.follows(&Link::default()));
        for segment in ["x", "_,_", "_,_,_,_", "_%2C_%2C1"] {
            assert_eq!(parsed(&[segment]), None, "{segment}");
        }
    }
}
