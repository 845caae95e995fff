//! Shows progress on standard error if that is a terminal, and findings on standard output.

use std::io::{self, Write};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::store::embedded::offline::Observer;

const BAR: &str = "{msg} {wide_bar} {percent}% {elapsed}";
const SPINNER_INTERVAL: Duration = Duration::from_millis(100);

/// A progress bar, which goes when this is dropped.
pub(super) struct Terminal(ProgressBar);

impl Terminal {
    pub(super) fn new() -> Self {
        Self(ProgressBar::new(0).with_style(style(BAR)))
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

/// Shows work of so many steps, from its first one until the result is dropped.
pub(super) fn bar(step: &'static str, total: u64) -> ProgressBar {
    ProgressBar::new(total).with_style(style(BAR)).with_message(step)
}

/// Shows work of unknown length, until the result is dropped.
pub(super) fn spinner(step: &'static str) -> ProgressBar {
    let spinner = ProgressBar::new_spinner().with_style(style("{spinner} {msg} {elapsed}")).with_message(step);
    spinner.enable_steady_tick(SPINNER_INTERVAL);
    spinner
}

/// Updates a spinner, which becomes a bar once it is known how far the work is.
pub(super) fn show_progress(spinner: &ProgressBar, message: String, percent: Option<u8>) {
    if let Some(percent) = percent {
        if spinner.length().is_none() {
            spinner.set_style(style(BAR));
            spinner.set_length(100);
        }
        spinner.set_position(percent.into());
    }
    spinner.set_message(message);
}

/// Shows the bytes that were read of an input, whose size may be known.
pub(super) fn bytes_bar(size_bytes: Option<u64>) -> ProgressBar {
    match size_bytes {
        Some(size_bytes) => ProgressBar::new(size_bytes).with_style(style("{bytes} {wide_bar} {percent}% {elapsed}")),
        None => ProgressBar::new_spinner().with_style(style("{spinner} {bytes} {elapsed}")),
    }
}

pub(super) fn objects_text(count: u64) -> String {
    format!("{count} object{}", if count == 1 { "" } else { "s" })
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
