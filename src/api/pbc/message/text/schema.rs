//! The descriptors of all messages, in both layouts of `MapOp`.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use prost_reflect::{DescriptorPool, MessageDescriptor};

use crate::api::pbc::message::code::Code;
use crate::api::pbc::message::generated::DESCRIPTORS;
use crate::api::pbc::message::map_op::MapOpLayout;

pub(super) fn pool(layout: MapOpLayout) -> &'static DescriptorPool {
    static RELEASED: LazyLock<DescriptorPool> = LazyLock::new(|| build(MapOpLayout::Released).unwrap_or_default());
    static PREVIEW: LazyLock<DescriptorPool> = LazyLock::new(|| build(MapOpLayout::Preview).unwrap_or_default());
    match layout {
        MapOpLayout::Released => &RELEASED,
        MapOpLayout::Preview => &PREVIEW,
    }
}

/// Every code has one.
pub(super) fn descriptor(code: Code, layout: MapOpLayout) -> Option<MessageDescriptor> {
    pool(layout).get_message_by_name(code.name())
}

fn build(layout: MapOpLayout) -> Option<DescriptorPool> {
    let mut files = FileDescriptorSet::decode(DESCRIPTORS).ok()?;
    let mut lacking: Vec<&str> = Code::ALL.iter().map(|code| code.name()).collect();
    for message in files.file.iter_mut().flat_map(|file| &mut file.message_type) {
        lacking.retain(|name| *name != message.name());
        if let (MapOpLayout::Preview, "MapOp", [removes, updates]) = (layout, message.name(), &message.field[..]) {
            message.field = vec![like(removes, "adds", 1), like(removes, "removes", 2), like(updates, "updates", 3)];
        }
    }
    // A message without fields is only a code.
    let empty = |name: &str| DescriptorProto { name: Some(name.to_owned()), ..DescriptorProto::default() };
    files.file.first_mut()?.message_type.extend(lacking.into_iter().map(empty));
    DescriptorPool::from_file_descriptor_set(files).ok()
}

fn like(field: &FieldDescriptorProto, name: &str, number: i32) -> FieldDescriptorProto {
    FieldDescriptorProto { name: Some(name.to_owned()), number: Some(number), json_name: None, ..field.clone() }
}
