//! The health and the metrics of the server, for all front ends.

use std::sync::Arc;

use super::health::{Checked, Health};
use super::measure::Measure;
use super::top::Top;
use super::top::snapshot::Snapshot;
use super::{log_queue, metrics, process, requests, tally, task, traffic};

/// The health and the metrics of the server. Clones share them.
#[derive(Clone)]
pub struct Report {
    /// The checks that say whether the server is ready.
    pub health: Health,
    parts: Arc<dyn Fn() -> Vec<Measure> + Send + Sync>,
    top: Arc<Top>,
}

impl Report {
    /// A report with these checks. `parts` returns the metrics of other modules, such as the store.
    pub fn new(health: Health, parts: impl Fn() -> Vec<Measure> + Send + Sync + 'static) -> Self {
        Self { health, parts: Arc::new(parts), top: Arc::default() }
    }

    pub(crate) fn with_top(self, top: Top) -> Self {
        Self { top: Arc::new(top), ..self }
    }

    /// Samples the server's activity, which takes a second or a few.
    pub(crate) async fn top(&self) -> Arc<Snapshot> {
        self.top.sample(&|| self.measures()).await
    }

    /// The current values of all metrics.
    pub fn measures(&self) -> Vec<Measure> {
        let mut measures = (self.parts)();
        let ready = |checked: Checked| Measure::labelled(&metrics::READY, checked.name, checked.problem.is_none());
        measures.extend(self.health.check().into_iter().map(ready));
        measures.push(Measure::new(&metrics::PANICS, task::panics()));
        measures.push(Measure::labelled(&metrics::BUILD_INFO, env!("CARGO_PKG_VERSION"), 1_u64));
        measures.extend(log_queue::measures());
        measures.extend(process::measures());
        measures.extend(traffic::measures());
        measures.extend(tally::measures());
        measures.extend(requests::measures());
        measures
    }
}

/// A report without checks and without the metrics of other modules.
impl Default for Report {
    fn default() -> Self {
        Self::new(Health::default(), Vec::new)
    }
}
