//! Encodes the values of data types for messages of Riak's protocol.

use std::time::Duration;

use bytes::Bytes;

use super::ServiceOptions;
use crate::api::pbc::message::generated::DtFetchResp;
use crate::api::pbc::message::generated::dt_fetch_resp::DataType as TypeNumber;
use crate::api::pbc::message::map_op::field_type;
use crate::api::pbc::message::value::{EncodedReply, EncodedValue, ValueEncoder, ValueReply, ValueTooLarge};
use crate::domain::cell::FieldKind;
use crate::domain::content::Content;
use crate::domain::datatype::DataType;
use crate::domain::datatype::value::{Full, Part, ValueSink};
use crate::domain::dot::Dot;
use crate::domain::key::ObjectName;
use crate::engine::{Engine, EngineError, ObjectView};

/// The number that stands for a data type in replies.
pub(crate) fn type_number(data_type: DataType) -> i32 {
    let number = match data_type {
        DataType::Counter => TypeNumber::Counter,
        DataType::Set => TypeNumber::Set,
        DataType::Map => TypeNumber::Map,
        DataType::Hll => TypeNumber::Hll,
        DataType::GSet => TypeNumber::Gset,
    };
    number.into()
}

/// Encodes a value while the engine reads it.
pub(crate) struct ReplyValue {
    data_type: DataType,
    encoder: ValueEncoder,
}

impl ReplyValue {
    /// Encodes a value for a reply of up to `size_bytes_max` bytes.
    pub(crate) fn new(data_type: DataType, reply: ValueReply, size_bytes_max: usize) -> Self {
        Self { data_type, encoder: ValueEncoder::new(reply, size_bytes_max) }
    }

    /// Encodes a value for the reply to a plain request. Call [`finish_opaque`](Self::finish_opaque) at the end.
    pub(crate) fn opaque(data_type: DataType, size_bytes_max: usize) -> Self {
        Self::new(data_type, ValueReply::Fetch, size_bytes_max)
    }

    /// Encodes the data type content that a plain request may find in an object.
    pub(crate) fn of_object(engine: &Engine, name: &ObjectName, options: &ServiceOptions) -> Result<Self, EngineError> {
        Ok(Self::opaque(engine.content_data_type(name)?, options.reply_size_bytes_max))
    }

    /// The siblings that a plain request shows. Data type content is the first, and has this value.
    pub(crate) fn siblings(self, view: ObjectView) -> impl Iterator<Item = (Dot, Content)> {
        let typed = view.typed.map(|typed| {
            let content_type = Some(format!("application/riak_{}", typed.data_type.name()).into());
            let modified = Duration::from_micros(typed.dot.time.0);
            (typed.dot, Content { value: self.finish_opaque(), content_type, modified, ..Content::default() })
        });
        typed.into_iter().chain(view.siblings)
    }

    /// Returns the encoded value.
    pub(crate) fn finish(self) -> EncodedValue {
        self.encoder.finish()
    }

    /// Returns the bytes that a plain get shows for a data type (`riak-behaviour.md#plain-requests`). Riak's clients do
    /// not interpret them. Here they are a `DtFetchResp` without a context, so that a client can decode them.
    pub(crate) fn finish_opaque(self) -> Bytes {
        let head = DtFetchResp { context: None, r#type: type_number(self.data_type), value: None };
        EncodedReply::fetch(&head, self.encoder.finish()).parts().concat().into()
    }
}

impl ValueSink for ReplyValue {
    fn take(&mut self, part: Part<'_>) -> Result<(), Full> {
        let encoder = &mut self.encoder;
        let taken = match part {
            Part::Counter(sum) => encoder.counter(sum),
            Part::Member(member) => return self.take_member(member),
            Part::Register(value) => encoder.register(value.map(|value| &value[..])),
            Part::Flag(enabled) => encoder.flag(enabled),
            Part::Hll(estimate) => encoder.hll(estimate),
            Part::FieldStart(field) => return self.take_field_start(&field.name, field.kind),
            Part::FieldEnd => encoder.end_field(),
        };
        taken.map_err(|ValueTooLarge| Full)
    }

    fn take_field_start(&mut self, name: &[u8], kind: FieldKind) -> Result<(), Full> {
        self.encoder.begin_entry(name, field_type(kind)).map_err(|ValueTooLarge| Full)
    }

    fn take_member(&mut self, member: &[u8]) -> Result<(), Full> {
        let taken = match self.data_type {
            DataType::GSet => self.encoder.gset_member(member),
            _ => self.encoder.set_member(member),
        };
        taken.map_err(|ValueTooLarge| Full)
    }

    fn room_bytes(&self) -> Option<usize> {
        Some(self.encoder.room_bytes())
    }

    fn restart(&mut self, size_bytes_max: usize) {
        self.encoder.restart(size_bytes_max);
    }
}
