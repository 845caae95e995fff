//! Data types: `/types/TYPE/buckets/BUCKET/datatypes/KEY`.

use bytes::Bytes;
use hyper::{Method, StatusCode};

use super::object::location;
use super::operation;
use crate::api::http::bom::without_bom;
use crate::api::http::request::form_encoded;
use crate::api::http::response::{self, JSON, Response, set};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::{self, Found};
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::json::NotText;
use crate::api::http::riak::negotiate::Chosen;
use crate::api::http::riak::parameter::{Reader, Replicas};
use crate::api::http::riak::route::Form;
use crate::api::json::Dialect;
use crate::api::json::operation::check_elements;
use crate::api::json::value::JsonValue;
use crate::api::riak::datatype;
use crate::domain::context::CausalContext;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::Kind;
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::{DataTypeBucket, EngineError, Fetched, Update, decode_aside, name_to_write, text_elements};

/// The value of a data type. Without a key, this is a new object, which gets a generated key.
pub(super) struct Typed {
    bucket: BucketName,
    key: Option<Bytes>,
    replicas: Replicas,
    returns_body: bool,
    include_context: Option<bool>,
    /// The current value.
    shown: Vec<u8>,
}

impl Typed {
    pub(super) fn new(bucket: BucketName, key: Option<Bytes>) -> Self {
        let replicas = Replicas::default();
        Self { bucket, key, replicas, returns_body: false, include_context: None, shown: Vec::new() }
    }

    fn find_bucket(&self, ask: &Ask<'_>) -> Result<DataTypeBucket, HttpRefusal> {
        datatype::bucket(&ask.api.engine, &self.bucket).map_err(|error| match error {
            EngineError::NoSuchType => {
                let name = String::from_utf8_lossy(&self.bucket.bucket_type);
                HttpRefusal::Missing(format!("Unknown bucket type: {name}\n").into())
            }
            other => other.into(),
        })
    }

    /// Returns the value with its type and its context, if it has one.
    fn show(
        &self,
        data_type: DataType,
        value: JsonValue,
        name: &ObjectName,
        context: Option<CausalContext>,
    ) -> Result<Vec<u8>, NotText> {
        if value.has_gaps() {
            return Err(NotText);
        }
        let context = context.and_then(|seen| datatype::context(name, data_type, &seen, self.include_context));
        Ok(value.finish_typed(data_type, context.as_deref()))
    }
}

impl Resource for Typed {
    const METHODS: &'static [Method] = &[Method::GET, Method::HEAD, Method::POST];
    const TAKES: Option<&'static str> = Some(JSON);

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        match datatype::bucket(&ask.api.engine, &self.bucket).and_then(|bucket| bucket.data_type()) {
            // A missing type is told after the login.
            Ok(_) | Err(EngineError::NoSuchType) => {}
            Err(error) => return Err(error.into()),
        }
        let mut reader = Reader::new(ask.head);
        self.replicas = reader.replicas();
        self.returns_body = reader.boolean("returnbody") == Some(true);
        self.include_context = reader.boolean("include_context");
        let patience = reader.patience();
        (self.replicas.read.timeout, self.replicas.write.timeout) = (patience, patience);
        self.replicas.sync_on_write = reader.sync_on_write();
        reader.finish()
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        if self.bucket.is_default_type() {
            let [bucket, key] =
                [&self.bucket.bucket, self.key.as_ref().unwrap_or(&Bytes::new())].map(|name| form_encoded(name));
            return Err(HttpRefusal::Moved(format!("/buckets/{bucket}/counters/{key}")));
        }
        let bucket = self.find_bucket(ask)?;
        let (Some(key), true) = (&self.key, ask.head.is_read()) else { return Ok(Some(Found::default())) };
        let data_type = bucket.data_type()?;
        let name = ObjectName { bucket: self.bucket.clone(), key: key.clone() };
        let mut value = JsonValue::new(Kind::Root(data_type), Dialect::Riak, ask.api.service.reply_size_bytes_max);
        let read = self.replicas.of_read(ask.props(&self.bucket)?.n_val);
        let context = match ask.api.engine.fetch(&name, &bucket, read, &mut value, ask.receipt).await? {
            Fetched::NotFound => return Err(HttpRefusal::NoValue(data_type)),
            Fetched::OtherContent => None,
            Fetched::Found(context) => Some(context),
        };
        self.shown = self.show(data_type, value, &name, context)?;
        Ok(Some(Found::default()))
    }

    async fn answer(mut self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        if ask.head.is_read() {
            return Ok(response::json(StatusCode::OK, std::mem::take(&mut self.shown)));
        }
        let bucket = self.find_bucket(ask)?;
        let guarantees = condition::of_write(ask.head, self.replicas, self.key.is_some())?;
        let data_type = bucket.data_type()?;
        let body = without_bom(ask.body().await?)?;
        let _turn = ask.api.engine.turn_to_decode(text_elements(&body)).await?;
        let depth_max = ask.api.service.map_depth_max;
        let (operation, context) = decode_aside(body.len(), || {
            check_elements(&body, ask.api.engine.update_elements_max()).map_err(EngineError::from)?;
            operation::parse(data_type, &body, depth_max).map_err(HttpRefusal::malformed)
        })?;
        let name = name_to_write(self.bucket.clone(), self.key.clone())?;
        let update = Update { operation, context, options: self.replicas.write };
        let mut value = JsonValue::new(Kind::Root(data_type), Dialect::Riak, ask.api.service.reply_size_bytes_max);
        let sink = self.returns_body.then_some(&mut value as _);
        let outcome = ask.api.engine.update(&name, &bucket, update, &guarantees.into(), sink, ask.receipt).await;
        if value.has_gaps() {
            return Err(NotText.into());
        }
        let context = outcome?.into_result()?;

        let shown = if self.returns_body { self.show(data_type, value, &name, context)? } else { Vec::new() };
        let mut response = match (self.returns_body, &self.key) {
            (false, Some(_)) => return Ok(response::empty(StatusCode::NO_CONTENT)),
            _ => response::json(StatusCode::OK, shown),
        };
        if self.key.is_none() {
            *response.status_mut() = StatusCode::CREATED;
            set(response.headers_mut(), "location", location(&name, Form::Typed));
        }
        Ok(response)
    }
}
