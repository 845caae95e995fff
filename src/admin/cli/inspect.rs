//! `ombak inspect`: reads a part of a data type, which may be too large to be read whole.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use serde_json::{Value as Json, json};

use super::target::ObjectArgs;
use super::{CliError, CliOutcome};
use crate::admin::control::{
    self, ControlReply, ControlRequest, Inspected, InspectedDot, InspectedField, InspectedPart, InspectedState,
    Inspection, Question, WireBytes,
};
use crate::api::json::value::{JsonValue, base64, bytes};
use crate::api::json::{Dialect, field};
use crate::domain::cell::{FieldKind, FieldName};
use crate::domain::datatype::value::{Kind, Part, ValueSink};

#[derive(Debug, Args)]
#[command(after_help = "\
Uses the control socket in the data directory. The server reads only the requested part of the
object, except that `count` scans the whole set or map.

Use --field to select a map field, and repeat it for nested maps. Field names end in their type, as
in `visits_counter`. If a field name is not valid UTF-8, write it as `base64:...` followed by the type
suffix. Values that are not valid UTF-8 are printed as {\"base64\": \"...\"}.

Examples:
  ombak inspect sets/b followers is-member alice
  ombak inspect sets/b followers members --from bob --limit 10
  ombak inspect maps/users alice value --field home_map --field visits_counter
  ombak inspect maps/users alice count --field likes_set
  ombak inspect maps/users alice state")]
pub(crate) struct InspectArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// Information to print about the object or the selected map field
    #[arg(value_enum, value_name = "QUESTION")]
    question: QuestionName,
    /// Set member to look for with `is-member`
    #[arg(value_name = "MEMBER", required_if_eq("question", "is-member"))]
    member: Option<OsString>,
    /// Map field to inspect. Repeat the option to select a field in a nested map
    #[arg(long = "field", value_name = "NAME_TYPE")]
    path: Vec<String>,
    /// Start the `members` listing at this value. The value does not have to be in the set
    #[arg(long, value_name = "MEMBER")]
    from: Option<OsString>,
    /// Maximum number of members to print
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=i64::from(control::MEMBERS_MAX)))]
    limit: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum QuestionName {
    /// Print the value, unless it is too large
    Value,
    /// Print whether a set contains the given member
    IsMember,
    /// Print the number of members in a set or fields in a map
    Count,
    /// Print a range of set members in sorted order
    Members,
    /// Print the object's causal context, actors, siblings and storage layout
    State,
}

pub(crate) async fn run(args: &InspectArgs, data_dir: &Path) -> Result<CliOutcome, CliError> {
    let request = ControlRequest::Inspect { inspection: inspection(args)? };
    args.object.bucket.check_locally(data_dir).await;
    let found = match control::ask(data_dir, &request).await? {
        ControlReply::Inspected { found } => found,
        other => return Err(CliError::of_reply(other)),
    };
    let json = match found {
        Inspected::NotFound { reason } => return Err(CliError::Failed { reason }),
        Inspected::Value { is_map, parts } => value(is_map, parts)?,
        Inspected::IsMember(is_member) => json!({ "is_member": is_member }),
        Inspected::Count(count) => json!({ "count": count }),
        Inspected::Members { members, next } => {
            let members: Vec<_> = members.iter().map(|member| bytes(&member.0)).collect();
            json!({ "members": members, "next": next.map(|member| bytes(&member.0)) })
        }
        Inspected::State(found) => state(&found),
    };
    Ok(CliOutcome::json(&json))
}

fn inspection(args: &InspectArgs) -> Result<Inspection, CliError> {
    let name = args.object.object()?;
    let raw = |text: &OsString| WireBytes(Bytes::copy_from_slice(text.as_bytes()));
    let is = |question| args.question == question;
    for (given, fits, argument) in [
        (args.member.is_some(), is(QuestionName::IsMember), "MEMBER"),
        (args.from.is_some(), is(QuestionName::Members), "--from"),
        (!args.path.is_empty(), !is(QuestionName::State), "--field"),
    ] {
        if given && !fits {
            return Err(CliError::Argument {
                argument,
                reason: "this argument does not apply to the requested kind of inspection: see `ombak inspect --help`"
                    .to_owned(),
            });
        }
    }
    let question = match args.question {
        QuestionName::Value => Question::Value,
        QuestionName::IsMember => Question::IsMember(args.member.as_ref().map_or(WireBytes(Bytes::new()), raw)),
        QuestionName::Count => Question::Count,
        QuestionName::Members => Question::Members { from: args.from.as_ref().map(raw), limit: args.limit },
        QuestionName::State => Question::State,
    };
    let field = |text: &String| {
        let FieldName { name, kind } = field::parse(text.as_bytes(), Dialect::Extended)?;
        Ok(InspectedField { name: WireBytes(name), kind: kind.into() })
    };
    Ok(Inspection {
        bucket_type: WireBytes(name.bucket_type),
        bucket: WireBytes(name.bucket),
        key: WireBytes(name.key),
        path: args.path.iter().map(field).collect::<Result<_, CliError>>()?,
        question,
    })
}

/// Builds a value from its parts.
fn value(is_map: bool, parts: Vec<InspectedPart>) -> Result<Json, CliError> {
    let kind = match parts.first() {
        _ if is_map => FieldKind::Map,
        None | Some(InspectedPart::Member(_)) => FieldKind::Set,
        // All values of a single part are written alike.
        Some(_) => FieldKind::Register,
    };
    let mut json = JsonValue::new(Kind::Field(kind), Dialect::Extended, usize::MAX);
    // Without a limit there is always room.
    let _ = parts.into_iter().try_for_each(|part| match part {
        InspectedPart::Counter(sum) => json.take(Part::Counter(sum)),
        InspectedPart::Member(member) => json.take(Part::Member(&member.0)),
        InspectedPart::Register(value) => json.take(Part::Register(value.as_ref().map(|value| &value.0))),
        InspectedPart::Flag(enabled) => json.take(Part::Flag(enabled)),
        InspectedPart::Hll(estimate) => json.take(Part::Hll(estimate)),
        InspectedPart::FieldStart(at) => {
            json.take(Part::FieldStart(&FieldName { name: at.name.0, kind: at.kind.into() }))
        }
        InspectedPart::FieldEnd => json.take(Part::FieldEnd),
    });
    serde_json::from_slice(&json.finish()).map_err(|_| CliError::UnexpectedReply)
}

fn state(state: &InspectedState) -> Json {
    // Actors are numbers of 64 bits, which some JSON parsers round. So they are printed as text.
    let dot = |dot: &InspectedDot| json!({ "actor": format!("{:016x}", dot.actor), "time": dot.time });
    let dots = |dots: &[InspectedDot]| dots.iter().map(dot).collect::<Vec<_>>();
    let siblings = state.siblings.iter().map(|sibling| {
        let dot = dot(&sibling.dot);
        json!({ "actor": dot["actor"], "time": dot["time"], "deleted": sibling.deleted, "size_bytes": sibling.size_bytes })
    });
    json!({
        "context": base64(&state.context.0),
        "seen": dots(&state.seen),
        "data_type_updates": dots(&state.data_type_clock),
        "siblings": siblings.collect::<Vec<_>>(),
        "layout": if state.packed { "packed" } else { "spread" },
        "floors": state.floors,
    })
}
