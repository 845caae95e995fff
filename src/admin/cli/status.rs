//! `ombak status`: prints whether a server runs, and what its store does.

use std::io::{self, IsTerminal};
use std::path::Path;

use clap::Args;
use serde_json::json;

use super::call::call;
use super::node::TimeoutArgs;
use super::outcome::PROBLEM;
use super::status_summary::{memory_advice, summary};
use super::{CliError, CliOutcome};
use crate::admin::control::{self, ControlReply, ControlRequest, Notice};

/// Arguments of `status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Print JSON that includes all metrics
    #[arg(long)]
    pub(super) json: bool,
    /// Print the store's counters instead of a summary. This is the default when the output is not a terminal
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    pub(super) limit: TimeoutArgs,
}

pub(crate) async fn run(args: &StatusArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    args.limit.bound(report(args, data_dir)).await
}

pub(super) async fn report(args: &StatusArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let mut reply = control::ask(data_dir, &ControlRequest::Status).await?;
    if let ControlReply::Failed { .. } = reply
        && let Ok(status @ ControlReply::Status { .. }) = control::ask(data_dir, &ControlRequest::StartupStatus).await
    {
        reply = status;
    }
    let notices: Vec<Notice> = call(data_dir, &ControlRequest::Notices).await?;
    let data_dir = data_dir.display();
    let ControlReply::Status {
        version,
        process_id,
        uptime_ms,
        listeners,
        writes,
        syncs,
        measures,
        metrics,
        failure,
        needs_restart,
    } = reply
    else {
        return Err(CliError::of_reply(reply));
    };
    let uptime_s = uptime_ms / 1000;
    let damaged = metrics["ombak_store_damaged"].as_array().into_iter().flatten();
    let damaged: Vec<&str> = damaged.filter_map(|measure| measure["file"].as_str()).collect();
    let has_problem = failure.is_some() || !damaged.is_empty() || notices.iter().any(|it| it.problem.is_some());
    let exit_code = if has_problem { PROBLEM } else { 0 };
    if args.json {
        let status = json!({
            "version": version,
            "process_id": process_id,
            "uptime_seconds": uptime_s,
            "serves": listeners,
            "failure": failure,
            "damaged_files": damaged,
            "notices": notices,
            "metrics": metrics,
        });
        return Ok(CliOutcome { text: format!("{status:#}\n"), exit_code, ..CliOutcome::default() });
    }
    let listeners: String = listeners.iter().map(|listener| format!("serves {listener}\n")).collect();
    let mut counts = listeners;
    for Notice { name, text, problem } in notices {
        counts.push_str(&format!("{name}: {text}\n"));
        counts.extend(problem.map(|problem| format!("{name}: PROBLEM: {problem}\n")));
    }
    let is_summary = !args.verbose && io::stdout().is_terminal();
    if is_summary {
        counts += &summary(uptime_s, &metrics);
    } else {
        // The store of a cluster has no log.
        if syncs > 0 {
            counts.push_str(&format!("{writes} writes made durable by {syncs} syncs of its log\n"));
        }
        measures.iter().for_each(|(what, number)| counts.push_str(&format!("{number} {what}\n")));
    }
    counts.extend(memory_advice(&metrics));
    for file in damaged {
        counts.push_str(&format!("{file} is damaged, and some requests fail: see `ombak repair --help`\n"));
    }
    let until = if needs_restart { "until it is restarted" } else { "until then" };
    let text = match failure {
        None if is_summary => {
            format!("Ombak {version} is running on data directory {data_dir} as process {process_id}\n{counts}")
        }
        None => format!(
            "Ombak {version} is running on data directory {data_dir} as process {process_id} for {uptime_s} s\n{counts}"
        ),
        Some(failure) => format!(
            "The store of data directory {data_dir} has failed; Ombak {version}, process {process_id}, started \
             {uptime_s} s ago, answers reads\n{counts}{failure}\nNothing can be written {until}\n"
        ),
    };
    Ok(CliOutcome { text, exit_code, ..CliOutcome::default() })
}
