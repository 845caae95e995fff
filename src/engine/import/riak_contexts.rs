//! Translates the contexts and vclocks that clients still hold from Riak into contexts of this server.

use std::time::Duration;

use bytes::Bytes;

use super::ledger::Topic;
use crate::domain::context::{CausalContext, ObjectIdentity};
use crate::domain::imported::Held;
use crate::domain::key::ObjectName;
use crate::domain::riak_clock;
use crate::engine::{EngineError, Inner};
use crate::support::receipt::Receipt;

/// An import counts as following for so long after it has last said so.
pub(crate) const FOLLOWING_LEASE: Duration = Duration::from_secs(60);

/// What a request uses a clock for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Use {
    Vclock,
    DataType,
}

impl Inner {
    /// Replaces a clock of Riak by the context that covers the same of an imported object. Other bytes stay.
    pub(in crate::engine) async fn adopt(
        &self,
        name: &ObjectName,
        held: &mut Option<Bytes>,
        used_as: Use,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        if let Some(bytes) = held.as_mut().filter(|bytes| riak_clock::may_be_riak_clock(bytes)) {
            // The future is large, and few requests need it.
            if let Some(context) = Box::pin(self.translated(name, bytes, used_as, receipt)).await? {
                *bytes = context.encode(ObjectIdentity::of(name));
            }
        }
        Ok(())
    }

    async fn translated(
        &self,
        name: &ObjectName,
        bytes: &[u8],
        used_as: Use,
        receipt: &mut Receipt,
    ) -> Result<Option<CausalContext>, EngineError> {
        let Some(held) = riak_clock::entries(bytes).filter(|_| self.check_name(name).is_ok()) else { return Ok(None) };
        let Some(record) = self.record(name, receipt).await? else { return Ok(None) };
        if used_as == Use::Vclock {
            return Ok(Some(record.held_vclock(&held)));
        }
        Ok(match record.held_context(&held) {
            Held::Exact(context) => Some(context),
            Held::Ahead(clamped) => {
                let renewed = self.entry(Topic::Following(&name.bucket.bucket_type), receipt).await?;
                let ends = renewed.map(|(time, _)| Duration::from_micros(time.0) + FOLLOWING_LEASE);
                ends.is_some_and(|ends| ends > self.clock.wall()).then_some(clamped)
            }
        })
    }
}
