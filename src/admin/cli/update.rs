//! `ombak update`: changes a data type with an operation in JSON.

use std::ffi::OsString;

use bytes::Bytes;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::fetch::print;
use super::output::warn;
use super::target::{ObjectName, Target, parse_context, parse_quorum, read_text};
use super::{CliError, CliOutcome};
use crate::admin::config::{MapOpLayout, Settings};
use crate::api::json::operation::Parser;
use crate::api::pbc::client::{Client, ClientError, DtFetchReq, DtUpdateReq};
use crate::domain::cell::FieldName;
use crate::domain::datatype::dotted::{self, DottedField, Repeatable};
use crate::domain::datatype::{DataType, FieldValue, Operation, Value};

#[derive(Debug, Args)]
#[command(after_help = "\
Operations:
  counter    5    -3    {\"increment\": 5}    {\"decrement\": 3}
  set        {\"add\": [\"a\", \"b\"], \"remove\": [\"c\"]}
  gset, hll  {\"add\": [\"a\", \"b\"]}
  map        {\"update\": {\"name_register\": \"x\", \"n_counter\": 5, \"f_flag\": true,
                         \"s_set\": {\"add\": [\"a\"]},
                         \"m_map\": {\"update\": {...}, \"remove\": [...]}},
              \"remove\": [\"old_register\"]}
A field's name ends in its type: _register, _counter, _flag, _set or _map.
Changes to a set are applied in the order given. In a map, removals are applied before updates.
Write a non-UTF-8 value as {\"base64\": \"...\"}, and a non-UTF-8 field name as `base64:...` plus the type suffix.
To make an update conditional, add \"require\": [{\"field\": [\"m_map\", \"n_counter\"], \"at_least\": 1}, ...].
The conditions are equals, at_least, at_most, sum_at_least, sum_at_most, contains, lacks and exists.
If one fails, nothing is written.
To delete the object if the conditions hold, send {\"require\": [...], \"delete\": true}.
Riak's HTTP syntax is also accepted: add_all, remove_all, assign, \"enable\", \"disable\", and a \"context\" in the
outermost object. Pass `-` to read the operation from standard input.

Prints nothing unless --return-body is given.

Examples:
  ombak update counters/pages home 1 --return-body
  ombak update sets/carts alice '{\"add\": [\"milk\"]}'
  ombak update maps/users alice '{\"remove\": [\"old_register\"]}' --context AQID...")]
pub(crate) struct UpdateArgs {
    #[command(flatten)]
    target: Target,
    /// Update to apply, written as JSON, or - to read standard input
    #[arg(allow_negative_numbers = true)]
    operation: OsString,
    /// Causal context printed by `ombak fetch`. With a context, the update removes only data that the fetch returned
    #[arg(long, value_name = "BASE64", value_parser = parse_context)]
    context: Option<Bytes>,
    /// Data type to update. If this option is omitted, the command asks the server for the data type
    #[arg(long = "as", value_name = "DATATYPE", value_parser = data_type_names())]
    datatype: Option<DataType>,
    /// Unique key that makes this update safe to retry. Riak ignores it
    #[arg(long, value_name = "TEXT")]
    idempotency_key: Option<String>,
    /// Number of replicas that must acknowledge the update: a number, one, quorum or all
    #[arg(long, value_name = "QUORUM", value_parser = parse_quorum)]
    w: Option<u32>,
    /// Print the updated value and its causal context
    #[arg(long)]
    return_body: bool,
}

fn data_type_names() -> impl TypedValueParser<Value = DataType> {
    PossibleValuesParser::new(DataType::ALL.map(DataType::name))
        .try_map(|name| DataType::from_name(name.as_bytes()).ok_or("is not a data type"))
}

pub(crate) async fn run(args: &UpdateArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    let name = args.target.object()?;
    let text = &read_text("OPERATION", &args.operation)?;
    // If the data type is given, a malformed operation is refused before the connection is opened.
    let parse = |data_type| Parser::CLIENT.parse_update_or_delete(data_type, text).map(|parsed| (data_type, parsed));
    let ((data_type, (operation, context, conditions)), mut client) = match args.datatype {
        Some(given) => (parse(given)?, args.target.connect(settings).await?),
        None => {
            let mut client = args.target.connect(settings).await?;
            (parse(ask_datatype(&mut client, &name).await?)?, client)
        }
    };
    if context.is_some() && args.context.is_some() {
        return Err(CliError::Argument {
            argument: "--context",
            reason: "this option cannot be used when the JSON operation already contains a context".to_owned(),
        });
    }
    if settings.config.map_op_layout == MapOpLayout::Preview && matches!(operation, Some(Operation::Map(_))) {
        let reason = "the server would misread this map update, because map_op_layout is \"preview\" and \
             `ombak update` cannot send that layout. Send the update with `ombak pbc call --preview` instead";
        match args.target.server.host {
            None => return Err(CliError::failed(reason.to_owned())),
            Some(_) => warn(format!("{reason}. Sending it anyway because --host was given")),
        }
    }
    let context = context.or_else(|| args.context.clone());
    if operation.as_ref().is_none_or(|operation| operation.removed().next().is_some()) {
        name.check_context("--context", context.as_ref())?;
    }
    let may_repeat = context.is_some() || args.idempotency_key.is_some();
    let repeatable = if may_repeat { Repeatable::FieldRemovals } else { Repeatable::Nothing };
    check_dotted_names(&mut client, &name, &dotted::fields(operation.as_ref(), repeatable, &conditions)).await?;
    let request = DtUpdateReq {
        bucket: Some(name.bucket),
        key: Some(name.key),
        r#type: Some(name.bucket_type),
        context,
        w: args.w,
        return_body: Some(args.return_body),
        ..DtUpdateReq::default()
    };
    let idempotency_key = args.idempotency_key.clone().map(Bytes::from);
    let updated = match client
        .update_data_type(request, operation.as_ref(), data_type, conditions.all(), idempotency_key.as_ref())
        .await
    {
        Err(error) if error.to_string().contains("an update without operation") => {
            let reason = "nothing was changed, because `delete` and `require` need Ombak 0.6.0 or later";
            return Err(CliError::failed(reason.to_owned()));
        }
        updated => updated?,
    };
    if args.return_body { print(updated) } else { Ok(CliOutcome::default()) }
}

fn fetch_request(name: &ObjectName, key: Bytes) -> DtFetchReq {
    DtFetchReq {
        bucket: Some(name.bucket.clone()),
        key: Some(key),
        r#type: Some(name.bucket_type.clone()),
        include_context: Some(false),
        ..DtFetchReq::default()
    }
}

/// Protocol Buffers requests may use any name, so the command reads the map and checks dotted names itself.
async fn check_dotted_names(client: &mut Client, name: &ObjectName, fields: &[DottedField]) -> Result<(), CliError> {
    if fields.is_empty() {
        return Ok(());
    }
    let value = match client.fetch_data_type(fetch_request(name, name.key.clone())).await {
        Err(ClientError::Refused { .. }) => {
            warn("a dot in a field name does not select a nested field, and the map cannot be read to check the name");
            None
        }
        fetched => fetched?.value,
    };
    let Some(Value::Map(map)) = value else { return Ok(()) };
    dotted::check(fields, |path| has_field(&map, path.fields())).map_err(|error| CliError::failed(error.to_string()))
}

fn has_field(map: &[(FieldName, FieldValue)], path: &[FieldName]) -> bool {
    let Some((first, rest)) = path.split_first() else { return true };
    match map.iter().find(|(name, _)| name == first) {
        Some((_, FieldValue::Map(inner))) => has_field(inner, rest),
        found => found.is_some(),
    }
}

/// Asks the server for the data type of the bucket type. The reply to a fetch has it even if the object does not exist.
/// So this asks for an unlikely key: the object itself may be too large for an answer, or wait for its memory.
async fn ask_datatype(client: &mut Client, name: &ObjectName) -> Result<DataType, CliError> {
    match client.fetch_data_type(fetch_request(name, Bytes::from_static(b"\xff"))).await {
        Err(error) if error.to_string().contains("Permission denied") => Err(CliError::failed(format!(
            "{error} (the command tried to read the object to find its data type. Pass --as DATATYPE to skip that \
             read, so that an update without conditions needs only the riak_kv.put permission)"
        ))),
        fetched => Ok(fetched?.data_type),
    }
}
