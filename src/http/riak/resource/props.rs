//! Properties of buckets and of bucket types.

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde_json::Value;

use crate::domain::key::{BucketName, DEFAULT_TYPE};
use crate::domain::props::BucketProps;
use crate::engine::EngineError;
use crate::erlang::Term;
use crate::erlang::print::binary;
use crate::http::bom::without_bom;
use crate::http::error::HttpError;
use crate::http::response::{self, JSON, Response};
use crate::http::riak::ask::Ask;
use crate::http::riak::condition::Found;
use crate::http::riak::decide::Resource;
use crate::http::riak::error::Refusal;
use crate::http::riak::json::push_member;
use crate::http::riak::negotiate::Chosen;
use crate::riak::{known_change, parse_props, property_json};

/// The largest text with properties, in bytes.
const BODY_BYTES_MAX: usize = 2 * 1024 * 1024;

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

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), Refusal> {
        self.change = read_change(ask, "bucket").await?;
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, Refusal> {
        // For a change, a missing type gets another error later.
        if ask.head.method != Method::PUT {
            ask.props(&self.bucket)?;
        }
        Ok(Some(Found::default()))
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        let buckets = ask.api.engine.buckets();
        if ask.head.is_read() {
            let props = of_bucket(&self.bucket, &*ask.props(&self.bucket)?, &ask.api.service.node_name);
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
            EngineError::Props(error) => Refusal::Props(error),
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

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), Refusal> {
        self.change = read_change(ask, "bucket type").await?;
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, Refusal> {
        if ask.api.engine.buckets().type_props(&self.bucket_type).is_none() {
            if ask.head.is_read() {
                return Err(Refusal::Missing("There is no such bucket type.\n".into()));
            }
            // Riak checks here whether the type exists only if security is enabled.
            if !ask.let_in().await?.is_unlimited() {
                let name = binary(&self.bucket_type);
                return Err(Refusal::Missing(format!("Cannot modify unknown bucket type: {name}").into()));
            }
        }
        Ok(Some(Found::default()))
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        let buckets = ask.api.engine.buckets();
        let props = buckets.type_props(&self.bucket_type);
        if ask.head.is_read() {
            let props = props.map(|props| shown(&props, &self.bucket_type, &ask.api.service.node_name, None));
            return Ok(response::json(StatusCode::OK, format!("{{\"props\":{}}}", props.unwrap_or("{}".into()))));
        }
        let change = known_change(self.change, &props.unwrap_or_default())?;
        buckets.update_type(self.bucket_type, change).await?;
        Ok(response::empty(StatusCode::NO_CONTENT))
    }
}

/// The properties in a request that sets them.
async fn read_change(ask: &mut Ask<'_>, what: &str) -> Result<Vec<(String, Term)>, Refusal> {
    if ask.head.method != Method::PUT {
        return Ok(Vec::new());
    }
    let body = without_bom(ask.body_to_check().await?)?;
    if body.len() > BODY_BYTES_MAX {
        return Err(HttpError::BodyTooLarge { bytes_max: BODY_BYTES_MAX }.into());
    }
    let text = String::from_utf8_lossy(&body);
    parse_props(&text).map_err(|_| {
        let form = "{\"props\":{...bucket properties...}}";
        Refusal::malformed(format!("{what} PUT must be a JSON object of the form:\n{form}"))
    })
}

/// The properties of a bucket as a JSON object.
pub(super) fn of_bucket(bucket: &BucketName, props: &BucketProps, node_name: &[u8]) -> String {
    shown(props, &bucket.bucket_type, node_name, Some(&bucket.bucket))
}

fn shown(props: &BucketProps, bucket_type: &[u8], node_name: &[u8], bucket: Option<&[u8]>) -> String {
    let text = |bytes: &[u8]| Value::from(String::from_utf8_lossy(bytes));
    let mut out = vec![b'{'];
    if let Some(bucket) = bucket {
        push_member(&mut out, "name", &text(bucket));
    }
    for property in props.properties() {
        push_member(&mut out, property.name(), &property_json(&property));
    }
    // Riak shows neither of these for the default type.
    if bucket_type != DEFAULT_TYPE {
        push_member(&mut out, "active", &true.into());
        push_member(&mut out, "claimant", &text(node_name));
    }
    out.push(b'}');
    String::from_utf8(out).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_may_be_set_again() {
        let props = BucketProps { others: [("colour".into(), "\"red\"".into())].into(), ..BucketProps::of_new_type(3) };
        let bucket = BucketName { bucket_type: "t".into(), bucket: "b".into() };
        let shown = of_bucket(&bucket, &props, b"n");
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
