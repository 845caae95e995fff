//! Reads several objects as they were at one moment.

use std::time::Duration;

use super::datatypes::timed_fetch;
use super::reads::send_value;
use super::{Engine, EngineError, ExpiringView};
use crate::domain::datatype::value::ValueSink;
use crate::domain::key::ObjectName;
use crate::domain::object_size::content_bytes;
use crate::domain::selection::LiveCells;
use crate::store::{OpenObject, local};
use crate::support::receipt::Receipt;
use crate::support::telemetry::operation::Operation;
use crate::support::telemetry::tally;

pub(crate) struct ReadView<'a> {
    engine: &'a Engine,
    stored: Box<dyn local::ReadView + 'a>,
    /// The time by which objects have expired.
    now: Duration,
}

impl Engine {
    /// The current state of these objects.
    ///
    /// # Errors
    /// When the store cannot provide one.
    pub(crate) async fn read_view(
        &self,
        names: &[ObjectName],
        receipt: &mut Receipt,
    ) -> Result<ReadView<'_>, EngineError> {
        let inner = &self.inner;
        inner.local()?;
        // A write that has found an object alive must end before a reader finds that object expired.
        let expiring = names.iter().filter(|name| inner.expiry_in(&name.bucket).is_on());
        let _locks = inner.locks.lock_all(expiring, inner.options.request_timeout_default).await?;
        ReadView::at(self, inner.clock.wall(), receipt)
    }
}

impl<'a> ReadView<'a> {
    /// The caller has locked the objects that can expire.
    pub(super) fn at(engine: &'a Engine, now: Duration, receipt: &mut Receipt) -> Result<Self, EngineError> {
        Ok(Self { engine, stored: engine.inner.local()?.read_view(receipt)?, now })
    }

    /// Like [`Engine::get_whole`]. If the plain values exceed `values_bytes_max`, the result may have only their sizes.
    pub(crate) async fn get(
        &self,
        name: &ObjectName,
        values_bytes_max: usize,
        sink: &mut (dyn ValueSink + Send),
        receipt: &mut Receipt,
    ) -> Result<ExpiringView, EngineError> {
        let Self { engine, stored, now } = self;
        let _counted = tally::begin(engine.declared_data_type(name)?.map_or(Operation::Get, timed_fetch));
        let props = engine.plain_props(&name.bucket)?;
        let expiry = engine.inner.expiry(&props);
        engine.inner.check_clock(&expiry)?;
        let view_of = |values: &LiveCells, context| {
            let view = engine.view_of(name, &props, values, context);
            let expires_at = expiry.end(values);
            let is_gone = view.is_deleted() || expires_at.is_some_and(|end| *now > end);
            if is_gone { ExpiringView::default() } else { ExpiringView { view, expires_at } }
        };
        // An inspection does not load large values, but it also lacks their deadlines.
        if props.data_type().is_none() && !expiry.has_deadlines() {
            let head = stored.inspect(name).await?.values;
            let view = view_of(&head.cells, head.context);
            if view.siblings.iter().map(|(_, content)| content_bytes(content)).sum::<usize>() > values_bytes_max {
                return Ok(view);
            }
        }
        receipt.memory.draw_on(&engine.inner.options.budget.answers, engine.inner.options.request_timeout_default);
        let OpenObject { values, pages } = stored.open(name, expiry.register(), receipt).await?;
        let view = view_of(&values, pages.seen());
        if let Some(typed) = view.typed {
            send_value(typed.data_type, pages, sink, &mut receipt.memory).await?;
        }
        Ok(view)
    }
}
