//! The flags of `ombak serve`.

use std::path::PathBuf;

use clap::Args;

use crate::admin::config::Flags;

/// Flags of `serve`. They take precedence over the environment and the file.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  ombak serve
  ombak --data-dir /var/lib/ombak serve --pbc 0.0.0.0:8087
  ombak serve --pbc-preview 127.0.0.1:8088
  OMBAK_LOG=debug ombak serve --pbc 127.0.0.1:8087 --pbc '[::1]:8087'")]
pub(crate) struct ServeArgs {
    /// Listen address for Riak's Protocol Buffers API; may be repeated [default: 127.0.0.1:8087]
    #[arg(long = "pbc", value_name = "ADDR")]
    pub pbc_listen: Vec<String>,
    /// Listen address for HTTP, or off [default: 127.0.0.1:8098]
    #[arg(long = "http", value_name = "ADDR|off")]
    pub http_listen: Option<String>,
    /// Listen address for Atomix maps over gRPC, or off [default: 127.0.0.1:5678]
    #[arg(long = "grpc", value_name = "ADDR|off")]
    pub grpc_listen: Option<String>,
    /// `--node-name`; its help is no doc comment because rustdoc would read a link in it.
    #[arg(long, value_name = "NAME", help = "Node name reported to clients [default: riak@127.0.0.1]")]
    pub node_name: Option<String>,
    /// Log level, or a list of per-module log filters [default: warn for the storage engine, info for all other
    /// modules]
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
    /// Additional Protocol Buffers listen address for clients that send map updates in the preview layout. In that
    /// layout, the MapOp field numbers are adds = 1, removes = 2 and updates = 3
    #[arg(long = "pbc-preview", value_name = "ADDR|off")]
    pub pbc_preview_listen: Option<String>,
}

impl ServeArgs {
    pub(crate) fn flags(&self, data_dir: Option<PathBuf>) -> Flags {
        let Self { pbc_listen, http_listen, grpc_listen, node_name, log, pbc_preview_listen } = self.clone();
        Flags { data_dir, pbc_listen, pbc_preview_listen, http_listen, grpc_listen, node_name, log }
    }
}
