//! Tests of the program from outside: bytes on a socket, commands and signals.

mod absent_fields;
mod broken_pipes;
mod bucket_defaults;
mod commands;
mod contexts;
mod documents;
#[path = "../support/examples.rs"]
mod examples;
mod framing;
mod full_disk;
mod idle;
#[path = "../support/in_process.rs"]
mod in_process;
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
mod releases;
#[path = "../support/requests.rs"]
mod requests;
mod security;
mod stalls;
mod streams;
#[path = "../support/mod.rs"]
mod support;
mod vectors;
