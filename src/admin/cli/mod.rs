//! Job: the command line. Each command has a file. It talks to a server through its client port or its control socket, and returns
//! what to print.
//! Knows: the client, the control messages, data types with their JSON, and the configuration.
//! Must not know: the engine, stores.

mod advice;
pub(crate) mod bench;
pub(crate) mod bucket_type;
mod call;
mod cassandra;
pub(crate) mod changes;
pub(crate) mod completions;
mod config_convert;
pub(crate) mod config_show;
mod connection;
pub(crate) mod del;
mod error;
pub(crate) mod fetch;
pub(crate) mod get;
mod group;
pub(crate) mod help;
mod http_client;
pub(crate) mod inspect;
pub(crate) mod list;
mod listeners;
pub(crate) mod map;
mod mistaken_type;
pub(crate) mod monitor;
pub(crate) mod node;
mod outcome;
mod output;
pub(crate) mod pbc;
mod primaries;
pub(crate) mod promote;
pub(crate) mod props;
pub(crate) mod put;
pub(crate) mod query;
mod riak_names;
pub(crate) mod riak_output;
pub(crate) mod search;
mod search_query;
pub(crate) mod security;
mod serve;
mod stale;
pub(crate) mod status;
mod status_summary;
mod target;
pub(crate) mod top;
mod top_text;
pub(crate) mod update;
pub(crate) mod watch;

pub(crate) use self::call::call;
pub(crate) use self::cassandra::{CassandraCommand, DatabaseArg, SlotLine, print_check, print_slots};
pub(crate) use self::connection::{SecurityArgs, parse_timeout};
pub(crate) use self::error::CliError;
pub(crate) use self::mistaken_type::{BareName, warn_if_type};
pub(crate) use self::outcome::CliOutcome;
pub(crate) use self::output::ListPrinter;
pub(crate) use self::output::{escaped, print, warn};
pub(crate) use self::riak_names::has_riak_name;
pub(crate) use self::riak_names::translate_arguments;
pub(crate) use self::serve::ServeArgs;
pub(crate) use self::target::{parse_bucket, parse_quorum};
