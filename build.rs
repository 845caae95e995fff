//! Generates the Rust types and services of `proto/`. They are included in the files `generated.rs` of
//! `src/api/pbc/message`, `src/api/grpc`, `src/backup/dump` and `src/group/etcd`.

use std::error::Error;
use std::path::PathBuf;

use prost::Message;
use protox::prost_reflect::prost_types::field_descriptor_proto::Label;
use protox::prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

const RIAK: [&str; 5] = ["riak.proto", "riak_kv.proto", "riak_dt.proto", "riak_search.proto", "riak_yokozuna.proto"];

const GRPC: [&str; 5] = [
    "atomix/pb/map/map.proto",
    "atomix/partition/partition.proto",
    "atomix/cluster/cluster.proto",
    "ombak/standby.proto",
    "ombak/group.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    println!("cargo:rustc-check-cfg=cfg(fuzzing)");
    if std::env::var("CARGO_CFG_TARGET_OS")? == "linux" && std::env::var("CARGO_CFG_TARGET_ENV")? == "gnu" {
        // See `src/process/pread.rs`.
        println!("cargo:rustc-link-arg-bin=ombak=-Wl,--wrap=pread64");
    }
    let out_dir = PathBuf::from(std::env::var("OUT_DIR")?);
    let descriptors = protox::compile(RIAK, ["proto"])?;
    std::fs::write(out_dir.join("schema.rs"), schema(&descriptors))?;
    let mut without_comments = descriptors.clone();
    without_comments.file.iter_mut().for_each(|file| file.source_code_info = None);
    std::fs::write(out_dir.join("riak_descriptors.bin"), without_comments.encode_to_vec())?;
    prost_build::Config::new()
        // Fields of bytes are slices of the received frame, so that values are not copied.
        .bytes(["."])
        // This message has two layouts, so it is declared by hand.
        .extern_path(".MapOp", "crate::api::pbc::message::map_op::MapOp")
        .compile_fds(descriptors)?;

    prost_build::Config::new().bytes(["."]).compile_fds(protox::compile(["ombak/dump.proto"], ["proto"])?)?;

    tonic_prost_build::configure().build_server(false).compile_fds(protox::compile(["etcd.proto"], ["proto"])?)?;

    let descriptors = protox::compile(GRPC, ["proto"])?;
    // The reflection service sends these descriptors.
    std::fs::write(out_dir.join("grpc_descriptors.bin"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        .codec_path("crate::api::grpc::codec::BoundedCodec")
        .bytes(".")
        .include_file("grpc.rs")
        .compile_fds(descriptors)?;
    Ok(())
}

/// The value of `SCHEMA` in `src/api/pbc/message/generated.rs`.
fn schema(descriptors: &FileDescriptorSet) -> String {
    let messages: Vec<_> = descriptors.file.iter().flat_map(|file| &file.message_type).collect();
    let field = |field: &FieldDescriptorProto| {
        let nested = messages.iter().position(|message| field.type_name().strip_prefix('.') == Some(message.name()));
        let is_repeated = field.label() == Label::Repeated;
        (is_repeated || nested.is_some()).then_some((field.number(), is_repeated, nested))
    };
    let message = |message: &&DescriptorProto| {
        let mut fields: Vec<_> = message.field.iter().filter_map(field).collect();
        if let ("MapOp", &[_, (_, _, update)]) = (message.name(), &fields[..]) {
            // The preview layout has its updates under this number.
            fields.push((3, true, update));
        }
        format!("({:?}, &{fields:?}),\n", message.name())
    };
    format!("&[{}]", messages.iter().map(message).collect::<String>())
}
