//! An engine without listeners, for commands that also work while no server runs.

use std::io::Write;
use std::sync::Arc;

use super::archive::storage;
use super::error::ServerError;
use super::options::{budget, engine_options, expiry_options, key_limits};
use super::stores::OpenStore;
use crate::admin::config::Settings;
use crate::engine::{DeleteMode, Engine, EngineOptions, ExpiryOptions};
use crate::store::embedded::Idleness;

/// Opens the configured store, works on it, and closes it.
///
/// # Errors
/// When the store cannot be opened.
pub(crate) async fn with_engine<T>(
    settings: &Settings,
    work: impl AsyncFnOnce(&Engine) -> T,
) -> Result<T, ServerError> {
    let config = &settings.config;
    let store = OpenStore::open(settings, Arc::new(Idleness::new(0)), false).await?;
    let opened = store.shipped().map(|(store, backlog)| (store.position(), backlog));
    // The server decides about these, and may have another configuration.
    let options =
        EngineOptions { delete_mode: DeleteMode::Keep, create_default_types: false, ..engine_options(config) };
    let expiry = ExpiryOptions { sweeps: false, ..expiry_options(settings) };
    let done = match Engine::start_within(store.objects(), options, expiry, budget(config), key_limits(settings)).await
    {
        Ok(engine) => Ok(work(&engine).await),
        Err(cause) => Err(ServerError::Engine { data_dir: config.data_dir.clone(), cause }),
    };
    store.close().await;
    if opened.is_some_and(|(position, it)| it.state().position > position && it.state().data_since_us.is_some())
        && let Ok(storage) = storage(settings, &settings.extra.archive_url)
        && let Err(error) = store.lineage.withdraw_clean_stop(&storage).await
    {
        let advice = "the archive does not know of these writes, so start this server before you promote a standby";
        let _ = writeln!(std::io::stderr(), "ombak: warning: {advice}: {error}");
    }
    done
}
