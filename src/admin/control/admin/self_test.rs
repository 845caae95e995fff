//! Writes an object, reads it, and deletes it.

use bytes::Bytes;

use super::{Admin, AdminError};
use crate::domain::content::Content;
use crate::domain::context::ObjectIdentity;
use crate::domain::key::{BucketName, DEFAULT_TYPE, ObjectName};
use crate::domain::object::PutCondition;
use crate::engine::{DeleteRequest, Guarantees, PutRequest, ReadOptions, WriteOptions, generate_key};
use crate::support::receipt::Receipt;

/// The bucket of the default type that holds the object.
const BUCKET: &str = "__ombak_test__";

impl Admin {
    pub(crate) async fn self_test(&self, receipt: &mut Receipt) -> Result<(), AdminError> {
        let value = Bytes::from(generate_key()?);
        let mut key = self.test_key.lock().await;
        let bucket = BucketName { bucket_type: DEFAULT_TYPE.into(), bucket: BUCKET.into() };
        let name = ObjectName { bucket, key: key.get_or_insert(value.clone()).clone() };
        let (read, write) = (ReadOptions::default(), WriteOptions::default());

        let before = self.engine.look(&name, None, receipt).await?;
        let put = PutRequest {
            content: Content { value: value.clone(), ..Content::default() },
            indexes: Vec::new(),
            context: Some(before.context.encode(ObjectIdentity::of(&name))),
            condition: PutCondition::default(),
            options: write,
            return_view: false,
        };
        // Without guarantees, no precondition can fail.
        let guarantees = Guarantees::default();
        _ = self.engine.put(&name, put, &guarantees, None, receipt).await?;
        let found = self.engine.get(&name, read, None, receipt).await?;
        _ = self
            .engine
            .delete(&name, DeleteRequest { context: None, rw: None, read, write }, &guarantees, receipt)
            .await?;
        let is_read = found.siblings.iter().any(|(_, content)| content.value == value);
        if is_read { Ok(()) } else { Err(AdminError::NotReadBack) }
    }
}
