//! How bucket types come to be: ready-made, declared, or created and activated.
//!
//! A ready-made type can be created once, although it is active. It serves clients all the time, and gets the new
//! properties when it is activated.

use bytes::Bytes;

use super::ready_made::{DEFAULT_TYPES, change_for, looks_ready_made};
use super::records::{Change, TypeRecord};
use super::{BucketType, Buckets, CreateError, TypeError};
use crate::domain::datatype::DataType;
use crate::domain::key::{BucketName, DEFAULT_TYPE, LEDGER_TYPE};
use crate::domain::props::{BucketProps, PropertyError, PropsChange, PropsError, Reason};
use crate::engine::error::EngineError;
use crate::support::receipt::{Receipt, StoreError};

/// A type that must exist, and be active. Its name and properties are valid.
#[derive(Debug)]
pub(crate) struct DeclaredType {
    name: Bytes,
    change: PropsChange,
    /// All its properties, if it is new.
    props: BucketProps,
}

impl DeclaredType {
    pub(crate) fn new(name: Bytes, change: PropsChange, n_val_default: u32) -> Result<Self, CreateError> {
        check_name(&name)?;
        Ok(Self { name, props: BucketProps::created(n_val_default, change.clone())?, change })
    }

    pub(crate) fn change(&self) -> &PropsChange {
        &self.change
    }
}

impl Buckets {
    /// Creates the usual bucket types in a store that has none. If a crash interrupts this, the next start goes on with
    /// it. Those that are `declared` get these properties at once, because a store may place a type by its first `n_val`.
    pub(crate) async fn create_default_types(&self, declared: &[&DeclaredType]) -> Result<(), EngineError> {
        while self.next_default_type().is_some() {
            self.change(|| {
                let Some((name, data_type)) = self.next_default_type() else { return Ok(None) };
                let record = match declared.iter().find(|declared| declared.name == name) {
                    Some(declared) => TypeRecord::active(declared.props.clone()),
                    None => {
                        let props = BucketProps::created(self.n_val_default, change_for(data_type))?;
                        TypeRecord { ready_made: true, ..TypeRecord::active(props) }
                    }
                };
                Ok::<_, EngineError>(Some(Change::Type(name.into(), record)))
            })
            .await?;
        }
        Ok(())
    }

    /// The next usual type to create. There is none if the store has types of its own.
    fn next_default_type(&self) -> Option<(&'static str, DataType)> {
        let types = self.types();
        let has = |name: &str| types.iter().any(|(known, _)| known == name);
        let made = DEFAULT_TYPES.iter().take_while(|(name, _)| has(name)).count();
        DEFAULT_TYPES.get(made).filter(|_| types.len() == made).copied()
    }

    /// Creates a type. If there is one with this name that is not active, it is replaced. A ready-made type is replaced
    /// at its activation.
    pub async fn create_type(&self, name: Bytes, change: PropsChange) -> Result<(), CreateError> {
        check_name(&name)?;
        let has_objects = self.is_ready_made_with_objects(&name).await?;
        self.change(|| {
            let existing = self.record(&name).filter(|existing| existing.active);
            if existing.as_ref().is_some_and(|existing| !existing.ready_made) {
                return Err(CreateError::AlreadyActive);
            }
            let record = match existing {
                Some(existing) => {
                    let props = self.replacement(&name, &existing.props, &change, has_objects)?;
                    self.check_index(Some(&existing.props), &props)?;
                    TypeRecord { pending: Some(props.into()), ..existing }
                }
                None => {
                    let props = BucketProps::created(self.n_val_default, change.clone())?;
                    self.check_index(None, &props)?;
                    TypeRecord { active: false, ..TypeRecord::active(props) }
                }
            };
            Ok(Some(Change::Type(name.clone(), record)))
        })
        .await
    }

    /// Activates a type. It is no error if it is active already.
    ///
    /// # Errors
    /// When there is no such type, when it would change the meaning of what a ready-made type holds, or when the change
    /// cannot be written.
    pub async fn activate_type(&self, name: Bytes) -> Result<(), TypeError> {
        if name == DEFAULT_TYPE {
            return Ok(());
        }
        let has_objects = self.is_ready_made_with_objects(&name).await?;
        self.change(|| {
            let existing = self.record(&name).ok_or(TypeError::Undefined)?;
            let props = match existing.pending {
                Some(pending) => {
                    self.check_replacement(&name, &existing.props, &pending, has_objects)?;
                    pending
                }
                None if existing.active => return Ok(None),
                None => existing.props,
            };
            Ok(Some(Change::Type(name.clone(), TypeRecord::active(props))))
        })
        .await
    }

    /// A type as administrators see it: a ready-made one that they have created waits for its activation.
    pub(crate) fn created_type(&self, name: &[u8]) -> Option<BucketType> {
        let pending = self.record(name).and_then(|record| record.pending);
        pending.map(|props| BucketType { props: (*props).clone(), active: false }).or_else(|| self.find_type(name))
    }

    /// Creates and activates a type. If it is active already, it gets the properties that the declaration names.
    pub(crate) async fn declare_type(&self, declared: &DeclaredType) -> Result<(), CreateError> {
        let has_objects = self.is_ready_made_with_objects(&declared.name).await?;
        self.change(|| self.declared_change(declared, has_objects)).await
    }

    /// Refuses the properties that [`Self::declare_type`] refuses, and writes nothing.
    pub(crate) async fn check_declaration(&self, declared: &DeclaredType) -> Result<(), CreateError> {
        let has_objects = self.is_ready_made_with_objects(&declared.name).await?;
        self.declared_change(declared, has_objects).map(drop)
    }

    fn declared_change(&self, declared: &DeclaredType, has_objects: bool) -> Result<Option<Change>, CreateError> {
        let DeclaredType { name, change, props } = declared;
        let existing = self.record(name).filter(|existing| existing.active);
        let record = TypeRecord::active(match &existing {
            None => props.clone(),
            Some(existing) if existing.ready_made => self.replacement(name, &existing.props, change, has_objects)?,
            Some(existing) => match other_kind(&existing.props, props) {
                Some(property) => {
                    return Err(
                        refusal(property, format!("the type is active, so its {property} cannot change")).into()
                    );
                }
                None => existing.props.changed(change.clone(), false)?,
            },
        });
        let existing = existing.map(|existing| TypeRecord { is_legacy: false, ..existing });
        Ok((existing.as_ref() != Some(&record)).then(|| Change::Type(name.clone(), record)))
    }

    /// The new properties of a ready-made type. If its kind stays, so do the properties that `change` does not name:
    /// an operator may have updated them.
    fn replacement(
        &self,
        name: &[u8],
        old: &BucketProps,
        change: &PropsChange,
        has_objects: bool,
    ) -> Result<BucketProps, PropsError> {
        let mut new = BucketProps::created(self.n_val_default, change.clone())?;
        if other_kind(old, &new).is_none() {
            let mut properties = old.properties();
            properties.retain(|kept| change.properties.iter().all(|given| given.name() != kept.name()));
            properties.extend_from_slice(&change.properties);
            new = BucketProps::created(self.n_val_default, PropsChange { properties })?;
        }
        self.check_replacement(name, old, &new, has_objects)?;
        Ok(new)
    }

    /// The ready-made types that nobody has created, changed or written to. A new node of Riak would not have them.
    pub(crate) async fn unused_types(&self) -> Result<Vec<&'static str>, StoreError> {
        let mut unused = Vec::new();
        for (name, _) in DEFAULT_TYPES {
            let is_untouched = |record: TypeRecord| {
                record.ready_made && record.pending.is_none() && looks_ready_made(name.as_bytes(), &record.props)
            };
            if self.record(name.as_bytes()).is_some_and(is_untouched)
                && !self.has_buckets_with_props(name.as_bytes())
                && !self.is_ready_made_with_objects(&name.into()).await?
            {
                unused.push(name);
            }
        }
        Ok(unused)
    }

    fn has_buckets_with_props(&self, name: &[u8]) -> bool {
        self.shared.known().buckets.keys().any(|bucket| bucket.bucket_type == name)
    }

    /// Whether a bucket has properties of its own.
    pub(crate) fn has_own_props(&self, bucket: &BucketName) -> bool {
        self.shared.known().buckets.contains_key(bucket)
    }

    async fn is_ready_made_with_objects(&self, name: &Bytes) -> Result<bool, StoreError> {
        if !self.record(name).is_some_and(|record| record.ready_made) {
            return Ok(false);
        }
        let mut receipt = Receipt::default();
        let buckets = self.shared.store.buckets(name, None, 1, &mut receipt).await?;
        receipt.await?;
        Ok(!buckets.is_empty())
    }

    /// Checks that all that a ready-made type holds keeps its meaning with new properties.
    fn check_replacement(
        &self,
        name: &[u8],
        old: &BucketProps,
        new: &BucketProps,
        has_objects: bool,
    ) -> Result<(), PropsError> {
        let Some(property) = other_meaning(old, new) else { return Ok(()) };
        // A bucket with its own properties has a copy of the old ones.
        if !has_objects && !self.has_buckets_with_props(name) {
            return Ok(());
        }
        let text = format!(
            "already_active: this predefined type has objects or bucket properties, so its {property} cannot change. \
             Choose another name, or start a new server with create_default_types = false"
        );
        Err(refusal(property, text))
    }
}

fn check_name(name: &[u8]) -> Result<(), CreateError> {
    if name == DEFAULT_TYPE || name == LEDGER_TYPE { Err(CreateError::Reserved) } else { Ok(()) }
}

/// The property that makes these two different kinds of types, if there is one.
fn other_kind(old: &BucketProps, new: &BucketProps) -> Option<&'static str> {
    let differences = [
        ("datatype", old.datatype != new.datatype),
        ("write_once", old.is_write_once() != new.is_write_once()),
        ("consistent", old.consistent.unwrap_or(false) != new.consistent.unwrap_or(false)),
    ];
    differences.into_iter().find_map(|(property, differs)| differs.then_some(property))
}

/// The property by which stored objects would be misread, if there is one.
fn other_meaning(old: &BucketProps, new: &BucketProps) -> Option<&'static str> {
    other_kind(old, new).or((new.hll_precision() > old.hll_precision()).then_some("hll_precision"))
}

fn refusal(property: &str, text: String) -> PropsError {
    PropsError(vec![PropertyError::new(property, Reason::Text(text))])
}
