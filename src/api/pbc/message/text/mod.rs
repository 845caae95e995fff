//! Any message in protobuf's text format, for people and scripts.

mod describe;
mod json;
mod parse;
mod schema;
mod shorten;
mod utf8;

use bytes::Bytes;
use prost::Message;
use prost_reflect::text_format::FormatOptions;
use prost_reflect::{DynamicMessage, Value};
use thiserror::Error;

use self::schema::descriptor;
use self::utf8::unescape_utf8;
use super::code::Code;
use super::generated::DtUpdateReq;
use super::map_op::{MapOp, MapOpLayout, MapOpLayoutOption, MapOpOptions};

pub(crate) use self::describe::{describe, describe_codes};
pub(crate) use self::parse::with_line_feeds;
pub(crate) use self::shorten::shortened;

/// The decoder of protobuf gives up at this depth.
const DEPTH_MAX: usize = 100;

/// Why a text or a payload is no message.
#[derive(Debug, Error)]
#[error("{0}")]
pub(crate) struct TextError(String);

/// A message with its code.
pub(crate) struct AnyMessage {
    pub(crate) code: Code,
    /// The layout in which a `MapOp` is read.
    pub(crate) layout: MapOpLayout,
    fields: DynamicMessage,
}

impl AnyMessage {
    /// Decodes a frame. A `MapOp` that does not show its layout has `assumed`.
    pub(crate) fn decode(code: u8, payload: &Bytes, assumed: MapOpLayout) -> Result<Self, TextError> {
        let unknown = || TextError(format!("no message has the code {code}"));
        let code = Code::from_number(code).ok_or_else(unknown)?;
        let layout = shown_layout(code, payload).unwrap_or(assumed);
        let descriptor = descriptor(code, layout).ok_or_else(unknown)?;
        let fields = DynamicMessage::decode(descriptor, payload.clone());
        Ok(Self { code, layout, fields: fields.map_err(|error| TextError(format!("{}: {error}", code.name())))? })
    }

    /// Replaces the password of a login with a placeholder of fixed length.
    pub(crate) fn mask_password(&mut self) {
        if self.fields.has_field_by_name("password") {
            self.fields.set_field_by_name("password", Value::Bytes(Bytes::from_static(b"********")));
        }
    }

    pub(crate) fn payload(&self) -> Bytes {
        self.fields.encode_to_vec().into()
    }

    /// The name in one line, and the fields below it. Unknown ones have their numbers.
    pub(crate) fn text(&self) -> String {
        let options = FormatOptions::new().pretty(true).skip_unknown_fields(false);
        // So a value can be pasted between the single quotes of a shell.
        let fields = self.fields.to_text_format_with_options(&options).replace("\\'", "\\047");
        unescape_utf8(&fields).lines().fold(format!("{}\n", self.code.name()), |text, line| text + "  " + line + "\n")
    }

    /// Whether a server cannot tell the layout of this request from its bytes, although that changes its meaning.
    pub(crate) fn is_ambiguous(&self) -> bool {
        map_op(self.code, &self.payload()).is_some_and(|op| op.is_ambiguous())
    }

    /// Whether a server may read the `adds` of this request as `removes`.
    pub(crate) fn may_be_misread(&self) -> bool {
        let context = self.fields.get_field_by_name("context");
        let has_context = context.as_deref().and_then(Value::as_bytes).is_some_and(|context| !context.is_empty());
        self.layout == MapOpLayout::Preview && has_context && self.is_ambiguous()
    }

    /// Declares the released layout, if the request needs that to be understood.
    pub(crate) fn declare_layout(&mut self) {
        if self.layout == MapOpLayout::Released && self.is_ambiguous() {
            self.fields.set_field_by_name("released_layout", Value::Bool(true));
        }
    }

    /// Whether no further reply to this request follows after `reply`.
    pub(crate) fn is_ended_by(&self, reply: &Self) -> bool {
        self.flag("stream") == Some(false) || reply.flag("done") != Some(false)
    }

    /// `None` if messages of this kind have no such field.
    fn flag(&self, name: &str) -> Option<bool> {
        self.fields.get_field_by_name(name).as_deref().and_then(Value::as_bool)
    }
}

fn shown_layout(code: Code, payload: &Bytes) -> Option<MapOpLayout> {
    let options = MapOpOptions { layout: MapOpLayoutOption::Auto, remembered: None, depth_max: DEPTH_MAX };
    let (_, detected) = map_op(code, payload)?.into_operation(options).ok()?;
    detected
}

fn map_op(code: Code, payload: &Bytes) -> Option<MapOp> {
    let request = (code == Code::DtUpdateReq).then(|| DtUpdateReq::decode(payload.clone()).ok())??;
    request.op.or(request.conditional_op)?.map_op
}

#[cfg(test)]
mod tests;
