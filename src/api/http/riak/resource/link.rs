//! The links of objects, in the format of the header `Link`.

use percent_encoding::{AsciiSet, percent_encode};

use crate::api::http::request::{decoded, form_encoded};
use crate::api::http::riak::route::Form;
use crate::domain::content::Link;

/// The most places in a piece of the header at which a link is tried. Each try may read the whole piece.
const STARTS_MAX: usize = 16;

/// The header `Link` for an object. The first link is that to its bucket.
pub(super) fn header(bucket: &[u8], links: &[Link], form: Form) -> String {
    let mut header = format!("<{}>; rel=\"up\"", bucket_path(bucket, form));
    for link in links {
        let [bucket, key, tag] = [&link.bucket, &link.key, &link.tag].map(|part| part.as_deref().unwrap_or_default());
        header.push_str(&format!(", <{}>; riaktag=\"{}\"", path(bucket, key, form), form_encoded(tag)));
    }
    header
}

/// The URL of the target of a link. Links have no bucket type, so the target has the default type.
pub(super) fn path(bucket: &[u8], key: &[u8], form: Form) -> String {
    let between = if form == Form::Old { "" } else { "/keys" };
    format!("{}{between}/{}", bucket_path(bucket, form), form_encoded(key))
}

fn bucket_path(bucket: &[u8], form: Form) -> String {
    let prefix = if form == Form::Old { "/riak" } else { "/buckets" };
    format!("{prefix}/{}", form_encoded(bucket))
}

/// The links in the header of an object in `bucket`. The link to the bucket itself is left out.
///
/// # Errors
/// When a part of the header is not a link. The error shows the correct format.
pub(super) fn parse(header: impl AsRef<[u8]>, bucket: &[u8], form: Form) -> Result<Vec<Link>, String> {
    // Names may have any bytes. They are decoded again later.
    let header = percent_encode(header.as_ref(), &AsciiSet::EMPTY).to_string();
    // Riak splits at every comma. If that cuts a link in two, the comma belongs to a name.
    links(header.split(','), bucket, form).or_else(|| links(split(&header), bucket, form)).ok_or_else(|| {
        let form = if form == Form::Old { "/riak/BUCKET/KEY" } else { "/buckets/BUCKET/keys/KEY" };
        format!("Invalid Link header. Links must be of the form\n<{form}>; riaktag=\"TAG\"\n")
    })
}

/// The first link in each piece. The text around it is ignored. `None` if a piece has no link.
fn links<'a>(pieces: impl Iterator<Item = &'a str>, bucket: &[u8], form: Form) -> Option<Vec<Link>> {
    let mut links = Vec::new();
    for piece in pieces.filter(|piece| !piece.trim().is_empty()) {
        let mut starts = piece.match_indices("</").take(STARTS_MAX);
        links.extend(starts.find_map(|(start, _)| link(&piece[start..], bucket, form))?);
    }
    Some(links)
}

/// Splits the header at commas, except inside quotes and URLs.
fn split(header: &str) -> impl Iterator<Item = &str> {
    let (mut in_quotes, mut in_url) = (false, false);
    header.split(move |letter| {
        match letter {
            '"' if !in_url => in_quotes = !in_quotes,
            '<' if !in_quotes => in_url = true,
            '>' if !in_quotes => in_url = false,
            _ => {}
        }
        letter == ',' && !in_quotes && !in_url
    })
}

/// The link at the start of the text, or `Some(None)` for the link to the bucket. `None` if it is neither.
fn link(text: &str, own_bucket: &[u8], form: Form) -> Option<Option<Link>> {
    let (url, parameter) = text.strip_prefix('<')?.split_once('>')?;
    let (name, value) = parameter.strip_prefix(';')?.trim_start().split_once('=')?;
    let value = value.strip_prefix('"')?.split_once('"').map(|(value, _)| value).filter(|value| !value.is_empty())?;
    let segments: Vec<_> = url.strip_prefix('/')?.split('/').collect();
    let (bucket, key) = match (form, &segments[..]) {
        (Form::Old, ["riak", bucket]) | (Form::New | Form::Typed, ["buckets", bucket]) => (bucket, None),
        (Form::Old, ["riak", bucket, key]) | (Form::New | Form::Typed, ["buckets", bucket, "keys", key]) => {
            (bucket, Some(key).filter(|key| !key.is_empty()))
        }
        _ => return None,
    };
    let bucket = decoded(bucket);
    match (key, name) {
        (Some(key), "riaktag") if !bucket.is_empty() => {
            Some(Some(Link { bucket: Some(bucket), key: Some(decoded(key)), tag: Some(decoded(value)) }))
        }
        (None, "rel") if value == "up" && bucket == own_bucket => Some(None),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_link(bucket: &'static str, key: &'static str, tag: &'static str) -> Link {
        Link { bucket: Some(bucket.into()), key: Some(key.into()), tag: Some(tag.into()) }
    }

    #[test]
    fn links_come_back_in_the_form_of_the_url() {
        let links = [new_link("b c", "k/1", "t"), new_link("b", "k,2", "u")];
        for (form, expected) in [
            (Form::Old, r#"</riak/own>; rel="up", </riak/b+c/k%2F1>; riaktag="t", </riak/b/k%2C2>; riaktag="u""#),
            (
                Form::Typed,
                r#"</buckets/own>; rel="up", </buckets/b+c/keys/k%2F1>; riaktag="t", </buckets/b/keys/k%2C2>; riaktag="u""#,
            ),
        ] {
            let written = header(b"own", &links, form);
            assert_eq!(written, expected);
            assert_eq!(parse(&written, b"own", form).unwrap(), links);
        }
    }

    #[test]
    fn what_is_no_link_is_refused() {
        let spaced = "</buckets/b/keys/k,1>;riaktag=\"t,u\" ,";
        assert_eq!(parse(spaced, b"own", Form::New).unwrap(), [new_link("b", "k,1", "t,u")]);
        assert_eq!(parse("", b"own", Form::New).unwrap(), []);
        for text in [
            "nonsense",
            "</buckets/other>; rel=\"up\"",
            "</buckets/own>; rel=\"down\"",
            "</riak/b/k>; riaktag=\"t\"",
            "</buckets/b/keys/k>",
            "</buckets/b/keys/k>; riaktag=t",
            "</buckets/b/keys/k>; riaktag=\"\"",
            "</buckets/b/keys/>; riaktag=\"t\"",
            "</types/t/buckets/b/keys/k>; riaktag=\"t\"",
        ] {
            assert!(parse(text, b"own", Form::New).unwrap_err().contains("/buckets/BUCKET/keys/KEY"), "{text}");
        }
    }
}
