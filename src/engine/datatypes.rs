//! Data types: fetch and update.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;

use super::idempotency::Once;
use super::import::riak_contexts::Use;
use super::large::{LARGE_BYTES_MIN, LARGE_ELEMENTS_MIN};
use super::reads::{send_value, unhurried};
use super::replicas::nonzero;
use super::{Engine, EngineError, Guarantees, ReadOptions, WriteOptions, check_hooks};
use crate::domain::context::CausalContext;
use crate::domain::datatype::update::{self, Request};
use crate::domain::datatype::value::{Folder, Full, ValueSink};
use crate::domain::datatype::{DataType, Operation};
use crate::domain::key::{BucketName, ObjectName};
use crate::domain::object;
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::selection::{LiveCells, Selection};
use crate::store::Demand;
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation as Timed;
use crate::support::telemetry::tally;

/// A bucket that a data type request names.
#[derive(Clone, Debug)]
pub struct DataTypeBucket {
    props: Arc<BucketProps>,
    data_type: Option<DataType>,
}

impl DataTypeBucket {
    /// Checks that the bucket keeps siblings. Without them, updates would be lost.
    ///
    /// # Errors
    /// [`EngineError::MustAllowMult`].
    pub fn check_siblings(&self) -> Result<(), EngineError> {
        if self.props.allow_mult { Ok(()) } else { Err(EngineError::MustAllowMult) }
    }

    /// The bucket's data type.
    ///
    /// # Errors
    /// [`EngineError::NoDataType`].
    pub fn data_type(&self) -> Result<DataType, EngineError> {
        self.data_type.ok_or(EngineError::NoDataType)
    }
}

/// The result of a fetch. The sink has received the value, part by part.
#[derive(Clone, Debug, PartialEq)]
pub enum Fetched {
    /// There is no object, or it has only tombstones. The sink got nothing.
    NotFound,
    /// The object has only plain values. The sink got the empty value of the bucket's data type, and the client gets no
    /// context.
    OtherContent,
    /// The sink got the value. The context says what the client has now seen.
    Found(CausalContext),
}

/// An update, as a front end passes it to the engine.
#[derive(Debug)]
pub struct Update {
    /// The operation.
    pub operation: Operation,
    /// The context's bytes, if the client sent any. A context without bytes counts as none.
    pub context: Option<Bytes>,
    /// Quorums and timeout.
    pub options: WriteOptions,
}

impl Engine {
    /// The number of members and fields that one update may name.
    pub(crate) fn update_elements_max(&self) -> usize {
        self.inner.options.update_limits.elements_max
    }

    /// Finds the bucket of a data type request. The front end makes the other checks one by one, because clients see in
    /// which order they fail (`riak-behaviour.md#update`).
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`].
    pub fn data_type_bucket(&self, bucket: &BucketName) -> Result<DataTypeBucket, EngineError> {
        let props = self.inner.buckets.props(bucket).ok_or(EngineError::NoSuchType)?;
        let data_type = props.data_type_in(bucket);
        Ok(DataTypeBucket { props, data_type })
    }

    /// The data type that an object's content has, for requests that show it beside plain values.
    ///
    /// # Errors
    /// [`EngineError::NoSuchType`].
    pub fn content_data_type(&self, name: &ObjectName) -> Result<DataType, EngineError> {
        let props = self.inner.buckets.props(&name.bucket).ok_or(EngineError::NoSuchType)?;
        Ok(props.data_type_in(&name.bucket).unwrap_or(DataType::Counter))
    }

    /// Reads a data type. The sink gets its value.
    ///
    /// # Errors
    /// [`EngineError::ValueTooLarge`] when the sink takes no more, and all that a read can meet.
    pub async fn fetch(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        options: ReadOptions,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<Fetched, EngineError> {
        let data_type = bucket.data_type()?;
        let _counted = tally::begin(timed_fetch(data_type));
        options.check(&bucket.props)?;
        let level = options.level(&bucket.props).at_least_majority();
        let demand = self.inner.demand(level, nonzero(options.timeout));
        let content = self.inner.open_whole(name, demand, receipt).await;
        let content = content.map_err(|error| options.failure(&bucket.props, error))?;
        options.check_confirmed(&bucket.props, &content.values)?;
        if !object::exists(&content.values) || self.inner.has_expired(&bucket.props, &content.values) {
            // What an earlier release has stored in a consistent bucket can still be read.
            return if bucket.props.is_consistent() { Err(EngineError::NoDataType) } else { Ok(Fetched::NotFound) };
        }
        let is_found = !content.values.data_type_clock().is_empty();
        let context = send_value(data_type, content.pages, sink, &mut receipt.memory).await?;
        Ok(if is_found { Fetched::Found(context) } else { Fetched::OtherContent })
    }

    /// Applies an update completely or not at all. If there is a sink, it gets the value after the update. The result
    /// is then the client's context for this value.
    ///
    /// # Errors
    /// When the update is refused, or the store fails. After [`EngineError::ValueTooLarge`] the update is applied all
    /// the same.
    pub async fn update(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        update: Update,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<Option<CausalContext>, EngineError> {
        Ok(self.update_with(name, bucket, update, &Guarantees::default(), sink, receipt).await?.unwrap_or_default())
    }

    /// [`update`](Self::update) with guarantees. If a precondition is unmet, nothing is written.
    pub(crate) async fn update_with(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        update: Update,
        guarantees: &Guarantees,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<Result<Option<CausalContext>, Unmet>, EngineError> {
        let inner = &self.inner;
        let Update { operation, context, options } = update;
        let (data_type, given) = (bucket.data_type()?, operation.data_type());
        if bucket.props.is_consistent() {
            return Err(EngineError::NoDataType);
        }
        if given != data_type {
            return Err(EngineError::DataTypeMismatch { operation: given, bucket: data_type });
        }
        let _counted = tally::begin(match data_type {
            DataType::Counter => Timed::PutCounter,
            DataType::Set | DataType::GSet => Timed::PutSet,
            DataType::Map => Timed::PutMap,
            DataType::Hll => Timed::PutHll,
        });
        options.check(&bucket.props)?;
        check_hooks(&bucket.props)?;
        inner.check_name(name)?;
        let (elements, names_bytes) = inner.options.update_limits.measure(&operation)?;
        // A context means nothing to data types without removes.
        let mut context = context.filter(|bytes| data_type.has_context() && !bytes.is_empty());
        // What is written depends on what was read, so both must meet.
        let level = options.level(&bucket.props).at_least_majority();
        let demand =
            Demand { is_conditional: guarantees.is_conditional(), ..inner.demand(level, nonzero(options.timeout)) };
        let mut once = match guarantees.keyed(name, |hash| hash.update(&operation).optional(&context)) {
            Some(keyed) => Box::pin(inner.once(keyed, (&bucket.props, guarantees), options.timeout, receipt)).await?,
            None => Once::Unkeyed,
        };
        if once.is_repeated() {
            let Some(sink) = sink else { return Ok(Ok(None)) };
            let content = inner.open_whole(name, demand, receipt).await?;
            if inner.has_expired(&bucket.props, &content.values) {
                Folder::new(data_type, sink).finish().map_err(|Full| EngineError::ValueTooLarge)?;
                return Ok(Ok(None));
            }
            return Ok(Ok(Some(send_value(data_type, content.pages, sink, &mut receipt.memory).await?)));
        }
        inner.adopt(name, &mut context, Use::DataType, receipt).await?;
        let context = match context {
            Some(bytes) => Some(inner.context(name, &bytes)?),
            None => None,
        };
        let patience = demand.timeout;

        let is_large = elements > LARGE_ELEMENTS_MIN || names_bytes > LARGE_BYTES_MIN;
        let large = inner.large.permit(is_large, names_bytes, patience).await?;
        let permit =
            inner.permit(name, &bucket.props, operation.size_bytes().saturating_add(names_bytes), demand).await?;
        let _sync = inner.sync_on_write(&bucket.props, guarantees.sync_on_write, receipt);
        let mut unmet = None;
        let needs_object = guarantees.ignores_absent && context.is_none() && operation.only_removes();
        let written = async {
            let mut selections = operation.plan(context.is_some());
            if demand.is_conditional || needs_object {
                selections.extend(Selection::values());
                selections.sort();
                selections.dedup();
            } else if !inner.store.has_eager_tombstones() {
                selections.retain(|selection| *selection != Selection::Siblings);
            }
            let (context, unmet) = (context.as_ref(), &mut unmet);
            // The closure owns the operation, so that its memory is free once it is resolved.
            let resolve = move |seen: LiveCells| {
                if demand.is_conditional {
                    *unmet = self.unmet(name, &bucket.props, &seen, guarantees, false)?;
                    if unmet.is_some() {
                        return Ok(None);
                    }
                }
                if needs_object && !object::exists(&seen) {
                    return Ok(None);
                }
                let dot = inner.clock.draw()?;
                let hll_precision = bucket.props.hll_precision();
                // The last value may come from a server whose clock is ahead. It is replaced all the same.
                let assigned = dot.time.max(seen.after_assignments());
                let request = Request { dot, assigned, context, hll_precision };
                Ok(Some(update::resolve_with(operation, request, seen, guarantees.ignores_absent)?))
            };
            inner.update_once(name, selections, demand, once.attempt(), receipt, resolve).await
        };
        // The future is large. Pinned here, it is not moved any more.
        let is_written = large.run(pin!(written)).await.map_err(|error| options.failure(&bucket.props, error))?;
        if !is_written && unmet.is_none() {
            Box::pin(inner.use_key(&mut once, receipt)).await?;
        }
        drop(once);
        let (Some(sink), None) = (sink, &unmet) else { return Ok(unmet.map_or(Ok(None), Err)) };
        inner.hurry(receipt);
        let content = inner.open_whole(name, demand, receipt).await;
        // The pages show the state of this moment, even if they are read slowly. So the next update need not wait.
        drop(permit);
        let content = match unhurried(content, demand, receipt)? {
            Some(content) => content,
            None => inner.open_whole(name, demand, receipt).await?,
        };
        Ok(Ok(Some(send_value(data_type, content.pages, sink, &mut receipt.memory).await?)))
    }
}

/// The operation as which a fetch is counted.
pub(super) fn timed_fetch(data_type: DataType) -> Timed {
    match data_type {
        DataType::Counter => Timed::GetCounter,
        DataType::Set | DataType::GSet => Timed::GetSet,
        DataType::Map => Timed::GetMap,
        DataType::Hll => Timed::GetHll,
    }
}
