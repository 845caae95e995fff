//! `ombak pbc`: writes, reads and sends the messages of Riak's protocol as text.

mod call;
mod decode;
mod encode;
mod requests;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::connection::ServerArgs;
use super::output::write;
use super::{CliError, CliOutcome};
use crate::api::json::value::bytes;
use crate::api::pbc::message::map_op::MapOpLayout;
use crate::api::pbc::message::text::{AnyMessage, describe, describe_codes};
use crate::domain::printable;

pub(crate) use self::call::call;
pub(crate) use self::decode::decode;
pub(crate) use self::encode::encode;

const AMBIGUOUS: &str = "this map update has only `adds` and a context, so a server may misread them as `removes`. \
     Omit the context, which `adds` do not need";

#[derive(Debug, Subcommand)]
pub(crate) enum PbcCommand {
    /// Encode a message and write the binary frame to standard output
    #[command(after_help = "\
If NAME is `-`, each line of standard input contains a message name followed by its fields.
If TEXT is `-`, the whole of standard input contains the fields of one message.

Examples:
  ombak pbc encode RpbPingReq | nc -N 127.0.0.1 8087 | ombak pbc decode")]
    Encode(MessageArgs),
    /// Decode a stream of binary frames and print each message as text
    #[command(after_help = "\
The stream may contain requests and responses.
A truncated or corrupt frame is reported with its offset, and the exit code is 1.")]
    Decode(DecodeArgs),
    /// Send a request, and print all its replies
    #[command(after_help = "\
If NAME is `-`, each line of standard input contains a message name followed by its fields. If TEXT is `-`, each line
contains only the fields. All requests share one connection. The exit code is 1 if any response is an error.
With --preview, the command connects to pbc_preview_listen by default, if that listener is enabled.

Examples:
  ombak pbc call DtUpdateReq 'type: \"counters\" bucket: \"b\" key: \"k\" op { counter_op { increment: 5 } }'
  ombak pbc call DtFetchReq 'type: \"counters\" bucket: \"b\" key: \"k\"' --json")]
    Call(CallArgs),
    /// List the message codes, or the fields of a message
    Describe {
        /// Name or code of a message, such as DtUpdateReq, 82 or MapOp
        name: Option<String>,
        #[command(flatten)]
        layout: LayoutArgs,
    },
}

#[derive(Debug, Args)]
pub(crate) struct MessageArgs {
    /// Name or code of the message, such as DtUpdateReq
    name: String,
    /// Fields of the message, in protobuf text format
    text: Option<String>,
    #[command(flatten)]
    layout: LayoutArgs,
}

#[derive(Debug, Args)]
pub(crate) struct DecodeArgs {
    /// File of binary frames to decode [default: standard input]
    file: Option<PathBuf>,
    #[command(flatten)]
    layout: LayoutArgs,
    #[command(flatten)]
    output: OutputArgs,
    /// Print the passwords of logins instead of masking them
    #[arg(long)]
    show_passwords: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CallArgs {
    #[command(flatten)]
    message: MessageArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct LayoutArgs {
    /// Use the preview layout for map updates. In that layout, the MapOp message has an extra `adds` field. When
    /// decoding, this option applies only if the layout cannot be detected
    #[arg(long)]
    preview: bool,
}

#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Print each message as one line of JSON
    #[arg(long)]
    json: bool,
}

impl LayoutArgs {
    fn layout(&self) -> MapOpLayout {
        if self.preview { MapOpLayout::Preview } else { MapOpLayout::Released }
    }
}

impl OutputArgs {
    /// Returns whether the output still has a reader.
    fn print(&self, message: &AnyMessage) -> Result<bool, CliError> {
        let text = if self.json { printable::line(message.json(bytes).to_string()) + "\n" } else { message.text() };
        write(text.as_bytes())
    }
}

pub(crate) fn list(name: Option<&str>, layout: &LayoutArgs) -> Result<CliOutcome, CliError> {
    let text = name.map_or_else(|| Ok(describe_codes()), |name| describe(name, layout.layout()));
    text.map(CliOutcome::done)
        .map_err(|error| CliError::Argument { argument: "NAME", reason: printable::line(error.to_string()) })
}
