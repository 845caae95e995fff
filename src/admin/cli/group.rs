//! `ombak map group`: shows and changes the group of a member.

use std::path::Path;

use clap::Subcommand;
use serde_json::json;

use super::call::call;
use super::outcome::FAILED;
use super::{CliError, CliOutcome};
use crate::admin::control::{ClusterStatus, ControlRequest, GroupStatus};

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// Show the group's election term, primary and members, and list the groups in the cluster. The exit code is 1 if
    /// this member is not ready
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Remove a permanently stopped member from the group
    Remove {
        /// Name of the member (its group_member setting)
        member: String,
    },
    /// Recover the group from this member's data after all in-sync members are lost. Without --force, the command only
    /// reports what would be lost
    Recover {
        /// Perform the recovery, discarding all writes that this member lacks
        #[arg(long)]
        force: bool,
    },
}

pub(super) async fn run(command: &GroupCommand, data_dir: &Path) -> Result<CliOutcome, CliError> {
    match command {
        GroupCommand::Status { json } => {
            let status: GroupStatus = call(data_dir, &ControlRequest::GroupStatus).await?;
            let outcome = if *json { CliOutcome::json(&json!(status)) } else { CliOutcome::done(table(&status)) };
            Ok(CliOutcome { exit_code: if status.problem.is_some() { FAILED } else { 0 }, ..outcome })
        }
        GroupCommand::Remove { member } => {
            call::<()>(data_dir, &ControlRequest::GroupRemove { member: member.clone() }).await?;
            Ok(CliOutcome::done(format!("{member} is removed\n")))
        }
        GroupCommand::Recover { force } => {
            let loss: String = call(data_dir, &ControlRequest::GroupRecover { is_forced: *force }).await?;
            Ok(match force {
                true => CliOutcome::done(loss + "Recovery complete: this member is becoming the primary.\n"),
                false => CliOutcome {
                    exit_code: FAILED,
                    ..CliOutcome::done(loss + "Nothing was changed. Pass --force to perform the recovery.\n")
                },
            })
        }
    }
}

fn table(status: &GroupStatus) -> String {
    let GroupStatus { group, member, role, term, in_sync_min, .. } = status;
    let mut text =
        format!("group {group}, term {term}; a write needs {in_sync_min} in sync\nthis member: {member}, {role}");
    let mut rows = vec![["member", "address", "state", "behind", ""].map(str::to_owned)];
    for member in &status.members {
        let state = match (&member.address, member.in_sync) {
            (Some(_), true) if status.primary.as_ref() == Some(&member.name) => "primary",
            (Some(_), true) => "in sync",
            (Some(_), false) => "not in sync",
            (None, true) => "away, in sync",
            (None, false) => "away",
        };
        let (address, behind) =
            (or_dash(member.address.clone()), or_dash(member.behind.map(|count| count.to_string())));
        rows.push([member.name.clone(), address, state.to_owned(), behind, member.problem.clone().unwrap_or_default()]);
    }
    text += &status.problem.as_ref().map_or("\n\n".to_owned(), |problem| format!(", not ready: {problem}\n\n"));
    text += &aligned(&rows, 3);
    text + &status.cluster.as_ref().map(cluster_table).unwrap_or_default()
}

fn cluster_table(cluster: &ClusterStatus) -> String {
    let mut rows = vec![["group", "partitions", "term", "primary", "address", "in sync"].map(str::to_owned)];
    for group in cluster.groups.iter().cloned() {
        let in_sync = Some(group.in_sync.join(", ")).filter(|names| !names.is_empty());
        let [primary, address, in_sync] = [group.primary, group.address, in_sync].map(or_dash);
        rows.push([group.name, group.partitions, group.term.to_string(), primary, address, in_sync]);
    }
    let mut text = format!("\ncluster {}", cluster.name);
    text.extend(cluster.unclaimed.iter().map(|partitions| format!("; no group has the partitions {partitions}")));
    text.extend(cluster.problem.iter().map(|problem| format!("; the other groups may have changed: {problem}")));
    text + "\n\n" + &aligned(&rows, 2)
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

/// The column `numbers` is aligned to the right.
fn aligned<const COLUMNS: usize>(rows: &[[String; COLUMNS]], numbers: usize) -> String {
    let cell = |(column, text): (usize, &String)| {
        let width = rows.iter().map(|row| row[column].len()).max().unwrap_or_default();
        if column == numbers { format!("{text:>width$}  ") } else { format!("{text:width$}  ") }
    };
    let line =
        |row: &[String; COLUMNS]| row.iter().enumerate().map(cell).collect::<String>().trim_end().to_owned() + "\n";
    rows.iter().map(line).collect()
}
