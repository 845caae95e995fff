//! Lists the codes, and the fields of a message.

use prost_reflect::{FieldDescriptor, Kind};

use super::TextError;
use super::parse::unknown_message;
use super::schema::pool;
use crate::api::pbc::message::code::{Code, Direction};
use crate::api::pbc::message::map_op::MapOpLayout;

/// A line for each code.
pub(crate) fn describe_codes() -> String {
    Code::ALL.iter().map(|code| format!("{:>3}  {:<30}{}\n", code.number(), code.name(), role(*code))).collect()
}

fn role(code: Code) -> &'static str {
    match (code.direction(), code.is_served() || code.is_of_search() || code == Code::RpbAuthReq) {
        (Direction::Reply, _) => "reply",
        (_, true) => "request",
        (_, false) => "not served",
    }
}

/// The fields of the message with this name or code. It may be one that is only a part of others.
pub(crate) fn describe(name: &str, layout: MapOpLayout) -> Result<String, TextError> {
    let name = name.parse().ok().and_then(Code::from_number).map_or(name, |code| code.name());
    let known = pool(layout).all_messages().map(|message| message.name().to_owned());
    let message = pool(layout).get_message_by_name(name).ok_or_else(|| unknown_message(name, known))?;
    let name = message.name();
    let head = match Code::ALL.iter().find(|code| code.name() == name) {
        Some(code) => format!("{name}: code {}, {}\n", code.number(), role(*code)),
        None => format!("{name}: a part of other messages\n"),
    };
    let width = message.fields().map(|field| field.name().len()).max().unwrap_or_default();
    let line = |field: FieldDescriptor| {
        let repeated = if field.is_list() { "repeated " } else { "" };
        format!("{:>4}  {:width$}  {repeated}{}\n", field.number(), field.name(), type_of(&field))
    };
    Ok(message.fields().map(line).fold(head, |text, line| text + &line))
}

fn type_of(field: &FieldDescriptor) -> String {
    match field.kind() {
        Kind::Message(message) => message.name().to_owned(),
        Kind::Enum(values) => values.values().map(|value| value.name().to_owned()).collect::<Vec<_>>().join(" | "),
        _ => field.field_descriptor_proto().r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    }
}
