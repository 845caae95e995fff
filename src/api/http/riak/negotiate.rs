//! Chooses the form of an answer from the client's `Accept` headers, by the rules of webmachine.

use std::cmp::Ordering;

use super::error::HttpRefusal;
use crate::api::http::request::Head;
use crate::support::sorting::DynSort;

/// The possible forms of an answer.
#[derive(Clone, Debug)]
pub(super) struct Offer {
    /// The media types. The first one is the default. Without any, all clients get the same form.
    pub(super) types: Vec<String>,
    /// The character set, if it has one.
    pub(super) charset: Option<String>,
    pub(super) encoding: Encoding,
}

/// The possible encodings of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// The answer is never encoded.
    Plain,
    /// The answer may be compressed with gzip.
    Gzip,
    /// The value was stored with this encoding, and keeps it.
    Stored(String),
}

/// The form of the answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Chosen {
    pub(super) media_type: String,
    pub(super) gzip: bool,
}

impl Offer {
    /// An answer with one media type, which may be compressed.
    pub(super) fn of(media_type: &str) -> Self {
        Self { types: vec![media_type.to_owned()], charset: None, encoding: Encoding::Gzip }
    }

    /// An answer with one media type, which is never compressed.
    pub(super) fn plain(media_type: &str) -> Self {
        Self { encoding: Encoding::Plain, ..Self::of(media_type) }
    }

    /// An answer in one form for all clients, whatever they accept. It may be compressed.
    pub(super) fn to_all() -> Self {
        Self { types: Vec::new(), charset: None, encoding: Encoding::Gzip }
    }

    /// Chooses the form that the client prefers.
    ///
    /// # Errors
    /// [`HttpRefusal::NotAcceptable`] when the client accepts none of them.
    pub(super) fn choose(&self, head: &Head) -> Result<Chosen, HttpRefusal> {
        let types: Vec<&str> = self.types.iter().map(String::as_str).collect();
        let media_type = match (types.first(), head.text("accept")) {
            (None, _) => "",
            (Some(_), Some(accepted)) => media_type(&types, &accepted).ok_or(HttpRefusal::NotAcceptable)?,
            (Some(usual), None) => usual,
        };
        if let (Some(charset), Some(accepted)) = (&self.charset, head.text("accept-charset")) {
            one_of(&[charset], "iso-8859-1", &accepted).ok_or(HttpRefusal::NotAcceptable)?;
        }
        let encodings: &[&str] = match &self.encoding {
            Encoding::Plain => return Ok(Chosen { media_type: media_type.into(), gzip: false }),
            Encoding::Gzip => &["identity", "gzip"],
            Encoding::Stored(encoding) => &[encoding],
        };
        let encoding = match head.text("accept-encoding") {
            Some(accepted) => one_of(encodings, "identity", &accepted).ok_or(HttpRefusal::NotAcceptable)?,
            None => encodings[0],
        };
        let gzip = self.encoding == Encoding::Gzip && encoding == "gzip";
        Ok(Chosen { media_type: media_type.into(), gzip })
    }
}

/// An entry of an `Accept` header.
struct Accepted<'a> {
    name: &'a str,
    /// All parameters except the quality.
    parameters: Vec<&'a str>,
    /// From 0 to 1, so never NaN. An invalid quality counts as 1.
    quality: f32,
}

fn accepted(header: &str) -> impl Iterator<Item = Accepted<'_>> {
    header.split(',').map(|part| {
        let mut parts = part.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let (quality, parameters): (Vec<_>, Vec<_>) = parts.partition(|parameter| parameter.starts_with("q="));
        let quality = quality.first().and_then(|quality| quality[2..].parse::<f32>().ok());
        let quality = quality.filter(|quality| (0.0..=1.0).contains(quality)).unwrap_or(1.0);
        Accepted { name, parameters, quality }
    })
}

/// The media type that fits best. If several entries are equally good, the last one counts. A quality of 0 does not
/// exclude a type.
pub(super) fn media_type<'a>(types: &[&'a str], header: &str) -> Option<&'a str> {
    let mut wishes: Vec<_> = accepted(header).collect();
    wishes.dyn_sort_by(|a, b| a.quality.partial_cmp(&b.quality).unwrap_or(Ordering::Equal));
    let fits = |wish: &Accepted<'_>, offered: &str| {
        let is_type = match wish.name.split_once('/') {
            _ if wish.name == "*" || wish.name == "*/*" => true,
            Some((kind, "*")) => offered.split_once('/').is_some_and(|(offered, _)| offered == kind),
            _ => wish.name == offered,
        };
        is_type && wish.parameters.is_empty()
    };
    wishes.iter().rev().find_map(|wish| types.iter().copied().find(|offered| fits(wish, offered)))
}

/// The best character set or encoding. The usual one is accepted unless the client refuses it.
fn one_of<'a>(offered: &[&'a str], usual: &str, header: &str) -> Option<&'a str> {
    let header = header.to_ascii_lowercase();
    let mut wishes: Vec<_> = accepted(&header).collect();
    wishes.dyn_sort_by(|a, b| (b.quality, b.name).partial_cmp(&(a.quality, a.name)).unwrap_or(Ordering::Equal));
    let quality = |name: &str| wishes.iter().find(|wish| wish.name == name).map(|wish| wish.quality);
    let takes_any = quality("*").is_some_and(|quality| quality > 0.0);
    let takes_usual = match quality(usual) {
        Some(quality) => quality > 0.0,
        None => quality("*") != Some(0.0),
    };
    let is_refused = |name: &str| quality(&name.to_ascii_lowercase()) == Some(0.0);
    let wished = wishes
        .iter()
        .filter(|wish| wish.quality > 0.0)
        .find_map(|wish| offered.iter().copied().find(|offered| offered.eq_ignore_ascii_case(wish.name)));
    let left = || offered.iter().copied().filter(|offered| !is_refused(offered));
    let any = || if takes_any { left().next() } else { None };
    let default = || left().find(|offered| takes_usual && offered.eq_ignore_ascii_case(usual));
    wished.or_else(any).or_else(default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn media_types_are_chosen_as_webmachine_does() {
        let both = ["text/plain", "multipart/mixed"];
        for (header, expected) in [
            ("*/*", Some("text/plain")),
            ("*", Some("text/plain")),
            ("text/*", Some("text/plain")),
            ("text/plain;q=0", Some("text/plain")),
            ("multipart/mixed, text/plain;q=0.5", Some("multipart/mixed")),
            ("multipart/mixed, text/plain", Some("text/plain")),
            ("multipart/mixed;q=1, text/plain;q=0.5", Some("multipart/mixed")),
            ("text/plain;level=1", None),
            ("application/json", None),
            ("garbage", None),
            ("", None),
        ] {
            assert_eq!(media_type(&both, header), expected, "{header}");
        }
        assert_eq!(
            media_type(&["multipart/mixed", "text/plain"], "multipart/mixed, */*;q=0.1"),
            Some("multipart/mixed")
        );
    }

    #[test]
    fn encodings_are_chosen_as_webmachine_does() {
        for (header, generated, stored) in [
            ("identity", Some("identity"), None),
            ("br", Some("identity"), None),
            ("br, identity;q=0", None, None),
            ("*;q=0", None, None),
            ("gzip", Some("gzip"), None),
            ("gzip;q=0.5, identity", Some("identity"), None),
            ("gzip, deflate", Some("gzip"), None),
            ("x-mine", Some("identity"), Some("x-mine")),
            ("x-mine;q=0", Some("identity"), None),
            ("*", Some("identity"), Some("x-mine")),
            ("", Some("identity"), None),
        ] {
            assert_eq!(one_of(&["identity", "gzip"], "identity", header), generated, "{header}");
            assert_eq!(one_of(&["x-mine"], "identity", header), stored, "{header}");
        }
    }
}
