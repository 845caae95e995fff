//! The counters of Riak 1.4: `/buckets/BUCKET/counters/KEY`. Their values are numbers as text.

use hyper::{Method, StatusCode};

use crate::api::http::response::{self, Response, TEXT};
use crate::api::http::riak::ask::Ask;
use crate::api::http::riak::condition::{self, Found};
use crate::api::http::riak::decide::Resource;
use crate::api::http::riak::error::HttpRefusal;
use crate::api::http::riak::negotiate::{Chosen, Offer};
use crate::api::http::riak::parameter::{Reader, Replicas};
use crate::api::riak::datatype;
use crate::domain::key::ObjectName;
use crate::engine::EngineError;

pub(super) struct Counter {
    name: ObjectName,
    replicas: Replicas,
    /// The amount to add, or the value that was read.
    amount: i64,
}

impl Counter {
    pub(super) fn new(name: ObjectName) -> Self {
        Self { name, replicas: Replicas::default(), amount: 0 }
    }
}

impl Resource for Counter {
    const METHODS: &'static [Method] = &[Method::GET, Method::POST];
    const IS_FOUND_FIRST: bool = true;

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), HttpRefusal> {
        let mut reader = Reader::new(ask.head);
        self.replicas = reader.replicas();
        self.replicas.sync_on_write = reader.sync_on_write();
        reader.finish()?;
        if ask.head.method == Method::POST {
            let body = ask.body_to_check().await?;
            // The body may not have any blanks or line breaks.
            let amount = std::str::from_utf8(&body).ok().and_then(|text| text.parse().ok());
            self.amount = amount.ok_or(HttpRefusal::malformed("The body must be a single integer.\n"))?;
        }
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, HttpRefusal> {
        if ask.head.method == Method::GET {
            let read = self.replicas.of_read(ask.props(&self.name.bucket)?.n_val);
            let value = datatype::counter(&ask.api.engine, &self.name, read, ask.receipt).await;
            self.amount =
                value.map_err(|error| HttpRefusal::of_object(error, None))?.ok_or(HttpRefusal::NotFound(None))?;
        }
        Ok(Some(Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::plain(TEXT)
    }

    async fn answer(self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, HttpRefusal> {
        if ask.head.method == Method::GET {
            return Ok(response::text(StatusCode::OK, self.amount.to_string()));
        }
        let guarantees = condition::of_write(ask.head, self.replicas, true)?.into();
        let (engine, options) = (&ask.api.engine, (self.replicas.write, &guarantees));
        let bucket = datatype::bucket(engine, &self.name.bucket)?;
        let returns_value = ask.head.says("returnvalue", "true");
        match datatype::increment(engine, &self.name, &bucket, self.amount, options, returns_value, ask.receipt).await {
            Ok(Ok(Some(value))) => Ok(response::text(StatusCode::OK, value.to_string())),
            Ok(Ok(None)) => Ok(response::empty(StatusCode::NO_CONTENT)),
            Ok(Err(unmet)) => Err(unmet.into()),
            Err(EngineError::MustAllowMult) => Err(HttpRefusal::CounterWithoutSiblings),
            Err(other) => Err(other.into()),
        }
    }
}
