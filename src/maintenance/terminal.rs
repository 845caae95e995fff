//! Shows progress on standard error if that is a terminal, and findings on standard output.

use std::io::{self, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::store::embedded::offline::Observer;

const SPINNER_INTERVAL: Duration = Duration::from_millis(100);

/// A progress bar, which goes when this is dropped.
pub(super) struct Terminal(ProgressBar);

impl Terminal {
    pub(super) fn new() -> Self {
        Self(ProgressBar::new(0).with_style(style("{msg} {wide_bar} {percent}% {elapsed}")))
    }
}

impl Observer for Terminal {
    fn begin(&self, step: &'static str, total: u64) {
        self.0.update(|bar| {
            bar.set_len(total);
            bar.set_pos(0);
        });
        self.0.set_message(step);
    }

    fn advance(&self, units: u64) {
        self.0.inc(units);
    }

    fn found(&self, line: &str) {
        // The work goes on if nobody reads its output.
        let _ = self.0.suspend(|| writeln!(io::stdout(), "{line}"));
    }
}

/// Shows work of unknown length, until the result is dropped.
pub(super) fn spinner(step: &'static str) -> ProgressBar {
    let spinner = ProgressBar::new_spinner().with_style(style("{spinner} {msg} {elapsed}")).with_message(step);
    spinner.enable_steady_tick(SPINNER_INTERVAL);
    spinner
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
