//! `ombak bucket-type`: creates, activates, changes and lists bucket types. It prints the same text as `riak admin
//! bucket-type`.

use std::fmt::Write as _;
use std::path::Path;

use clap::Subcommand;

use super::call::call;
use super::outcome::FAILED;
use super::props::{read_props, server_warning};
use super::{CliError, CliOutcome};
use crate::admin::control::{self, BucketTypeEntry, BucketTypeState, ControlReply, ControlRequest, PropsProblem};
use crate::domain::printable::line;

#[derive(Debug, Clone, Subcommand)]
#[command(after_help = "\
Examples:
  ombak bucket-type create carts '{\"props\": {\"datatype\": \"set\"}}'
  ombak bucket-type activate carts
  ombak bucket-type status carts
  ombak bucket-type update carts '{\"props\": {\"n_val\": 1}}'
  ombak bucket-type list")]
pub(crate) enum BucketTypeCommand {
    /// Create a bucket type. This replaces any predefined or inactive type that has the same name
    #[command(override_usage = "ombak bucket-type create NAME ['{\"props\":{…}}']")]
    Create {
        /// Name of the bucket type
        name: String,
        /// Properties as JSON, such as {"props": {"datatype": "map"}}, or - to read standard input
        #[arg(value_name = "JSON")]
        props_json: Option<String>,
    },
    /// Activate a bucket type, so that clients can use it
    #[command(override_usage = "ombak bucket-type activate NAME")]
    Activate {
        /// Name of the bucket type
        name: String,
    },
    /// Change properties of a bucket type
    #[command(override_usage = "ombak bucket-type update NAME '{\"props\":{…}}'")]
    Update {
        /// Name of the bucket type
        name: String,
        /// Properties as JSON, such as {"props": {"n_val": 1}}, or - to read standard input. Durations accept units,
        /// such as "1d"
        #[arg(value_name = "JSON")]
        props_json: String,
    },
    /// Print a bucket type's status and properties
    #[command(override_usage = "ombak bucket-type status NAME [--json]")]
    Status {
        /// Name of the bucket type
        name: String,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// List all bucket types
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

pub(crate) async fn run(command: &BucketTypeCommand, data_dir: &Path) -> Result<CliOutcome, CliError> {
    run_without(command, data_dir, &[]).await
}

/// Runs a command for which some types do not exist.
pub(super) async fn run_without(
    command: &BucketTypeCommand,
    data_dir: &Path,
    hidden: &[String],
) -> Result<CliOutcome, CliError> {
    let mut warning = None;
    let mut read =
        |given: String| read_props(given.as_ref()).inspect(|props| warning = control::unknown_properties(props));
    let request = match command.to_owned() {
        BucketTypeCommand::Create { name, props_json } => {
            // As in Riak, an empty argument means no properties.
            let props_json = props_json.filter(|json| !json.is_empty()).map(read).transpose()?;
            ControlRequest::BucketTypeCreate { name, props_json }
        }
        BucketTypeCommand::Activate { name } => ControlRequest::BucketTypeActivate { name },
        BucketTypeCommand::Update { name, props_json } => {
            ControlRequest::BucketTypeUpdate { name, props_json: read(props_json)? }
        }
        BucketTypeCommand::Status { name, json: true } => {
            return Ok(CliOutcome::json(&call(data_dir, &ControlRequest::TypeProps { name }).await?));
        }
        BucketTypeCommand::Status { name, json: false } => ControlRequest::BucketTypeStatus { name },
        BucketTypeCommand::List { .. } => ControlRequest::BucketTypeList,
    };
    let mut reply = control::ask(data_dir, &request).await?;
    match (command, &mut reply) {
        (_, ControlReply::BucketTypeList { types }) => types.retain(|entry| !hidden.contains(&entry.name)),
        (BucketTypeCommand::Status { name, .. }, ControlReply::BucketTypeStatus { state, .. })
            if hidden.contains(name) =>
        {
            *state = BucketTypeState::Undefined;
        }
        _ => {}
    }
    let outcome = print(command, reply)?;
    if outcome.exit_code != 0 {
        return Ok(outcome);
    }
    let warnings = warning.into_iter().chain(server_warning(data_dir, request).await);
    Ok(CliOutcome { warning: warnings.reduce(|first, second| format!("{first}; {second}")), ..outcome })
}

fn print(command: &BucketTypeCommand, reply: ControlReply) -> Result<CliOutcome, CliError> {
    use BucketTypeCommand as Command;
    let refused = |text| Ok(CliOutcome { text, exit_code: FAILED, ..CliOutcome::default() });
    let lines = |reasons: &[String]| reasons.iter().map(line).collect::<Vec<_>>().join("\n");
    let name = &match command {
        Command::Create { name, .. }
        | Command::Activate { name }
        | Command::Update { name, .. }
        | Command::Status { name, .. } => line(name),
        Command::List { .. } => String::new(),
    };
    match (command, reply) {
        (Command::Create { .. }, ControlReply::BucketTypeCreated { none_active }) => {
            let mut text = format!("{name} created\n");
            if none_active {
                let _ = write!(
                    text,
                    "\nWARNING: After activating {name}, nodes in this cluster\n\
                     can no longer be downgraded to a version of Riak prior to 2.0\n"
                );
            }
            Ok(CliOutcome::done(text))
        }
        (Command::Create { .. }, ControlReply::BucketTypeRefused { reasons }) => {
            refused(format!("Error creating bucket type {name}:\n{}\n", lines(&reasons)))
        }
        (Command::Activate { .. }, ControlReply::BucketTypeActivated { none_active }) => {
            let mut text = format!("{name} has been activated\n");
            if none_active {
                text.push_str(
                    "\nWARNING: Nodes in this cluster can no longer be\n\
                     downgraded to a version of Riak prior to 2.0\n",
                );
            }
            Ok(CliOutcome::done(text))
        }
        (Command::Activate { .. }, ControlReply::BucketTypeStatus { state, .. }) => {
            refused(format!("{}\n", state_line(name, state)))
        }
        (Command::Update { .. }, ControlReply::BucketTypeUpdated) => Ok(CliOutcome::done(format!("{name} updated\n"))),
        (Command::Update { .. }, ControlReply::BucketTypeRefused { reasons }) => {
            refused(format!("Error updating bucket type {name}:\n{}\n", lines(&reasons)))
        }
        (Command::Create { .. } | Command::Update { .. }, ControlReply::BucketTypeBadProps { problem }) => {
            refused(format!("{}\n", bad_props_line(command, name, problem)))
        }
        (Command::Status { .. }, ControlReply::BucketTypeStatus { state, props }) => {
            let mut text = format!("{}\n", state_line(name, state));
            if state == BucketTypeState::Undefined {
                return refused(text);
            }
            text.push('\n');
            for (name, value) in props {
                let _ = writeln!(text, "{}: {}", line(name), line(value));
            }
            Ok(CliOutcome::done(text))
        }
        (Command::List { json }, ControlReply::BucketTypeList { mut types }) => {
            types.insert(0, BucketTypeEntry { name: "default".to_owned(), active: true });
            if *json {
                return Ok(CliOutcome::json(&serde_json::json!({ "types": types })));
            }
            let mut text = String::new();
            for entry in types {
                let state = if entry.active { "active" } else { "not active" };
                let _ = writeln!(text, "{} ({state})", line(entry.name));
            }
            Ok(CliOutcome::done(text))
        }
        (_, other) => Err(CliError::of_reply(other)),
    }
}

fn state_line(name: &str, state: BucketTypeState) -> String {
    let state = match state {
        BucketTypeState::Active => "is active",
        BucketTypeState::Ready => "has been created and may be activated",
        BucketTypeState::Undefined => "is not an existing bucket type",
    };
    format!("{name} {state}")
}

/// Riak's text for `update` says `create` if there are no properties, and has an extra colon if there is no JSON.
fn bad_props_line(command: &BucketTypeCommand, name: &str, problem: PropsProblem) -> String {
    match (command, problem) {
        (BucketTypeCommand::Update { .. }, PropsProblem::InvalidJson) => {
            format!("Cannot update bucket type: {name}: {problem}")
        }
        _ => format!("Cannot create bucket type {name}: {problem}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create() -> BucketTypeCommand {
        BucketTypeCommand::Create { name: "T".to_owned(), props_json: None }
    }

    fn update() -> BucketTypeCommand {
        BucketTypeCommand::Update { name: "T".to_owned(), props_json: "{}".to_owned() }
    }

    fn activate() -> BucketTypeCommand {
        BucketTypeCommand::Activate { name: "T".to_owned() }
    }

    fn status() -> BucketTypeCommand {
        BucketTypeCommand::Status { name: "T".to_owned(), json: false }
    }

    #[track_caller]
    fn check(command: BucketTypeCommand, reply: ControlReply, text: &str, failed: bool) {
        assert_eq!(
            print(&command, reply).unwrap(),
            CliOutcome { text: text.to_owned(), exit_code: failed.into(), ..CliOutcome::default() }
        );
    }

    #[test]
    fn successes_print_as_riak_prints_them() {
        check(create(), ControlReply::BucketTypeCreated { none_active: false }, "T created\n", false);
        check(
            create(),
            ControlReply::BucketTypeCreated { none_active: true },
            "T created\n\nWARNING: After activating T, nodes in this cluster\n\
             can no longer be downgraded to a version of Riak prior to 2.0\n",
            false,
        );
        check(activate(), ControlReply::BucketTypeActivated { none_active: false }, "T has been activated\n", false);
        check(
            activate(),
            ControlReply::BucketTypeActivated { none_active: true },
            "T has been activated\n\nWARNING: Nodes in this cluster can no longer be\n\
             downgraded to a version of Riak prior to 2.0\n",
            false,
        );
        check(update(), ControlReply::BucketTypeUpdated, "T updated\n", false);
        let prop = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let props = vec![prop("allow_mult", "true"), prop("r", "quorum")];
        check(
            status(),
            ControlReply::BucketTypeStatus { state: BucketTypeState::Ready, props },
            "T has been created and may be activated\n\nallow_mult: true\nr: quorum\n",
            false,
        );
        let entry = |name: &str, active| BucketTypeEntry { name: name.to_owned(), active };
        check(
            BucketTypeCommand::List { json: false },
            ControlReply::BucketTypeList { types: vec![entry("a", true), entry("b", false)] },
            "default (active)\na (active)\nb (not active)\n",
            false,
        );
    }

    #[test]
    fn refusals_print_as_riak_prints_them() {
        let reasons = || vec!["already_active".to_owned(), "not_active".to_owned()];
        let refused = |reasons| ControlReply::BucketTypeRefused { reasons };
        check(create(), refused(reasons()), "Error creating bucket type T:\nalready_active\nnot_active\n", true);
        check(update(), refused(reasons()), "Error updating bucket type T:\nalready_active\nnot_active\n", true);
        let bad = |problem| ControlReply::BucketTypeBadProps { problem };
        let (no_json, no_props) = (PropsProblem::InvalidJson, PropsProblem::NoPropsField);
        check(create(), bad(no_json), "Cannot create bucket type T: invalid json\n", true);
        check(create(), bad(no_props), "Cannot create bucket type T: no props field found in json\n", true);
        check(update(), bad(no_json), "Cannot update bucket type: T: invalid json\n", true);
        check(update(), bad(no_props), "Cannot create bucket type T: no props field found in json\n", true);
        let state = |state| ControlReply::BucketTypeStatus { state, props: vec![] };
        let undefined = "T is not an existing bucket type\n";
        check(status(), state(BucketTypeState::Undefined), undefined, true);
        check(activate(), state(BucketTypeState::Undefined), undefined, true);
    }

    #[test]
    fn other_replies_are_errors() {
        let failed = ControlReply::Failed { reason: "the store is read-only".to_owned() };
        assert_eq!(print(&create(), failed).unwrap_err().to_string(), "the store is read-only");
        let error = print(&BucketTypeCommand::List { json: false }, ControlReply::BucketTypeUpdated).unwrap_err();
        assert!(matches!(error, CliError::UnexpectedReply));
    }
}
