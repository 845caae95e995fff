//! Tests of a running server, through its sockets, commands and signals.

mod archive;
mod backup;
mod changes;
mod checkpoints;
mod commands;
mod company;
mod conditions;
mod consistent;
mod control;
mod crash;
mod deadlines;
mod documents;
mod embedding;
mod export;
mod files;
mod front_ends;
mod grpc;
mod http;
mod idempotency;
mod indexing;
mod kv_model;
mod logins;
mod map_documents;
mod migration;
mod pbc;
mod process;
mod queries;
mod receipts;
mod releases;
mod storage;

#[path = "../support/archives.rs"]
mod archives;
#[path = "../support/dumps.rs"]
mod dumps;
#[path = "../support/examples.rs"]
mod examples;
#[path = "../support/gaps.rs"]
mod gaps;
#[path = "../support/grpc_client.rs"]
mod grpc_client;
#[path = "../support/in_process.rs"]
mod in_process;
#[path = "../support/load.rs"]
mod load;
#[path = "../support/requests.rs"]
mod requests;
#[path = "../support/mod.rs"]
mod support;
#[path = "../support/v1.rs"]
mod v1;
