//! The counters of Riak 1.4: `/buckets/BUCKET/counters/KEY`. Their values are numbers as text.

use hyper::{Method, StatusCode};

use crate::domain::datatype::Operation;
use crate::domain::key::ObjectName;
use crate::engine::{EngineError, Fetched, Update};
use crate::http::response::{self, Response, TEXT};
use crate::http::riak::ask::Ask;
use crate::http::riak::condition::Found;
use crate::http::riak::decide::Resource;
use crate::http::riak::error::Refusal;
use crate::http::riak::negotiate::{Chosen, Offer};
use crate::http::riak::parameter::{Reader, Replicas};
use crate::riak::Sum;

/// A counter.
pub(super) struct Counter {
    name: ObjectName,
    replicas: Replicas,
    /// The amount to add.
    amount: i64,
    sum: Sum,
}

impl Counter {
    pub(super) fn new(name: ObjectName) -> Self {
        Self { name, replicas: Replicas::default(), amount: 0, sum: Sum::default() }
    }
}

impl Resource for Counter {
    const METHODS: &'static [Method] = &[Method::GET, Method::POST];
    const IS_FOUND_FIRST: bool = true;

    async fn read(&mut self, ask: &mut Ask<'_>) -> Result<(), Refusal> {
        let mut reader = Reader::new(ask.head);
        self.replicas = reader.replicas();
        reader.finish()?;
        if ask.head.method == Method::POST {
            let body = ask.body_to_check().await?;
            // The body may not have any blanks or line breaks.
            let amount = std::str::from_utf8(&body).ok().and_then(|text| text.parse().ok());
            self.amount = amount.ok_or(Refusal::malformed("The body must be a whole number and nothing else.\n"))?;
        }
        Ok(())
    }

    async fn find(&mut self, ask: &mut Ask<'_>) -> Result<Option<Found>, Refusal> {
        if ask.head.method == Method::GET {
            let engine = &ask.api.engine;
            let bucket = engine.data_type_bucket(&self.name.bucket)?;
            let read = self.replicas.of_read(ask.props(&self.name.bucket)?.n_val);
            let fetched = engine.fetch(&self.name, &bucket, read, &mut self.sum, ask.receipt).await;
            if fetched.map_err(|error| Refusal::of_object(error, None))? == Fetched::NotFound {
                return Err(Refusal::NotFound(None));
            }
        }
        Ok(Some(Found::default()))
    }

    fn offer(&self, _ask: &Ask<'_>) -> Offer {
        Offer::plain(TEXT)
    }

    async fn answer(mut self, ask: &mut Ask<'_>, _chosen: &Chosen) -> Result<Response, Refusal> {
        if ask.head.method == Method::GET {
            return Ok(response::text(StatusCode::OK, self.sum.0.to_string()));
        }
        let engine = &ask.api.engine;
        let bucket = engine.data_type_bucket(&self.name.bucket)?;
        bucket.check_siblings().map_err(|error| match error {
            EngineError::MustAllowMult => Refusal::CounterWithoutSiblings,
            other => other.into(),
        })?;
        let update = Update { operation: Operation::Counter(self.amount), context: None, options: self.replicas.write };
        let returns_value = ask.head.says("returnvalue", "true");
        let sink = returns_value.then_some(&mut self.sum as _);
        engine.update(&self.name, &bucket, update, sink, ask.receipt).await?;
        Ok(match returns_value {
            true => response::text(StatusCode::OK, self.sum.0.to_string()),
            false => response::empty(StatusCode::NO_CONTENT),
        })
    }
}
