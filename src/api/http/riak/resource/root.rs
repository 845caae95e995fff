//! `/`, the list of all resources.

use hyper::StatusCode;

use crate::api::http::response::{self, HTML, JSON, Response, set};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::{Chosen, Encoding, Offer};

/// Riak's names for resources, and the beginnings of their URLs.
const RESOURCES: [(&str, &str); 13] = [
    ("riak_kv_wm_bucket_type", "/types"),
    ("riak_kv_wm_buckets", "/buckets"),
    ("riak_kv_wm_counter", "/buckets"),
    ("riak_kv_wm_crdt", "/types"),
    ("riak_kv_wm_index", "/buckets"),
    ("riak_kv_wm_keylist", "/buckets"),
    ("riak_kv_wm_link_walker", "/buckets"),
    ("riak_kv_wm_link_walker", "/riak"),
    ("riak_kv_wm_mapred", "/mapred"),
    ("riak_kv_wm_object", "/buckets"),
    ("riak_kv_wm_ping", "/ping"),
    ("riak_kv_wm_props", "/buckets"),
    ("riak_kv_wm_stats", "/stats"),
];

const SEARCH_RESOURCES: [(&str, &str); 4] = [
    ("yz_wm_extract", "/search"),
    ("yz_wm_index", "/search"),
    ("yz_wm_schema", "/search"),
    ("yz_wm_search", "/search"),
];

/// The list of resources.
pub(super) struct Root;

impl Resource for Root {
    const IS_OPEN: bool = true;

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer { types: vec![HTML.into(), JSON.into()], charset: None, encoding: Encoding::Plain }
    }

    async fn answer(self, ask: &mut Ask<'_>, chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let resources = RESOURCES.iter().chain(SEARCH_RESOURCES.iter().filter(|_| ask.api.search.is_some()));
        let each = |form: &dyn Fn(&str, &str) -> String, between: &str| {
            resources.clone().map(|(name, path)| form(name, path)).collect::<Vec<_>>().join(between)
        };
        let (media_type, body) = if chosen.media_type == JSON {
            (JSON, format!("{{{}}}", each(&|name, path| format!("\"{name}\":\"{path}\""), ",")))
        } else {
            let items = each(&|name, path| format!("<li><a href=\"{path}\">{name}</a></li>"), "");
            let link = |path| format!("<p><a href=\"{path}\">Open the Ombak console</a></p><p>Riak API resources:</p>");
            let console = ask.api.console_path.map(link).unwrap_or_default();
            (HTML, format!("<html><body>{console}<ul>{items}</ul></body></html>"))
        };
        let mut response = response::with_body(StatusCode::OK, media_type, bytes::Bytes::from(body));
        let links = each(&|name, path| format!("<{path}>; rel=\"{name}\""), ",");
        set(response.headers_mut(), "link", links);
        Ok(response)
    }
}
