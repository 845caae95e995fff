//! `ombak top`: asks the server for a sample of its activity each second, and prints it.

use std::io::{self, IsTerminal};
use std::path::Path;

use clap::Args;
use rustix::termios::tcgetwinsize;
use serde_json::json;

use super::call::call;
use super::output::write;
use super::{CliError, CliOutcome, top_text};
use crate::admin::control::ControlRequest;
use crate::domain::printable;
use crate::support::telemetry::top::snapshot::Snapshot;

#[derive(Debug, Args)]
#[command(after_help = "\
The display refreshes each second until you press Ctrl-C. In a terminal, the lists are shortened to
fit the window. Use --once to see up to 20 entries of each.

Each item of a batch or transaction counts for its own bucket and key. Watches and change feeds are
not listed as running requests. Of the requests on a Protocol Buffers connection that wait for
durability, only the oldest is listed.

Bucket sizes are estimated from the indexes of the table files and a sample of object headers.
`other` includes smaller buckets, deleted data, change feeds, Atomix maps, and any huge objects that
the sample missed.")]
pub(crate) struct TopArgs {
    /// Print one sample and exit
    #[arg(long)]
    once: bool,
    /// Print each sample as a line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(args: &TopArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    loop {
        let snapshot: Snapshot = call(data_dir, &ControlRequest::Top).await?;
        let text = if args.json {
            printable::line(json!(snapshot).to_string()) + "\n"
        } else if args.once {
            top_text::plain(&snapshot)
        } else if io::stdout().is_terminal() {
            let window = tcgetwinsize(io::stdout()).ok().filter(|window| window.ws_row > 0 && window.ws_col > 0);
            let (columns, rows) = window.map_or((80, 24), |window| (window.ws_col, window.ws_row));
            top_text::screen(&snapshot, columns.into(), rows.into())
        } else {
            top_text::plain(&snapshot) + "\n"
        };
        if !write(text.as_bytes())? || args.once {
            return Ok(CliOutcome::default());
        }
    }
}
