//! `ombak map group`: shows and changes the group of a member.

use std::fmt::Write;
use std::path::Path;

use clap::Subcommand;
use serde_json::json;

use super::call::call;
use super::outcome::FAILED;
use super::{CliError, Outcome};
use crate::control::{GroupStatus, Request};

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// Print the term, the primary and the state of each member; the exit code is 1 if this member is not ready
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Take a member that has stopped for good out of the group
    Remove {
        /// Its group_member
        member: String,
    },
    /// Say what is lost if this member's maps become those of the group; for when no member in sync comes back
    Recover {
        /// Do it
        #[arg(long)]
        force: bool,
    },
}

pub(super) async fn run(command: &GroupCommand, data_dir: &Path) -> Result<Outcome, CliError> {
    match command {
        GroupCommand::Status { json } => {
            let status: GroupStatus = call(data_dir, &Request::GroupStatus).await?;
            let outcome = if *json { Outcome::json(&json!(status)) } else { Outcome::done(table(&status)) };
            Ok(Outcome { exit_code: if status.problem.is_some() { FAILED } else { 0 }, ..outcome })
        }
        GroupCommand::Remove { member } => {
            call::<()>(data_dir, &Request::GroupRemove { member: member.clone() }).await?;
            Ok(Outcome::done(format!("{member} is removed\n")))
        }
        GroupCommand::Recover { force } => {
            let loss: String = call(data_dir, &Request::GroupRecover { is_forced: *force }).await?;
            Ok(match force {
                true => Outcome::done(loss + "The recovery is made: this member takes over.\n"),
                false => {
                    Outcome { exit_code: FAILED, ..Outcome::done(loss + "Nothing was changed: --force does it.\n") }
                }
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
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let (address, behind) =
            (or_dash(member.address.clone()), or_dash(member.behind.map(|count| count.to_string())));
        rows.push([member.name.clone(), address, state.to_owned(), behind, member.problem.clone().unwrap_or_default()]);
    }
    text += &status.problem.as_ref().map_or("\n\n".to_owned(), |problem| format!(", not ready: {problem}\n\n"));
    let [a, b, c, d] = [0, 1, 2, 3].map(|column| rows.iter().map(|row| row[column].len()).max().unwrap_or_default());
    for [name, address, state, behind, problem] in &rows {
        // Writing to a string cannot fail.
        let _ =
            writeln!(text, "{}", format!("{name:a$}  {address:b$}  {state:c$}  {behind:>d$}  {problem}").trim_end());
    }
    text
}
