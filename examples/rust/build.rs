//! Generates Riak's messages. It needs no protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=../../proto");
    let descriptors = protox::compile(["riak.proto", "riak_dt.proto"], ["../../proto"])?;
    Ok(prost_build::compile_fds(descriptors)?)
}
