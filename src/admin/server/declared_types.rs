//! Creates the bucket types that the configuration asks for.

use std::convert::Infallible;

use tokio::sync::SetOnce;

use super::error::{ServerError, StartError};
use crate::admin::config::{Config, Declaration, Settings, declarations};
use crate::admin::control::{creation_refusal, declared_type};
use crate::engine::{Buckets, CreateError, DeclaredType, EngineError};
use crate::store::Fence;
use crate::support::receipt::{Cause, StoreError};

/// Declarations that are valid by themselves.
pub(super) struct DeclaredTypes(Vec<(Declaration, DeclaredType)>);

impl DeclaredTypes {
    /// Reads and checks them. This needs no store.
    pub(super) fn read(settings: &Settings, warnings: &mut Vec<String>) -> Result<Self, StartError> {
        let all = declarations(&settings.extra.bucket_types, &settings.extra.bucket_types_dir, warnings);
        let check =
            |given: Declaration| match declared_type(&given.name, &given.props_json, settings.config.n_val_default) {
                Ok(checked) => Ok((given, checked)),
                Err(reason) => Err(about(&given, &reason)),
            };
        all.and_then(|all| all.into_iter().map(check).collect()).map(Self).map_err(StartError::BucketType)
    }

    /// Creates the ready-made types if they are wanted, and then the declared ones.
    pub(super) async fn create(&self, buckets: &Buckets, config: &Config) -> Result<(), StartError> {
        let refused =
            |given: &Declaration, error: CreateError| StartError::BucketType(about(given, &creation_refusal(error)));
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
            match buckets.declare_type(checked).await {
                Err(CreateError::Store(error)) if warn_if_partitioned(&error) => return Ok(()),
                declared => declared.map_err(|error| refused(given, error))?,
            }
        }
        Ok(())
    }

    /// Does the same once a standby is promoted. `made` gets the reason of a failure.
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
        let failure = self
            .create(buckets, config)
            .await
            .err()
            .inspect(|error| tracing::error!(target: "ombak::server::declared_types", %error, "{FAILED}"));
        drop(made.set(failure.map(|error| format!("{FAILED}: {error}"))));
        std::future::pending().await
    }
}

/// Returns whether a change failed because of a network partition, which must not keep a server from starting.
fn warn_if_partitioned(error: &StoreError) -> bool {
    let is_partitioned = Cause::of(error) == Some(Cause::DatacenterUnreachable);
    if is_partitioned {
        tracing::warn!(
            target: "ombak::server::declared_types",
            "the configured bucket types differ from the stored ones, which cannot be changed while a datacenter is \
             unreachable. Using the stored types: restart a server later to apply the configuration"
        );
    }
    is_partitioned
}

fn about(Declaration { name, source, .. }: &Declaration, text: &str) -> String {
    format!("bucket type {name:?} ({source}): {text}")
}
