//! Copies and compares bucket types and the properties of buckets, and says what Ombak does not serve of them.

use bytes::Bytes;
use prost::Message;

use super::source::Answer;
use crate::api::pbc::message::generated::RpbBucketProps;
use crate::api::riak::{props_message, props_reasons};
use crate::domain::key::BucketName;
use crate::domain::props::{BucketProps, Property, PropsChange};
use crate::domain::search::DONT_INDEX;
use crate::engine::{CreateError, DeclaredType, Engine, EngineError, Topic, TypeError};
use crate::support::receipt::Receipt;

/// The properties of a type or a bucket of the source.
pub(super) struct Settings {
    encoded: Bytes,
    change: PropsChange,
}

/// Something of a type or a bucket that does not work here as at the source.
#[derive(PartialEq)]
pub(super) enum Unserved {
    /// No import can change that.
    Remark(String),
    /// The import has left it out.
    Problem(String),
}

impl Settings {
    pub(super) fn new(message: RpbBucketProps) -> Result<Self, String> {
        let encoded = message.encode_to_vec().into();
        let mut change =
            props_message::from_message(message).map_err(|defect| format!("the properties contain {defect}"))?;
        // The message lacks this property, and Riak allows no other value here.
        if change.properties.contains(&Property::LastWriteWins(true)) {
            change.properties.push(Property::DvvEnabled(false));
        }
        Ok(Self { encoded, change })
    }

    /// The properties of a type with these settings.
    pub(super) fn of_type(&self) -> Result<BucketProps, String> {
        BucketProps::created(BucketProps::default().n_val, self.change.clone())
            .map_err(|error| props_reasons(&error).join("; "))
    }

    /// What Ombak would not do as Riak does.
    pub(super) fn unserved(&self, indexes: &Answer<Vec<Bytes>>) -> Vec<Unserved> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let of_hooks = |props: BucketProps| props.hook_warnings().pop().map(Unserved::Remark);
        let unserved = self.change.properties.iter().filter_map(|property| match property {
            Property::Precommit(hooks) => of_hooks(BucketProps { precommit: hooks.clone(), ..BucketProps::default() }),
            Property::Postcommit(hooks) => {
                of_hooks(BucketProps { postcommit: hooks.clone(), ..BucketProps::default() })
            }
            Property::Backend(name) => Some(Unserved::Remark(format!(
                "uses the Riak backend {}. If that backend expires objects, set the expire_after_ms property in Ombak",
                text(name)
            ))),
            Property::SearchIndex(index) if !index.is_empty() && index != DONT_INDEX => {
                let not_copied = |reason: &str| format!("the search index {} is not copied: {reason}", text(index));
                match indexes {
                    Ok(names) if names.contains(index) => None,
                    Ok(_) => Some(Unserved::Remark(not_copied("the object does not exist in the source"))),
                    // The source has no search, so the property has no effect there either.
                    Err(reason) if reason.contains("Unknown message code") => {
                        Some(Unserved::Remark(not_copied(reason)))
                    }
                    Err(reason) => Some(Unserved::Problem(not_copied(reason))),
                }
            }
            Property::Search(true) => Some(Unserved::Remark("Riak Search 1 is not supported".to_owned())),
            _ => None,
        });
        unserved.collect()
    }

    /// The properties that have changed at the source since they were last copied. `None` if they never were. So a
    /// property that an operator has changed here stays.
    async fn news(&self, engine: &Engine, topic: Topic<'_>) -> Result<Option<PropsChange>, String> {
        let entry = engine.ledger_entry(topic).await.map_err(|error| error.to_string())?;
        let copied = entry.and_then(|(_, bytes)| Self::new(RpbBucketProps::decode(bytes).ok()?).ok());
        Ok(copied.map(|copied| {
            let is_new = |property: &&Property| !copied.change.properties.contains(property);
            PropsChange { properties: self.change.properties.iter().filter(is_new).cloned().collect() }
        }))
    }

    async fn note_copied(&self, engine: &Engine, topic: Topic<'_>) -> Result<(), String> {
        // The end of the pass waits for the disk.
        engine
            .write_ledger_entry(topic, Some(self.encoded.clone()), &mut Receipt::default())
            .await
            .map_err(|error| error.to_string())
    }

    pub(super) async fn copy_type(&self, engine: &Engine, name: &Bytes) -> Result<(), String> {
        let (topic, buckets) = (Topic::TypeProps(name), engine.buckets());
        match self.news(engine, topic).await?.filter(|_| buckets.type_props(name).is_some()) {
            Some(news) if news.properties.is_empty() => return Ok(()),
            Some(news) => buckets.update_type(name.clone(), news).await.map_err(|error| match error {
                TypeError::Props(error) => props_reasons(&error).join("; "),
                error => error.to_string(),
            })?,
            None => {
                let declared = DeclaredType::new(name.clone(), self.change.clone(), engine.options().n_val_default);
                let declared = async { buckets.declare_type(&declared?).await };
                declared.await.map_err(|error| match error {
                    CreateError::Props(error) => props_reasons(&error).join("; "),
                    error => error.to_string(),
                })?;
            }
        }
        self.note_copied(engine, topic).await
    }

    /// A bucket gets properties of its own only if they differ from those that it has here. `of_type` are those of its
    /// type at the source.
    pub(super) async fn copy_bucket(
        &self,
        engine: &Engine,
        name: &BucketName,
        of_type: Option<&Self>,
    ) -> Result<(), String> {
        let topic = Topic::BucketProps(name);
        let mut news = match self.news(engine, topic).await? {
            Some(news) if news.properties.is_empty() => return Ok(()),
            Some(news) => news,
            // What the bucket has from its type is left to the type here.
            None => {
                let is_own = |property: &&Property| of_type.is_none_or(|it| !it.change.properties.contains(property));
                PropsChange { properties: self.change.properties.iter().filter(is_own).cloned().collect() }
            }
        };
        let here = engine.buckets().props(name).ok_or_else(|| EngineError::NoSuchType.to_string())?.properties();
        news.properties.retain(|property| !here.contains(property));
        if !news.properties.is_empty() {
            engine.buckets().copy_props(name.clone(), news).await.map_err(|error| match error {
                EngineError::Props(error) => props_reasons(&error).join("; "),
                error => error.to_string(),
            })?;
        }
        self.note_copied(engine, topic).await
    }

    /// Fails with the names of the properties that have other values here.
    pub(super) fn compare(&self, here: Option<&BucketProps>) -> Result<(), String> {
        let here = here.ok_or("missing on this server")?.properties();
        let differs = |property: &&Property| match here.iter().find(|it| it.name() == property.name()) {
            Some(found) => found != *property,
            None => {
                !matches!(property, Property::Search(false) | Property::Consistent(false) | Property::WriteOnce(false))
            }
        };
        let names: Vec<_> = self.change.properties.iter().filter(differs).map(Property::name).collect();
        if names.is_empty() { Ok(()) } else { Err(format!("its properties differ: {}", names.join(", "))) }
    }
}
