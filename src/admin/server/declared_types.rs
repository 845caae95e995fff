//! Creates the bucket types that the configuration asks for.

use std::convert::Infallible;

use tokio::sync::SetOnce;

use super::error::ServerError;
use crate::admin::config::{Config, Declaration, Settings, declarations};
use crate::admin::control::props_warnings::{index_warning, missing_index, unreached_buckets};
use crate::admin::control::{creation_refusal, declared_type};
use crate::engine::{Buckets, CreateError, DeclaredType, EngineError};
use crate::store::Fence;
use crate::support::receipt::StoreError;

/// Declarations that are valid by themselves.
pub(super) struct DeclaredTypes(Vec<(Declaration, DeclaredType)>);

impl DeclaredTypes {
    /// Reads and checks them. This needs no store.
    pub(super) fn read(settings: &Settings, warnings: &mut Vec<String>) -> Result<Self, ServerError> {
        let all = declarations(&settings.config.bucket_types, &settings.config.bucket_types_dir, warnings);
        let check =
            |given: Declaration| match declared_type(&given.name, &given.props_json, settings.config.n_val_default) {
                Ok(checked) => Ok((given, checked)),
                Err(reason) => Err(about(&given, &reason)),
            };
        all.and_then(|all| all.into_iter().map(check).collect()).map(Self).map_err(ServerError::BucketType)
    }

    /// The warnings that a server without search indexes would log.
    pub(super) fn index_warnings(&self, has_search: bool) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(move |(given, checked)| {
            index_warning(checked.change(), has_search, |_| false).map(|warning| about(given, &warning))
        })
    }

    /// Creates the ready-made types if they are wanted, and then the declared ones. Then updates the properties that
    /// buckets inherit, which may be out of date after an upgrade, a crash or a change of `bucket_defaults`.
    pub(super) async fn create(&self, buckets: &Buckets, config: &Config) -> Result<(), ServerError> {
        let refused =
            |given: &Declaration, error: CreateError| ServerError::BucketType(about(given, &creation_refusal(error)));
        // A type cannot be removed, so none is written unless all fit the stored ones.
        for (given, checked) in &self.0 {
            buckets.check_declaration(checked).await.map_err(|error| refused(given, error))?;
        }
        if config.create_default_types {
            let declared: Vec<_> = self.0.iter().map(|(_, checked)| checked).collect();
            match buckets.create_default_types(&declared).await {
                Err(EngineError::Store(error)) if warn_if_partitioned(&error) => return Ok(()),
                created => created.map_err(|cause| ServerError::Engine { data_dir: config.data_dir.clone(), cause })?,
            }
        }
        for (given, checked) in &self.0 {
            let before = buckets.type_props(given.name.as_bytes()).map(|props| props.properties()).unwrap_or_default();
            match buckets.declare_type(checked).await {
                Err(CreateError::Store(error)) if warn_if_partitioned(&error) => return Ok(()),
                declared => declared.map_err(|error| refused(given, error))?,
            }
            let mut changed = checked.change().clone();
            changed.properties.retain(|property| !before.contains(property));
            let unreached = unreached_buckets(buckets, &given.name, &changed);
            for warning in missing_index(buckets, checked.change()).into_iter().chain(unreached) {
                tracing::warn!("{}", about(given, &warning));
            }
        }
        // A server with a full disk must still start.
        if let Err(error) = buckets.update_inherited_props(None).await {
            tracing::warn!(%error,
                "cannot update the properties that buckets inherit from their types; the next startup will try again"
            );
        }
        Ok(())
    }

    /// Creates the declared types once a standby is promoted. `made` gets the reason of a failure.
    pub(super) async fn create_once_open(
        &self,
        fence: &Fence,
        buckets: &Buckets,
        config: &Config,
        made: &SetOnce<Option<String>>,
    ) -> Infallible {
        const FAILED: &str = "cannot create the bucket types declared in the configuration. The next startup will \
             fail unless this error is fixed";
        fence.opened().await;
        let failure = self.create(buckets, config).await.err().inspect(|error| tracing::error!(%error, "{FAILED}"));
        drop(made.set(failure.map(|error| format!("{FAILED}: {error}"))));
        std::future::pending().await
    }
}

/// Returns whether a change failed because of a network partition, which must not keep a server from starting.
fn warn_if_partitioned(error: &StoreError) -> bool {
    let is_partitioned = *error == StoreError::DatacenterUnreachable;
    if is_partitioned {
        tracing::warn!(
            "the configured bucket types differ from the stored ones, which cannot be changed while a datacenter is \
             unreachable. Using the stored types: restart a server later to apply the configuration"
        );
    }
    is_partitioned
}

fn about(Declaration { name, source, .. }: &Declaration, text: &str) -> String {
    format!("bucket type {name:?} ({source}): {text}")
}
