//! `ombak serve`

use std::error::Error;

use super::logging;
use crate::admin::config::Settings;
use crate::admin::server;

/// Is told the memory of the store in bytes, before the server starts.
pub(super) type BeforeServing = fn(u64);

pub(super) fn serve(settings: &Settings, before_serving: BeforeServing) -> Result<(), Box<dyn Error>> {
    before_serving(server::options::store_memory_bytes(&settings.config));
    let (runtime, idleness) = server::runtime(&settings.config)?;
    runtime.block_on(async {
        let traces = logging::set_up(&settings.config)?;
        let served = server::serve(settings, idleness).await;
        traces.end().await;
        Ok(served?)
    })
}
