//! Properties of buckets and of bucket types.

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde_json::Value;

use crate::api::http::bom::without_bom;
use crate::api::http::error::within_settings_limit;
use crate::api::http::response::{self, JSON, Response};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::Found;
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::json::{self, NotText};
use crate::api::http::riak::negotiate::Chosen;
use crate::api::riak::{known_change, parse_props, property_json};
use crate::domain::key::{BucketName, DEFAULT_TYPE};
use crate::domain::props::BucketProps;
use crate::engine::EngineError;
use crate::support::erlang::Term;
use crate::support::erlang::print::binary;
use crate::support::sorting::DynSort;

/// The properties of a bucket. With the old form of the URL, they cannot be reset.
pub(super) struct Props<const CAN_RESET: bool> {
    bucket: BucketName,
    change: Vec<(String, Term)>,
}

impl<const CAN_RESET: bool> Props<CAN_RESET> {
    pub(super) fn new(bucket: BucketName) -> Self {
        Self { bucket, change: Vec::new() }
    }
}

impl<const CAN_RESET: bool> Resource for Props<CAN_RESET> {
    const METHODS: &'static [Method] = if CAN_RESET {
        &[Method::DELETE, Method::GET, Method::HEAD, Method::PUT]
    } else {
        &[Method::GET, Method::HEAD, Method::PUT]
    };
    const TAKES: Option<&'static str> = Some(JSON);

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        self.change = read_change(ask, "bucket").await?;
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        // For a change, a missing type gets another error later.
        if ask.head.method != Method::PUT {
            ask.props(&self.bucket)?;
        }
        Ok(Some(Found::default()))
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let buckets = ask.api.engine.buckets();
        if ask.head.is_read() {
            let props = of_bucket(&self.bucket, ask)?;
            return Ok(response::json(StatusCode::OK, format!("{{\"props\":{props}}}")));
        }
        if ask.head.method == Method::DELETE {
            buckets.reset_props(&self.bucket).await?;
            return Ok(response::empty(StatusCode::NO_CONTENT));
        }
        let Some(props) = buckets.props(&self.bucket) else {
            return Ok(response::json(StatusCode::BAD_REQUEST, r#""no_type""#));
        };
        let change = known_change(self.change, &props)?;
        buckets.set_props(self.bucket, change).await.map_err(|error| match error {
            EngineError::Props(error) => HttpRefusal::Props(error),
            other => other.into(),
        })?;
        Ok(response::empty(StatusCode::NO_CONTENT))
    }
}

/// The properties of a bucket type.
pub(super) struct TypeProps {
    bucket_type: Bytes,
    change: Vec<(String, Term)>,
}

impl TypeProps {
    pub(super) fn new(bucket_type: Bytes) -> Self {
        Self { bucket_type, change: Vec::new() }
    }
}

impl Resource for TypeProps {
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD, Method::PUT];
    const TAKES: Option<&'static str> = Some(JSON);

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        self.change = read_change(ask, "bucket type").await?;
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        if ask.api.engine.buckets().type_props(&self.bucket_type).is_none() {
            if ask.head.is_read() {
                return Err(HttpRefusal::Missing("There is no such bucket type.\n".into()));
            }
            // Riak checks here whether the type exists only if security is enabled.
            if !ask.let_in().await?.is_unlimited() {
                let name = binary(&self.bucket_type);
                return Err(HttpRefusal::Missing(format!("Cannot modify unknown bucket type: {name}").into()));
            }
        }
        Ok(Some(Found::default()))
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        let buckets = ask.api.engine.buckets();
        let props = buckets.type_props(&self.bucket_type);
        if ask.head.is_read() {
            let props = props.map(|props| text(&members(&props, &self.bucket_type, &ask.api.service.node_name)));
            return Ok(response::json(StatusCode::OK, format!("{{\"props\":{}}}", props.unwrap_or("{}".into()))));
        }
        let change = known_change(self.change, &props.unwrap_or_default())?;
        buckets.update_type(self.bucket_type, change).await?;
        Ok(response::empty(StatusCode::NO_CONTENT))
    }
}

/// The properties in a request that sets them.
async fn read_change(ask: &mut Ask<'_>, what: &str) -> Result<Vec<(String, Term)>, HttpRefusal> {
    if ask.head.method != Method::PUT {
        return Ok(Vec::new());
    }
    let body = within_settings_limit(without_bom(ask.body_to_check().await?)?)?;
    let text = String::from_utf8_lossy(&body);
    parse_props(&text).map_err(|_| {
        let form = "{\"props\":{...bucket properties...}}";
        HttpRefusal::malformed(format!("{what} PUT must be a JSON object of the form:\n{form}"))
    })
}

/// The properties of a bucket as a JSON object. Its name comes first, except in the default type if it has its own.
pub(super) fn of_bucket(bucket: &BucketName, ask: &Ask<'_>) -> Result<String, HttpRefusal> {
    let mut members = members(&*ask.props(bucket)?, &bucket.bucket_type, &ask.api.service.node_name);
    let has_own = ask.api.engine.buckets().has_own_props(bucket);
    if has_own {
        members.dyn_sort_by(|a, b| a.0.cmp(&b.0));
    }
    let is_sorted_in = bucket.is_default_type() && has_own;
    let place = if is_sorted_in { members.partition_point(|(name, _)| name.as_str() < "name") } else { 0 };
    members.insert(place, ("name".to_owned(), std::str::from_utf8(&bucket.bucket).map_err(NotText::from)?.into()));
    Ok(text(&members))
}

/// The properties in the order that Riak's checks leave behind (`riak-behaviour.md#bucket-properties`).
fn members(props: &BucketProps, bucket_type: &[u8], node_name: &[u8]) -> Vec<(String, Value)> {
    let mut members: Vec<_> = props.properties().iter().map(|it| (it.name().to_owned(), property_json(it))).collect();
    members.dyn_sort_by(|a, b| a.0.cmp(&b.0));
    if bucket_type != DEFAULT_TYPE {
        members.reverse();
        members.dyn_sort_by_key(|(name, _)| ["datatype", "consistent", "write_once"].contains(&name.as_str()));
        members.push(("active".to_owned(), true.into()));
        members.push(("claimant".to_owned(), String::from_utf8_lossy(node_name).into()));
    }
    members
}

fn text(members: &[(String, Value)]) -> String {
    String::from_utf8(json::object(members.iter().map(|(name, value)| (name.as_str(), value)))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_may_be_set_again() {
        let mut props = BucketProps::of_new_type(3);
        props.extensions.inert.insert("colour".into(), "\"red\"".into());
        let bucket = BucketName { bucket_type: "t".into(), bucket: "b".into() };
        let shown = text(&members(&props, &bucket.bucket_type, b"n"));
        let given = parse_props(&format!("{{\"props\":{shown}}}")).unwrap();
        let given = given.into_iter().filter(|(name, _)| name != "claimant").collect();
        assert_eq!(props.changed(known_change(given, &props).unwrap(), false).unwrap(), props);
    }

    #[test]
    fn a_name_that_nobody_knows_is_a_slip() {
        let given = vec![("alow_mult".to_owned(), Term::atom("true")), ("n_val".to_owned(), Term::Integer(2))];
        let refused = known_change(given, &BucketProps::default()).unwrap_err();
        assert_eq!(refused.to_string(), "[{alow_mult,unknown_property}]");
    }
}
