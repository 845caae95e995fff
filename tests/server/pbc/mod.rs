//! Tests of the program from outside: bytes on a socket, commands and signals.

mod absent_fields;
mod broken_pipes;
mod bucket_defaults;
mod commands;
mod contexts;
mod documents;
mod framing;
mod full_disk;
mod idle;
mod inspect;
mod jobs;
mod leave;
mod limits;
mod listings;
mod maintenance;
mod map_layouts;
mod objects;
mod open_files;
mod pressure;
mod process;
mod refusals;
#[cfg(target_os = "linux")]
mod room;
mod security;
mod stalls;
mod streams;
mod vectors;
