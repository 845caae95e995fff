//! Decides the conditions of a write.

use std::borrow::Cow;

use super::import::riak_contexts::Use;
use super::{Engine, EngineError, Guarantees};
use crate::domain::key::ObjectName;
use crate::domain::object::{self, PutCondition};
use crate::domain::precondition::Unmet;
use crate::domain::props::BucketProps;
use crate::domain::selection::LiveCells;
use crate::support::receipt::Receipt;

impl Engine {
    /// The same guarantees, with a context of this server for a vclock of Riak.
    pub(super) async fn adopted<'a>(
        &self,
        name: &ObjectName,
        guarantees: &'a Guarantees,
        receipt: &mut Receipt,
    ) -> Result<Cow<'a, Guarantees>, EngineError> {
        let mut guarantees = Cow::Borrowed(guarantees);
        if guarantees.if_context.is_some() {
            self.inner.adopt(name, &mut guarantees.to_mut().if_context, Use::Vclock, receipt).await?;
        }
        Ok(guarantees)
    }

    /// The precondition of a write that does not hold for these cells, if any.
    pub(super) fn unmet(
        &self,
        name: &ObjectName,
        props: &BucketProps,
        seen: &LiveCells,
        guarantees: &Guarantees,
        must_exist: bool,
    ) -> Result<Option<Unmet>, EngineError> {
        if !guarantees.is_conditional() {
            return Ok(None);
        }
        let view = self.view_of(name, props, seen, object::context_of(seen));
        let version = (!view.is_deleted()).then(|| view.version(name));
        let missing = (must_exist && version.is_none()).then(|| Unmet::Missing(view.tombstone_context(name)));
        let unmet = guarantees.preconditions.check(version.as_ref()).err().or(missing);
        if let (None, Some(context)) = (&unmet, &guarantees.if_context) {
            let condition = PutCondition { if_none_match: false, if_not_modified: true };
            condition.check(&self.inner.context(name, context)?, seen, props)?;
        }
        Ok(unmet)
    }
}
