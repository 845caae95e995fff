//! Writes without guarantees, which most tests of the engine need.

use crate::domain::context::CausalContext;
use crate::domain::datatype::value::ValueSink;
use crate::domain::key::ObjectName;
use crate::domain::object::ObjectError;
use crate::engine::{DataTypeBucket, DeleteRequest, Engine, EngineError, ObjectView, PutRequest, Update};
use crate::support::receipt::Receipt;

impl Engine {
    pub(crate) async fn plain_put(
        &self,
        name: &ObjectName,
        request: PutRequest,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<Option<ObjectView>, EngineError> {
        let outcome = self.put(name, request, &Default::default(), sink, receipt).await?;
        outcome.into_result().map_err(|_| ObjectError::Modified.into())
    }

    pub(crate) async fn plain_delete(
        &self,
        name: &ObjectName,
        request: DeleteRequest,
        receipt: &mut Receipt,
    ) -> Result<(), EngineError> {
        let outcome = self.delete(name, request, &Default::default(), receipt).await?;
        outcome.into_result().map(drop).map_err(|_| ObjectError::Modified.into())
    }

    pub(crate) async fn plain_update(
        &self,
        name: &ObjectName,
        bucket: &DataTypeBucket,
        update: Update,
        sink: Option<&mut (dyn ValueSink + Send)>,
        receipt: &mut Receipt,
    ) -> Result<Option<CausalContext>, EngineError> {
        Ok(self.update(name, bucket, update, &Default::default(), sink, receipt).await?.into_result().unwrap())
    }
}
