//! The flags of `ombak serve`.

use std::path::PathBuf;

use clap::Args;

use crate::admin::config::Flags;

/// Flags of `serve`. They take precedence over the environment and the file.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ombak serve
  ombak --data-dir /var/lib/ombak serve --pbc 0.0.0.0:8087
  OMBAK_LOG=debug ombak serve --pbc 127.0.0.1:8087 --pbc '[::1]:8087'")]
pub struct ServeArgs {
    /// Address to serve Riak clients on; may be given more than once [default: 127.0.0.1:8087]
    #[arg(long = "pbc", value_name = "ADDR")]
    pub pbc_listen: Vec<String>,
    /// Address to serve Riak clients on over HTTP, or off [default: 127.0.0.1:8098]
    #[arg(long = "http", value_name = "ADDR|off")]
    pub http_listen: Option<String>,
    /// Address to serve Atomix maps over gRPC on, or off [default: 127.0.0.1:5678]
    #[arg(long = "grpc", value_name = "ADDR|off")]
    pub grpc_listen: Option<String>,
    /// `--node-name`; its help is no doc comment because rustdoc would read a link in it.
    #[arg(long, value_name = "NAME", help = "The node name that clients are told [default: riak@127.0.0.1]")]
    pub node_name: Option<String>,
    /// What is logged: a level or directives [default: info, and warnings of the storage engine]
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
}

impl ServeArgs {
    pub(crate) fn flags(&self, data_dir: Option<PathBuf>) -> Flags {
        let Self { pbc_listen, http_listen, grpc_listen, node_name, log } = self;
        let [http_listen, grpc_listen, node_name, log] = [http_listen, grpc_listen, node_name, log].map(Clone::clone);
        Flags { data_dir, pbc_listen: pbc_listen.clone(), http_listen, grpc_listen, node_name, log }
    }
}
