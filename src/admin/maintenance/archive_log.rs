//! `ombak archive log`: lists the archived writes to a bucket.

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use serde_json::json;

use super::directory::failed;
use super::{DAMAGED, archive_url};
use crate::admin::cli::{CliError, CliOutcome, ListPrinter, parse_bucket, warn, warn_if_type};
use crate::admin::config::{Settings, parse_history};
use crate::backup::archive::{LogCoverage, LogQuery, LoggedWrite, Moment};

const OUTPUT: &str = "\
Each line shows the time of a write, its kind, its key, and the time to pass to `ombak restore --at` to get the state just
before the write. The kinds are put, update (of a data type), delete, and purge (removal of an expired object or a
tombstone). The exit code is 3 if the archive lacks part of the requested period.";

#[derive(Debug, Args)]
#[command(after_help = OUTPUT)]
pub(crate) struct ArchiveLogArgs {
    /// Bucket type and bucket, or a bucket of the type `default`
    #[arg(value_name = "TYPE/BUCKET")]
    bucket: OsString,
    /// List only the writes to this key
    #[arg(long)]
    key: Option<OsString>,
    /// List only the writes at or after this time, such as 2030-01-31T14:05:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<Moment>,
    /// List only the writes at or before this time
    #[arg(long, value_name = "TIME")]
    until: Option<Moment>,
    /// The archive, as `s3://BUCKET/PREFIX` or `file:///DIR` [default: archive_url, or else standby_of_archive]
    #[arg(long)]
    url: Option<String>,
    /// List this history and its ancestors [default: the current history]
    #[arg(long, value_name = "NAME", value_parser = parse_history)]
    history: Option<u64>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl ArchiveLogArgs {
    pub(super) async fn run(&self, settings: &Settings) -> Result<CliOutcome, CliError> {
        let (query, storage) = (self.query()?, archive_url::open(settings, self.url.as_ref())?);
        warn_if_type(Some(&self.bucket), &settings.config.data_dir).await;
        let (mut list, mut is_empty) = (ListPrinter::new("writes", self.json), true);
        let listing = query.run(&storage, |write| {
            is_empty = false;
            match print(&mut list, &write) {
                Ok(true) => ControlFlow::Continue(()),
                ended => ControlFlow::Break(ended),
            }
        });
        let LogCoverage { from, to, gaps } = match listing.await {
            Ok(ControlFlow::Continue(coverage)) => coverage,
            Ok(ControlFlow::Break(ended)) => return ended.map(|_| CliOutcome::default()),
            Err(error) => {
                list.finish_with(&[("error", json!(error.to_string()))])?;
                return Err(failed(error));
            }
        };
        list.finish_with(&[("from", json!(from.to_string())), ("to", json!(to.to_string())), ("gaps", json!(gaps))])?;
        if !self.json {
            let result = if is_empty { "no matching writes; " } else { "" };
            warn(format_args!("{result}the archived log starts at {from} and ends at {to}"));
        }
        gaps.iter().for_each(|gap| warn(format_args!("the list is incomplete: {gap}")));
        Ok(CliOutcome { exit_code: if gaps.is_empty() { 0 } else { DAMAGED }, ..CliOutcome::default() })
    }

    fn query(&self) -> Result<LogQuery, CliError> {
        let Self { since, until, history, .. } = *self;
        if since.zip(until).is_some_and(|(since, until)| since > until) {
            return Err(CliError::Argument { argument: "--since", reason: "must not be after --until".to_owned() });
        }
        let key = self.key.clone().map(|key| key.into_vec().into());
        Ok(LogQuery { history, bucket: parse_bucket(&self.bucket)?, key, since, until })
    }
}

/// Returns whether the output still has a reader.
fn print(list: &mut ListPrinter, write: &LoggedWrite) -> Result<bool, CliError> {
    let (time, restore_at) = (write.time.to_string(), write.restore_at().to_string());
    list.push(&[time.as_bytes(), write.kind.as_bytes(), &write.key, restore_at.as_bytes()], || {
        let key = ListPrinter::json_name(&write.key);
        json!({ "time": time, "kind": write.kind, "key": key, "restore_at": restore_at, "history": write.history })
    });
    list.flush()
}
