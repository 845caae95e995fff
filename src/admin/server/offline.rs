//! An engine without listeners, for commands that also work while no server runs.

use std::io::Write;
use std::sync::Arc;

use super::archive::storage;
use super::error::ServerError;
use super::options::engine_options;
use super::stores::OpenStore;
use crate::admin::config::Settings;
use crate::engine::{DeleteMode, Engine, EngineOptions};
use crate::store::embedded::Idleness;

/// Opens the configured store, works on it, and closes it.
pub(crate) async fn with_engine<T>(
    settings: &Settings,
    work: impl AsyncFnOnce(&Engine) -> T,
) -> Result<T, ServerError> {
    let store = OpenStore::open(settings, Arc::new(Idleness::new(0)), false).await?;
    let config = &store.adopted.as_ref().unwrap_or(settings).config;
    let opened = store.shipped().map(|(store, backlog)| (store.position(), backlog));
    // The server decides about these, and may have another configuration.
    let mut options =
        EngineOptions { delete_mode: DeleteMode::Keep, create_default_types: false, ..engine_options(config) };
    options.expiry.sweeps = false;
    let done = match Engine::start(store.objects(), options).await {
        Ok(engine) => Ok(work(&engine).await),
        Err(cause) => Err(ServerError::Engine { data_dir: config.data_dir.clone(), cause }),
    };
    store.close().await;
    if opened.is_some_and(|(position, it)| it.state().position > position && it.state().data_since_us.is_some())
        && let Ok(storage) = storage(settings, &settings.config.archive_url)
        && let Err(error) = store.lineage.withdraw_clean_stop(&storage).await
    {
        let advice = "the archive does not know of these writes, so start this server before you promote a standby";
        let _ = writeln!(std::io::stderr(), "ombak: warning: {advice}: {error}");
    }
    done
}
